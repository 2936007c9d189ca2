//! The parts that load balancers and web servers share: backends, certificates, HTTP options and instances.

pub mod backend;
pub(crate) mod instances;
pub mod proxy;

pub use instances::DEFAULT_IMAGE;
pub use model::resource::https;
