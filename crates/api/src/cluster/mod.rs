//! The cluster state, and the cluster-wide records that only the manager needs, such as events and installed apps.

pub mod app;
pub mod audit;
pub mod console;
pub mod event;
mod images;
pub mod index;
pub mod install;
mod manifests;
pub mod sso;
pub mod state;
pub mod visits;

pub use model::cluster::*;
