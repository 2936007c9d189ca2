//! The ids and settings of projects.

mod fitting;
mod id;
mod local_name;
mod settings;

pub use fitting::fitting_name;
pub use id::{PREFIX_LEN, ProjectId, ProjectScope, local_name};
pub use local_name::{LocalName, PROJECT_NAME_MAX};
pub use settings::{Allowance, InboundRule, ProjectSettings, Quota};

/// The name of the project that a request without one is about.
pub const DEFAULT: &str = "default";
/// The request header that names the project.
pub const HEADER: &str = "roost-project";
/// The value of [`HEADER`] that selects the whole cluster.
pub const ALL: &str = "*";
