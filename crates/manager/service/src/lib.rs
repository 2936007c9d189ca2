//! The service layer: everything that the manager does on request, with one module per subject.
//!
//! A subject is a struct that holds the handles it needs. Its methods take the caller's [`admit::Actor`] and plain values, change
//! the cluster through a transaction, and run long work as an operation. [`Services`] assembles the subjects.
//!
//! *Invariant:* nothing here knows how a request arrived. The HTTP API and the reconcilers are callers like any other.

pub mod agents;
pub mod alerts;
pub mod applications;
pub mod apps;
pub mod autoscale;
pub mod backups;
pub mod cluster_upgrade;
pub mod commits;
pub mod containers;
pub mod data_conflicts;
pub mod databases;
pub mod discovery;
pub mod drill;
pub mod explain;
pub mod fleets;
pub mod image_updates;
pub mod images;
pub mod instances;
pub mod jobs;
pub mod launch;
pub mod managed_services;
pub mod managers;
pub mod manifests;
pub mod metrics;
pub mod namespace_view;
pub mod objects;
pub mod operations;
pub mod overview;
pub mod projects;
pub mod provision;
pub mod prune;
pub mod rebalance;
pub mod records;
pub mod registry;
pub mod resources;
pub mod scoped;
pub mod secret_keys;
pub mod servers;
pub mod service_catalogue;
mod services;
pub mod sites;
pub mod sso;
pub mod stacks;
pub mod tokens;
pub mod traffic;
pub mod transfers;
pub mod updates;
pub mod users;
pub mod view;
pub mod volumes;
pub mod webhooks;

pub use services::{Assembly, Services};
