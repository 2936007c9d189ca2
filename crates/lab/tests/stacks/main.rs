//! Tests of stacks, Compose projects, tasks and the logs of jobs.

#![allow(clippy::unwrap_used, reason = "a test")]

mod compose;
mod files;
mod logs;
mod names;
mod scaling;
mod tasks;
