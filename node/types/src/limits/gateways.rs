//! The limits of gateways, and of the replicas that serve them.

use std::time::Duration;

/// How long, in log time, a replica retains the updates for gateways, unless the lease is longer. A
/// gateway that lags further on every replica starts again, and its clients resume.
pub const GATEWAY_UPDATES_RETAINED: Duration = Duration::from_secs(10);
/// Updates in one page for a gateway. Further ones go into the next page.
pub const GATEWAY_PAGE_UPDATES_MAX: usize = 256;
/// Queries of one kind and namespace that a gateway has in flight. Further ones wait, up to
/// [`GATEWAY_QUERY_DEADLINE`].
pub const GATEWAY_QUERIES_MAX: usize = 32;
/// How long a query may wait for its turn. After that, the read fails with `overloaded`. A
/// replay waits without a limit.
pub const GATEWAY_QUERY_DEADLINE: Duration = Duration::from_secs(5);
