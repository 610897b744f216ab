//! Closes, opens and purges namespaces, splits a cell, and lists the fences.

use roomcast_proto::api;
use roomcast_proto::api::fences_response::Fence;
use roomcast_types::limits;

use super::Operations;
use crate::api::messages;
use crate::config::{TokenNamespaces, covers};
use crate::socketio::Refusal;

impl Operations {
    /// Rejects further writes and connects, and disconnects the clients.
    pub(crate) async fn close_namespaces(
        &self,
        request: api::CloseNamespacesRequest,
    ) -> Result<api::CloseNamespacesResponse, Refusal> {
        self.cluster()?
            .close_namespaces(&request.namespaces)
            .await?;
        Ok(api::CloseNamespacesResponse {})
    }

    /// Reopens namespaces.
    pub(crate) async fn open_namespaces(
        &self,
        request: api::OpenNamespacesRequest,
    ) -> Result<api::OpenNamespacesResponse, Refusal> {
        self.cluster()?
            .open_namespaces(&request.namespaces, request.force)
            .await?;
        Ok(api::OpenNamespacesResponse {})
    }

    /// Starts removing the data of namespaces.
    pub(crate) async fn purge_namespaces(
        &self,
        request: api::PurgeNamespacesRequest,
    ) -> Result<api::PurgeNamespacesResponse, Refusal> {
        self.cluster()?
            .purge_namespaces(&request.namespaces)
            .await?;
        Ok(api::PurgeNamespacesResponse {})
    }

    /// Pauses the namespaces that move to a new cell.
    pub(crate) async fn begin_split(
        &self,
        request: api::BeginSplitRequest,
    ) -> Result<api::BeginSplitResponse, Refusal> {
        self.cluster()?.begin_split(&request.namespaces).await?;
        Ok(api::BeginSplitResponse {})
    }

    /// Resumes the leaving namespaces in this cell.
    pub(crate) async fn abandon_split(
        &self,
        _: api::AbandonSplitRequest,
    ) -> Result<api::AbandonSplitResponse, Refusal> {
        self.cluster()?.abandon_split().await?;
        Ok(api::AbandonSplitResponse {})
    }

    /// Gives the leaving namespaces to the cell that issued the ticket.
    pub(crate) async fn release_split(
        &self,
        request: api::ReleaseSplitRequest,
    ) -> Result<api::ReleaseSplitResponse, Refusal> {
        let receipt = self.cluster()?.release_split(&request.ticket).await?;
        Ok(api::ReleaseSplitResponse { receipt })
    }

    /// Starts serving the arriving namespaces.
    pub(crate) async fn accept_split(
        &self,
        request: api::AcceptSplitRequest,
    ) -> Result<api::AcceptSplitResponse, Refusal> {
        self.cluster()?.accept_split(&request.receipt).await?;
        Ok(api::AcceptSplitResponse {})
    }

    /// Returns a page of the fences that concern the caller.
    pub(crate) async fn fences(
        &self,
        request: api::FencesRequest,
    ) -> Result<api::FencesResponse, Refusal> {
        let limit = messages::limit(request.limit, limits::FENCES_PAGE_MAX)?;
        let report = self.cluster()?.fences(self.caller.limited_name()).await?;
        let all = report.rules.into_iter().map(|rule| Fence {
            namespaces: rule.pattern,
            closed: rule.closed,
            location: rule.location.to_owned(),
            complete: rule.complete,
        });
        let (mut fences, ticket) = match self.caller.namespaces() {
            Some(own) => (within(own, all.collect()), None),
            None => (all.collect(), report.ticket),
        };
        fences.retain(|fence| fence.namespaces > request.after);
        fences.sort_by(|a, b| a.namespaces.cmp(&b.namespaces));
        let last = fences.get(limit - 1).filter(|_| fences.len() > limit);
        let next = last.map_or_else(String::new, |last| last.namespaces.clone());
        fences.truncate(limit);
        Ok(api::FencesResponse {
            fences,
            next,
            pending: report.pending,
            ticket,
        })
    }
}

/// Restricts fences to a token's namespaces. A wider fence appears under the token's own pattern.
fn within(own: &TokenNamespaces, mut fences: Vec<Fence>) -> Vec<Fence> {
    for pattern in own.patterns() {
        if fences.iter().any(|it| it.namespaces == *pattern) {
            continue;
        }
        let wider = fences.iter().filter(|it| covers(&it.namespaces, pattern));
        if let Some(mut fence) = wider.max_by_key(|it| it.namespaces.len()).cloned() {
            fence.namespaces.clone_from(pattern);
            fences.push(fence);
        }
    }
    fences.retain(|fence| own.cover(&fence.namespaces));
    fences
}
