//! Diagnostics for users: the explanations of `roost why`, network path checks, and the hops of a request that `roost show`
//! draws.

pub mod path_check;
pub mod service_chain;
pub mod why;
