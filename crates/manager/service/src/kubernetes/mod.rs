//! Stores Kubernetes objects, and provides the state that the Kubernetes API shows.

pub mod manifests;
pub mod namespace_view;
