//! Linux capabilities a container's programs may hold.

use crate::{Error, Result, sys::procfs};
use api::spec::CAPABILITIES;

/// What root in a container keeps: docker's default set, fourteen of forty-one (moby, `oci/caps/defaults.go`), as a mask of their numbers:
/// CHOWN, DAC_OVERRIDE, FOWNER, FSETID, KILL, SETGID, SETUID, SETPCAP, NET_BIND_SERVICE, NET_RAW, SYS_CHROOT, MKNOD, AUDIT_WRITE, SETFCAP.
/// Making device nodes is in it for the sake of archives that hold pipes and sockets; devices themselves are refused by the
/// system call filter, the device list and the mount option.
pub const DEFAULT: u64 = 0xa804_25fb;

/// Whether somebody with these may lower the score by which the kernel chooses whom to end (`CAP_SYS_RESOURCE`, capabilities(7)).
pub fn can_lower_oom_score(held: u64) -> bool {
    const SYS_RESOURCE: u32 = 24;
    held >> SYS_RESOURCE & 1 == 1
}

/// Numbers above the last capability are refused by the kernel; sixty-four is as far as its interface goes.
const MAX_CAPABILITY: u32 = 63;

/// Their names, as a runtime configuration has them.
pub fn names(mask: u64) -> Vec<String> {
    let held = CAPABILITIES.iter().enumerate().filter(|(number, _)| mask >> number & 1 == 1);
    held.map(|(_, name)| format!("CAP_{name}")).collect()
}

/// Those that the calling process holds itself, and so can give. A server that is a container, or a virtual machine of some kinds, lacks a few.
pub fn effective() -> Result<u64> {
    let held = procfs::status_field(std::process::id().cast_signed(), "CapEff:");
    let held = held.and_then(|mask| u64::from_str_radix(&mask, 16).ok());
    held.ok_or_else(|| Error::text("the kernel does not say which capabilities there are: is /proc mounted?"))
}

/// Header of `capset(2)`, version 3.
#[repr(C)]
struct Header {
    version: u32,
    pid: i32,
}

/// One half (32 capabilities) of the data of `capset(2)`.
#[repr(C)]
#[derive(Clone, Copy, Default)]
struct Data {
    effective: u32,
    permitted: u32,
    inheritable: u32,
}

/// `_LINUX_CAPABILITY_VERSION_3` (linux/capability.h).
const VERSION_3: u32 = 0x2008_0522;

/// Takes every capability outside `mask` out of the bounding set: no later program can get it back.
pub fn set_bounding(mask: u64) -> Result<()> {
    for number in (0..=MAX_CAPABILITY).filter(|n| mask & (1 << n) == 0) {
        // SAFETY: plain numbers.
        if unsafe { libc::prctl(libc::PR_CAPBSET_DROP, number, 0, 0, 0) } < 0 {
            let error = std::io::Error::last_os_error();
            if error.raw_os_error() == Some(libc::EINVAL) {
                return Ok(());
            }
            return Err(Error::call("drop a capability", error));
        }
    }
    Ok(())
}

/// Holds exactly `mask`, with nothing inheritable or ambient.
pub fn set_effective(mask: u64) -> Result<()> {
    let half = |shift: u32| {
        let bits = u32::try_from(mask >> shift & u64::from(u32::MAX)).unwrap_or(0);
        Data { effective: bits, permitted: bits, inheritable: 0 }
    };
    let header = Header { version: VERSION_3, pid: 0 };
    let data = [half(0), half(32)];
    // SAFETY: both structures live through the call and have the kernel's layout.
    if unsafe { libc::syscall(libc::SYS_capset, &raw const header, data.as_ptr()) } < 0 {
        return Err(Error::errno("set capabilities"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_set_has_docker_s_names() {
        assert_eq!(names(DEFAULT).len(), 14);
        assert_eq!(names(DEFAULT)[..3], ["CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER"]);
        assert_eq!(names(DEFAULT)[11..], ["CAP_MKNOD", "CAP_AUDIT_WRITE", "CAP_SETFCAP"]);
    }
}
