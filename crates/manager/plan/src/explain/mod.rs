//! Diagnostics for users: the explanations of `roost why`, network path checks, and the hops of a request that `roost show`
//! draws.

pub(crate) mod job_kinds;
pub(crate) mod path_check;
pub mod service_chain;
pub(crate) mod site_faults;
pub(crate) mod undone_work;
pub mod why;
