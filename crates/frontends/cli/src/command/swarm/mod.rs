//! Docker Swarm's commands: `swarm`, `node`, and those of `service` that act on jobs. Most are translated to Roost's own command
//! lines, which are then parsed and run.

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
