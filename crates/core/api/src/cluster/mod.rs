//! The cluster state, and the cluster-wide records that only the manager needs, such as events and installed apps.

pub mod app;
pub mod audit;
pub mod console;
pub mod constraints;
pub mod event;
mod images;
pub mod index;
pub mod install;
pub mod job_summary;
mod manifests;
pub mod site_health;
pub mod slot_classes;
pub mod sso;
pub mod state;

pub use model::cluster::*;
