//! The transport below the HTTP client and server: connecting, TCP liveness checks and TLS.

pub mod io;
pub mod tcp;
pub mod tls;
