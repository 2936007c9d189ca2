//! The parts that load balancers and web servers share: backends, certificates, HTTP options and instances.

pub mod backend;
pub mod forward_auth;
pub(crate) mod instances;
pub mod proxy;
mod site_visitors;
pub mod visitors;

pub use model::resource::https;

/// The image name with which a request moves a web server or load balancer to the default image of the manager's release.
pub const DEFAULT_IMAGE: &str = "@default";
