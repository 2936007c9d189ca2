//! Tests of the Kubernetes adapter.

mod access;
mod quotas;
mod rest;
mod rollouts;
mod safeguards;
mod stacks;
