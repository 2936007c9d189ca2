//! Tests of the Kubernetes adapter.

mod access;
mod claims;
mod pods;
mod quotas;
mod recovery;
mod requests;
mod rest;
mod rollouts;
mod safeguards;
mod stacks;
