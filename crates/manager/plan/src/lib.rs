//! The cluster's decision logic, written as pure functions: where instances are placed, how an upgrade proceeds, which addresses,
//! DNS names and routes result, and why.
//!
//! *Invariant:* nothing here reads a clock, draws a random number, opens a socket or keeps state between calls. The same cluster
//! state, time and seed give the same proposal. Planning again at the same time, with that proposal applied, gives an empty
//! proposal, except for jobs that come after another or select its instances:
//! they may see its new plan only in the next pass.
//!
//! [`propose`] is the only entry point that changes the plan. [`name_table`], [`routes`] and [`assignment`] derive the data for each
//! server from a finished plan. [`why`] explains a plan to the user. [`check`] verifies a plan independently and shares no code
//! with the planner.

pub mod alerts;
pub mod autoscale;
pub mod backup;
pub mod builds;
pub mod cluster_upgrade;
pub mod diagnosis;
pub mod drill;
mod explain;
pub mod fleets;
pub mod managers;
pub mod network;
pub mod planner;
pub mod quota;
pub mod rebalance;
pub mod reboot;
mod resource;
mod schedule;
pub mod site_health;
pub mod storage;
pub mod traffic;
pub mod updates;
pub mod workload;

#[cfg(test)]
mod tests;

pub use explain::job_kinds::why;
pub use explain::path_check::{PathCheck, path_checks};
pub use explain::service_chain::{ChainBuilder, ProbeResults, RouteStatus};
pub use explain::site_faults::with_site_faults;
pub use explain::undone_work::with_problems;
pub use explain::why::remedy;
pub use network::address::may_be_of_others;
pub use network::dns_names::{address, name_table};
pub use network::ipv6::ipv6_addresses;
pub use network::job_vip::{virtual_address, virtual_addresses};
pub use network::lease::validate_attachments;
pub use network::mesh::{Origin, detect_nat};
pub use network::presumed_ready::presumed_ready;
pub use network::published_ports::{
    check_starts, choose_ports, port_conflicts, port_publisher, ports_in_use, ports_taken, store_port_publisher,
    wireguard_port_publisher,
};
pub use network::routes::{has_serving_primary, routes};
pub use network::services::{Offering, RunningOffer, offerings, offerings_on, services};
pub use network::subnet::next_subnet;
pub use planner::assignment::{ClusterTables, Impact, Refreshed, ServerFeed, assignment, assignments, has_all_reports};
pub use planner::changes::Changes;
pub use planner::checker::check;
pub use planner::proposal::{Note, Proposal, apply};
pub use planner::propose::{propose, propose_with_baseline};
pub use resource::proxy::backends::missing::{MissingBackend, missing_backend};
pub use resource::proxy::certificates::{acme_hosts, is_retired, order_due, served_certificate};
pub use resource::{
    Expansion, admit_record, builtin,
    db::{advance_upgrade, clients::database_allowing, failover as db_failover, upgrade_helper},
    expand, expand_record,
    expander::Expander,
    network::default_bgp::set_default_network,
    proxy::{
        backends::{backend_services, proxy_for_container},
        instances::{renames, with_renames},
        vip::{AddressRoute, address_route, closed_ipv6_warning},
    },
};
pub use schedule::labels::{is_allowed as allows_server, server_labels};
pub use schedule::platform::{check_platform, runs_image};
pub use storage::image_copies::{IMAGE_COPIES, ImageCopy, holders_for, is_replicated, next_copy};
pub use workload::PortScope;
pub use workload::job::is_available;
pub use workload::port_holders::container_holds_ports;
pub use workload::projected_files::{missing_resource, resource_users};
pub use workload::rolling_restart::awaits_restart;
pub use workload::slots::eligible_servers;
pub use workload::start_order::{dependants, dependency_cycle, is_stuck, stuck_reasons};
pub use workload::template::{
    effective_definition, effective_revision, task_status, template_digest, template_of, trim_history, with_restored_settings,
};
pub use workload::withdrawal::{Withdrawal, withdrawals};
