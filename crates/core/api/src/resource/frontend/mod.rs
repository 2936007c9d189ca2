//! The parts that load balancers and web servers share: backends, certificates, HTTP options and instances.

pub mod backend;
pub mod forward_auth;
pub(crate) mod instances;
pub mod proxy;
mod site_visitors;
pub mod visitors;

pub use instances::DEFAULT_IMAGE;
pub use model::resource::https;
