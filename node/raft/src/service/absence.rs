//! Responds to a member that asks which entries this node lacks. `absence` has the rules.

use roomcast_proto::peer as pb;
use tokio::time::timeout;
use tonic::Status;

use crate::group::RaftGroup;
use crate::local::LocalNode;
use crate::peers::QUERY_TIMEOUT;

impl LocalNode {
    /// Returns those of the entries that this node certainly lacks.
    ///
    /// It consults the log's index and reads no file, so a failed read never counts. A damaged
    /// entry counts after its file has been replaced.
    pub(crate) async fn absent(
        &self,
        group: &RaftGroup,
        query: &pb::AbsenceQuery,
        mut indexes: Vec<u64>,
    ) -> Result<Vec<u64>, Status> {
        let mut watch = group.applied_watch.clone();
        let reached = watch.wait_for(|applied| *applied >= query.applied);
        let is_current = matches!(timeout(QUERY_TIMEOUT, reached).await, Ok(Ok(_)));
        let (applied, first) = (group.applied(), group.log.first());
        let is_installing = group.log.settled(applied) < applied;
        let is_in_doubt = self.generations.barrier.is_closed();
        if !is_current || is_installing || is_in_doubt || group.member_ids() != query.members {
            return Err(Status::unavailable("this replica is not up to date"));
        }
        indexes.retain(|index| *index < first && *index <= applied);
        Ok(group.lacking(indexes).await?)
    }
}
