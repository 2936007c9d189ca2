//! Tests of the Kubernetes adapter.

mod access;
mod rest;
mod stacks;
