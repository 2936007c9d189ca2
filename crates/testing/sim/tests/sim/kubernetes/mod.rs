//! Tests of the Kubernetes adapter.

mod access;
mod accounts;
mod claims;
mod controllers;
mod custom;
mod lifecycle;
mod pods;
mod quotas;
mod rbac;
mod recovery;
mod requests;
mod rest;
mod rollouts;
mod safeguards;
mod stacks;
mod webhooks;
