//! Stores Kubernetes objects, and provides the state that the Kubernetes API shows.

pub(crate) mod errors;
pub mod manifests;
pub mod namespace_view;
