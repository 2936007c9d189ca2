//! Everything the cluster decides, as functions of values: where instances go, how an upgrade proceeds, which addresses,
//! names and routes follow, and why.
//!
//! *Invariant:* nothing here reads a clock, draws a random number, opens a socket or keeps anything between two calls. The
//! same snapshot, time and seed give the same proposal, and planning its result again at that time gives nothing.
//!
//! [`propose`] is the one door for changes. [`names`], [`routes`] and [`assignment`] cut what servers are told out of a
//! finished plan. [`why`] explains it. [`check`] reads it with other eyes and shares no code with the rest.

mod address;
mod assignment;
pub mod backup;
mod certificates;
mod chain;
mod check;
mod container;
mod copies;
pub mod data;
mod fleet;
pub mod follow;
mod given;
mod ipv6;
mod job;
mod lan;
mod lease;
pub mod liveness;
mod look;
mod mesh;
mod names;
mod noun;
mod order;
mod ports;
mod proposal;
mod propose;
mod readdress;
mod renewal;
pub mod rotation;
mod routes;
mod schedule;
mod services;
pub mod shared;
mod subnet;
mod template;
mod vip;
pub mod volume;
mod ways;
mod why;
mod withdrawal;
mod workload;

#[cfg(test)]
mod tests;

pub use assignment::{assignment, assignments, has_all_reports};
pub use certificates::{acme_hosts, order_due};
pub use chain::{ChainBuilder, ProbeResults};
pub use check::check;
pub use copies::{IMAGE_COPIES, ImageCopy, holders_for, is_replicated, next_copy};
pub use given::{missing_resource, resource_users};
pub use ipv6::ipv6_addresses;
pub use lease::validate_attachments;
pub use mesh::{Origin, detect_nat};
pub use names::{address, name_table};
pub use noun::backends::missing::{MissingBackend, missing_backend};
pub use noun::{
    Expansion, ExpansionInputs, admit_record,
    backends::{backend_services, proxy_for_container},
    builtin,
    db::{advance_upgrade, database_validation_files, upgrade_helper},
    db_clients::database_allowing,
    expand, expand_record, expansion_inputs,
    first::set_default_network,
    instances::{renames, with_renames},
};
pub use order::{dependants, dependency_cycle, is_stuck};
pub use ports::{choose_ports, port_conflicts, ports_in_use, ports_taken};
pub use proposal::{Note, Proposal, apply};
pub use propose::propose;
pub use routes::routes;
pub use schedule::platform::{check_platform, runs_image};
pub use services::{Offering, RunningOffer, check_state, offerings, services};
pub use subnet::next_subnet;
pub use template::{effective_revision, template_digest, template_of};
pub use vip::virtual_address;
pub use ways::{PathCheck, path_checks};
pub use why::{remedy, why};
pub use withdrawal::{Withdrawal, withdrawals};
pub use workload::PortScope;
