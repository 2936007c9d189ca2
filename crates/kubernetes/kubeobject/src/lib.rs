//! The object model of Kubernetes: its resources, schemas, encodings, patches, defaults and validation.
//!
//! Everything here is pure, and knows nothing of Roost's objects. An object is a JSON value.

pub mod body;
pub mod convert;
pub mod custom;
pub mod defaults;
pub mod discovery;
pub mod failure;
pub mod openapi;
pub mod ownership;
pub mod patch;
pub mod path;
pub mod protobuf;
pub mod quantity;
pub mod rbac;
pub mod resource;
pub mod schema;
pub mod selector;
pub mod table;
pub mod validate;
pub mod webhook;
pub mod write;

pub use failure::{Failure, Reason, Result};
pub use resource::{Kind, Resource};
