//! Tests of containers: lifecycle, templates, streams and clones.

#![allow(clippy::unwrap_used, reason = "a test")]

mod clone;
mod lifecycle;
mod logs;
mod projected_files;
mod start_order;
mod streams;
mod system;
mod template;
mod terminal;
mod top;
