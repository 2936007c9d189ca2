//! The identity of applications. Each pod that asks for one has its own socket, so the socket shows who is calling.

pub mod routes;
pub mod sockets;
