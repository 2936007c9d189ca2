//! Integration tests over real loopback TCP and Unix sockets, with servers and clients in one process.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "helpers of tests, too, may stop a test")]

mod harness;
mod identity;
mod limits;
mod managers;
mod streams;
mod tunnel;
mod unix_socket;
