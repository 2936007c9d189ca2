//! The identity of applications. Each pod that asks for one has its own socket, so the socket identifies the calling pod.

pub mod docker;
pub mod routes;
pub mod sockets;
