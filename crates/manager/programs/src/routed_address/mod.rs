//! Generates the files of the container that keeps a floating IP with a provider on one server. Each of the floating IP's servers
//! has the address all the time, and the provider decides which of them receives its traffic.

use crate::ConfigDir;
use api::resource::{Vip, lb::STATISTICS_PORT};
use std::net::{IpAddr, Ipv4Addr};

/// The subcommand of the control script that succeeds while the server can hold the address.
pub const READY: &str = "ready";

/// Generates the container's files. `own` is the server's address, and `program` that of its Nginx or HAProxy, if it has one.
pub fn config_dir(spec: &Vip, own: IpAddr, program: Option<Ipv4Addr>) -> ConfigDir {
    let mut dir = ConfigDir::new(include_str!("control.sh"));
    let ports = spec.checks.iter().map(|port| format!("accepts {port}\n"));
    let checks: String = ports.chain(program.map(|program| format!("answers {STATISTICS_PORT} {program}\n"))).collect();
    dir.add_text("addresses", format!("{} {own}\n", spec.address));
    dir.add_text("checks", checks);
    dir
}
