//! The security restrictions on a container's processes, and the switch from the host's root to the container's user.

use crate::{
    Error, Result,
    security::{capabilities, seccomp, user::User},
};
use model::spec::{ALL_CAPABILITIES, Privileges, capability_mask};
use nix::unistd::{Gid, Uid};

/// The restrictions that apply to every process of a container, whichever user it runs as.
#[derive(Clone, Copy, Debug)]
pub struct Confinement {
    /// The capability mask of root in the container. It is also the bounding set for all other users.
    pub capabilities: u64,
    /// Whether the seccomp filter applies.
    pub filtered: bool,
    /// Whether processes may create device nodes. The device cgroup decides which devices they can use.
    pub device_nodes: bool,
    /// Whether `execve` may grant privileges, as with set-user-ID programs. If false, `no_new_privs` is set.
    pub new_privileges: bool,
}

impl Confinement {
    /// Computes the restrictions for a container with these rights. `own` is the runtime's own capability mask. A capability that
    /// is requested by name must be in `own`, while `ALL` grants whatever `own` contains.
    pub fn from_rights(rights: &Privileges, own: u64) -> Result<Self> {
        let lacks = |name: &&String| capability_mask(name).is_some_and(|one| one != ALL_CAPABILITIES && one & !own != 0);
        if let Some(name) = rights.add.iter().find(lacks) {
            return Err(Error::text(format!("this server does not hold the capability {name} itself, and cannot give it")));
        }
        Ok(Self {
            capabilities: rights.capabilities(capabilities::DEFAULT) & own,
            filtered: !rights.privileged && !rights.unfiltered,
            device_nodes: !rights.device_rules.is_empty(),
            new_privileges: rights.privileged || rights.new_privileges,
        })
    }

    /// Whether the seccomp filter must be installed before switching user. Without `no_new_privs`, only root may install a
    /// filter. In all other cases the filter is installed as the last step.
    pub const fn needs_early_filter(self) -> bool {
        self.filtered && self.new_privileges
    }

    /// Installs the seccomp filter, if one applies, for the calling process and all its future descendants.
    pub fn install_filter(self) -> Result<()> {
        if self.filtered { seccomp::install(&mut seccomp::compile(self.capabilities, self.device_nodes)) } else { Ok(()) }
    }

    /// Switches the calling process from root to the container's user, with the container's capabilities.
    pub fn become_user(self, user: &User) -> Result<()> {
        let groups: Vec<Gid> = user.groups.iter().copied().map(Gid::from_raw).collect();
        capabilities::set_bounding(self.capabilities)?;
        nix::unistd::setgroups(&groups).map_err(|e| Error::call("set groups", e))?;
        let (uid, gid) = (Uid::from_raw(user.uid), Gid::from_raw(user.gid));
        nix::unistd::setresgid(gid, gid, gid).map_err(|e| Error::call("set the group", e))?;
        nix::unistd::setresuid(uid, uid, uid).map_err(|e| Error::call("set the user", e))?;
        if user.uid == 0 {
            capabilities::set_effective(self.capabilities)?;
        }
        // SAFETY: the call takes only integers.
        if !self.new_privileges && unsafe { libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) } < 0 {
            return Err(Error::errno("give up new privileges"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_capability_that_the_server_lacks_cannot_be_granted() {
        let own = ALL_CAPABILITIES & !capability_mask("SYS_RESOURCE").unwrap();
        let of = |name: &str| Confinement::from_rights(&Privileges { add: vec![name.to_owned()], ..Privileges::default() }, own);
        assert_eq!(of("ALL").unwrap().capabilities, own);
        assert_eq!(of("SYS_TIME").unwrap().capabilities, capabilities::DEFAULT | capability_mask("SYS_TIME").unwrap());
        assert!(of("CAP_SYS_RESOURCE").unwrap_err().to_string().contains("CAP_SYS_RESOURCE itself"));
    }
}
