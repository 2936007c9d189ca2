//! Docker Swarm's commands: `swarm`, `node`, and those of `service` that act on jobs. Those of `swarm` and `node` are
//! translated to Roost's own command lines. The flags of `service` edit a service's spec, which `dockermap` converts to a job.

pub mod cluster;
mod create;
mod flag_table;
mod line;
pub mod node;
#[cfg(test)]
mod parity_tests;
pub mod service;
#[cfg(test)]
mod tests;
mod unsupported;
mod update;
mod values;
