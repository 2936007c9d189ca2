//! Requests about objects of any kind, and their lookup in the cluster state.

mod lookup;
mod request;
pub mod site;

pub use model::object::*;
pub use request::{APPLY_PATH, ApplyObject, ApplyRequest, CHANGES_PATH, MetadataPatch, ObjectList, PATH};
