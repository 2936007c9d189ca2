//! The layer between the sockets and HTTP: connecting with timeouts and retries, and TLS.

pub mod io;
pub mod race;
pub mod route;
pub mod tls;
