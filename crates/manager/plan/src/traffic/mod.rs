//! What autoscaling needs from the load balancers and sites in front of a job: the number of its requests, and holders that keep
//! its connections while it sleeps. A guard counts responses in the same way.

mod counters;
mod frontends;
pub mod guard;
mod holders;

pub use counters::{CountingProxy, RequestCounter, Tally, counting_proxies, is_counted};
pub use frontends::{check_rule, proxy_instances, sleep_obstacle};
pub(crate) use holders::assigned_holders;
pub use holders::waiting;
