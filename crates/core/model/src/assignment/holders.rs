//! The section for holders. A holder is a listening socket inside a proxy's pod that keeps the proxy's connections to a job until
//! one of the job's instances accepts them. It lets a job sleep without losing its first requests.

use crate::{InstanceId, Name, Span};
use serde::{Deserialize, Serialize};
use std::net::SocketAddrV4;

/// The section's name. Its desired value is a list of [`Holder`]. Its observed value maps each job without a ready instance to
/// the number of connections that wait for it, and is null if there are none.
pub const SECTION: &str = "holders";
/// How long a connection waits for an instance before it is refused.
pub const HOLD_TIMEOUT: Span = Span::seconds(60);
/// The maximum number of connections that wait in one holder. Further ones are refused at once.
pub const HELD_MAX: usize = 1_000;

/// The desired state of one holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The load balancer's or web server's instance, in whose network namespace the holder listens and connects.
    pub proxy: InstanceId,
    /// The loopback address that the proxy's configuration names.
    pub listen: SocketAddrV4,
    /// The job that the connections are for.
    pub job: Name,
    /// Whether the connections carry plain HTTP/1, so that a refusal can be a response with status 503.
    pub http: bool,
    /// The addresses of the job's ready instances.
    pub targets: Vec<SocketAddrV4>,
}
