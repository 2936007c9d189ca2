//! Tests the content store through its public API, with the real confined unpack process. The tests need root.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod archive_formats;
mod bootstrap;
mod commit;
mod content;
mod egress;
mod fixtures;
mod interrupted_pull;
mod lifecycle;
mod malicious_archives;
mod mock_registry;
mod outages;
mod protocol;
mod registry;
mod tls;
