//! Containers: their life, templates, streams and copies.

#![allow(clippy::unwrap_used, reason = "a test")]

mod clone;
mod given;
mod life;
mod logs;
mod order;
mod streams;
mod system;
mod template;
mod terminal;
