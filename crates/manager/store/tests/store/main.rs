//! Tests the stores through their public interface.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod contract;
mod crash;
mod etcd;
