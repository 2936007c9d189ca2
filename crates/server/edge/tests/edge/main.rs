//! Tests the DNS server and the discovery endpoint over loopback sockets.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod consul;
mod dns;
