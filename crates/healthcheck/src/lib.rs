//! The clients that agents and discovery endpoints share for health checks: TLS connections and gRPC's health protocol.
//!
//! *Invariant:* the caller opens the connection and limits the time. An error is a sentence for the output of the check.

pub mod grpc;
pub mod http;
pub mod tls;

use tokio::io::{AsyncRead, AsyncWrite};

/// A connection, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}
