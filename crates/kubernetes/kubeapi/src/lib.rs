//! The Kubernetes API. It decodes requests, calls the service layer and encodes the results, and holds no rules.

mod accounts;
mod cache;
mod call;
mod pod_row;
mod present;
mod proxy;
mod read;
mod reply;
mod reviews;
mod router;
mod scale;
mod selection;
mod streams;
mod watch;
mod write;

use call::Call;
pub use call::attributes;
pub use router::router;
