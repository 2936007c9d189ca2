//! Reads and writes sysctls in the calling thread's network namespace.

use crate::error::{Error, Result};
use std::{fs, path::PathBuf};

/// Returns the file of a sysctl with a name such as `net/ipv4/ip_forward`.
fn path(name: &str) -> PathBuf {
    PathBuf::from("/proc/sys").join(name)
}

/// Reads a numeric sysctl. A value that does not parse as a `u8` is returned as 0.
pub fn read(name: &str) -> Result<u8> {
    let text = fs::read_to_string(path(name)).map_err(|e| Error::kernel(format!("read setting {name}"), e))?;
    Ok(text.trim().parse().unwrap_or(0))
}

/// Sets a sysctl to `value`. Returns whether that changed it.
pub fn ensure(name: &str, value: u8) -> Result<bool> {
    let text = fs::read_to_string(path(name)).map_err(|e| Error::kernel(format!("read setting {name}"), e))?;
    if text.trim().parse::<u8>() == Ok(value) {
        return Ok(false);
    }
    fs::write(path(name), value.to_string()).map_err(|e| Error::kernel(format!("set {name} to {value}"), e))?;
    Ok(true)
}

/// Sets a sysctl that consists of two numbers, unless it already has these values.
pub fn ensure_range(name: &str, from: u32, to: u32) -> Result<()> {
    let text = fs::read_to_string(path(name)).map_err(|e| Error::kernel(format!("read setting {name}"), e))?;
    if text.split_whitespace().eq([from.to_string(), to.to_string()]) {
        return Ok(());
    }
    fs::write(path(name), format!("{from} {to}")).map_err(|e| Error::kernel(format!("set {name} to {from} {to}"), e))
}
