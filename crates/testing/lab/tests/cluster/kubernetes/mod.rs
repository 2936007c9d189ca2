//! Tests of the Kubernetes adapter.

mod accounts;
mod applications;
mod client;
mod kubectl;
mod other_clients;
mod postgresql;
mod previous_release;
mod rolling_update;
mod stacks;
mod transcript;
mod webhooks;
