//! The health check clients that agents and discovery endpoints share: HTTP, TLS and gRPC's health protocol.
//!
//! *Invariant:* the caller opens the connection and applies the timeout. Every error is a message that can be shown as the
//! check's output.

pub mod grpc;
pub mod http;
pub mod tls;

use tokio::io::{AsyncRead, AsyncWrite};

/// A connection to the checked server, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}
