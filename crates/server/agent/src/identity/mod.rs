//! The identity of applications. Each pod that asks for one has its own socket, so the socket identifies the calling pod.
//! Pods with a Kubernetes service account get its tokens as files.

pub mod accounts;
pub mod api_relay;
pub mod credentials;
pub mod docker;
pub mod routes;
pub mod sockets;
