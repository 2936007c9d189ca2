//! Deploys sets of objects. The app store and Autopilot both store theirs with the engine in [`stacks`].

pub mod app_store;
pub mod autopilot;
pub mod stacks;
