//! Changes the kernel's IPv6 sysctls for Roost, without disrupting the server's own IPv6 configuration.

use crate::{
    error::Result,
    kernel::{queries::Link, sysctl},
};

/// Values of `accept_ra`: accept router advertisements only while forwarding is off, or always.
const UNLESS_FORWARDING: u8 = 1;
const ALWAYS: u8 = 2;
/// The value of `addr_gen_mode` with which the kernel generates no link-local address.
const NO_ADDRESS: u8 = 1;

fn name(interface: &str, setting: &str) -> String {
    format!("net/ipv6/conf/{interface}/{setting}")
}

/// Whether an interface's IPv6 sysctl has this value. Returns false if the interface is gone or has no IPv6.
fn has_value(interface: &str, setting: &str, value: u8) -> bool {
    sysctl::read(&name(interface, setting)).is_ok_and(|seen| seen == value)
}

/// Whether the kernel has IPv6.
pub fn is_supported() -> bool {
    sysctl::read(&name("all", "forwarding")).is_ok()
}

/// Enables IPv6 on an interface. If the interface belongs to Roost or had IPv6 disabled, autoconfiguration is turned off, so it
/// gets only Roost's addresses and routes.
pub fn enable(interface: &str, is_ours: bool) -> Result<()> {
    if is_ours || has_value(interface, "disable_ipv6", 1) {
        for (setting, value) in [("accept_ra", 0), ("addr_gen_mode", NO_ADDRESS), ("disable_ipv6", 0)] {
            sysctl::ensure(&name(interface, setting), value)?;
        }
    }
    Ok(())
}

/// Enables IPv6 forwarding. By default, that makes the kernel delete default routes from router advertisements and ignore new
/// ones. So `accept_ra` is first set to "always" for future interfaces and for those that accept advertisements now.
pub fn enable_forwarding(links: &[Link]) -> Result<usize> {
    if has_value("all", "forwarding", 1) {
        return Ok(0);
    }
    for interface in links.iter().map(|link| link.name.as_str()).chain(["default"]) {
        if has_value(interface, "accept_ra", UNLESS_FORWARDING) && has_value(interface, "forwarding", 0) {
            sysctl::ensure(&name(interface, "accept_ra"), ALWAYS)?;
        }
    }
    sysctl::ensure(&name("all", "forwarding"), 1).map(usize::from)
}
