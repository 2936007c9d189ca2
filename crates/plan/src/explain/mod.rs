//! Diagnostics for users: the explanations of `roost why`, network path checks, and the request chains that `roost show` draws.

pub mod path_check;
pub mod service_chain;
pub mod why;
