//! Decides what is wrong with a container, an instance or a job. `roost why`, lists, filters, metrics and the overview all show
//! this result, so they cannot contradict each other.

mod causes;
pub mod due_work;
mod instance;
mod job;
pub mod listed;
pub mod overload;
mod writes;

pub(crate) use causes::servers_of;
pub use causes::{problem_of, undone_work};
pub use instance::{Finding, of_container, of_instance, of_instances};
pub(crate) use job::failed_run;
pub use job::{of_job, of_job_sampling, of_job_visiting, slot_counts};
pub use writes::unwritable_volume;
pub(crate) use writes::{unwritable_data, unwritable_directories, unwritable_directory};
