//! Reports on the cluster: alerts and their delivery, metrics, overviews, explanations and drills.

pub mod alerts;
pub mod drill;
pub mod explain;
pub mod metrics;
pub mod overview;
pub mod webhooks;
