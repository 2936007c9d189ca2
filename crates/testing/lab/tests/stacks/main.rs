//! Tests of stacks, Compose projects, tasks and the logs of jobs.

#![allow(clippy::unwrap_used, reason = "a test")]

mod addresses;
mod applications;
mod compose;
mod compose_edits;
mod compose_lifecycle;
mod directories;
mod docker_recordings;
mod files;
mod logs;
mod names;
mod scaling;
mod tasks;
