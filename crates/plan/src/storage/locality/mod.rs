//! The rule for data: a command never gives a container an empty volume in place of one that has data, and never discards or
//! overwrites data, unless the user asked for exactly that.
//!
//! Admission and the planner both ask this module. It gives one of three answers: where the data is, so that the workload goes
//! there; a refusal, when no server has all of it or several have different data; or a warning that names what is not kept.
//!
//! Data is what is in named volumes, in [anonymous volumes](api::volume::anonymous), and in writable directories of a server.

mod jobs;
mod location;
mod paths;
pub mod warnings;

pub(crate) use jobs::{base_container, servers_of_slot};
pub use jobs::{deleted_job_record, expired_records, initial_homes, slot_with_data_on};
pub use location::{check_container, holders, share_volumes};
pub(crate) use location::{conflicting_affinities, servers_with_all_volumes};
pub use paths::{carry_volumes, instance_volumes};
pub(crate) use paths::{has_data, sources};
