//! Reads and writes stack files, which are Roost's own YAML files, and generates their JSON Schema. A stack's files may also hold
//! Kubernetes manifests.
//!
//! *Invariant:* this crate does no I/O. Files and variables come through [`Host`]. Every input is bounded by [`compose::limits`],
//! and no message contains the value of a secret.
//!
//! The format has no model of its own. `shape` derives it from the schemas of the API's types, and lists the places where files
//! differ from the API. `read`, `write` and `schema` each interpret these shapes, so a new field of the API needs no code here.
//!
//! ```
//! let text = "stack: shop\njobs:\n  web:\n    image: nginx\n    count: 2\n";
//! let file = manifest::File { name: "shop.yaml".into(), directory: ".".into(), text: text.into() };
//! let stack = manifest::load(&[file], manifest::Naming::default(), &manifest::MemoryHost::default())?;
//! assert_eq!(stack.objects[0].spec["template"]["containers"][0]["image"]["name"], "nginx");
//! assert_eq!(manifest::export(&stack.objects, Some(&stack.name))?, text.replace("jobs:", "\njobs:"));
//! # Ok::<(), api::Error>(())
//! ```

mod host;
mod pods;
mod read;
mod schema;
mod shape;
#[cfg(test)]
mod tests;
mod write;

pub use host::{Entry, Host, MemoryHost};
pub use read::{File, Format, Namespace, Naming, Stack, detect_format, load, parse_pod};
pub use schema::schema;
pub use write::export;
