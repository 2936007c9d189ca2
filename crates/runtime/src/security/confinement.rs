//! What a container's programs are held to, and the step from root of the server to one of its users.

use crate::{
    Error, Result,
    security::{capabilities, seccomp, user::User},
};
use api::spec::{ALL_CAPABILITIES, Privileges, capability_mask};
use nix::unistd::{Gid, Uid};

/// What they may do, whoever they are.
#[derive(Clone, Copy, Debug)]
pub struct Confinement {
    /// Held by root inside, and the most that any other can get.
    pub capabilities: u64,
    /// System calls are filtered.
    pub filtered: bool,
    /// They may make files of devices; which, their cgroup says.
    pub device_nodes: bool,
    /// Programs may give their callers more rights than these have.
    pub new_privileges: bool,
}

impl Confinement {
    /// Of a container with these rights, of whoever holds capabilities of their own. What is asked for by name must be among these; of all
    /// there are, those that are there are given.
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

    /// Only root may put itself under a filter that its programs can rise above, and so before it becomes somebody else. Else the filter
    /// comes last, when nothing else is left to do.
    pub const fn needs_early_filter(self) -> bool {
        self.filtered && self.new_privileges
    }

    /// Puts the calling process, and all it will ever start, under the filter.
    pub fn install_filter(self) -> Result<()> {
        if self.filtered { seccomp::install(&mut seccomp::compile(self.capabilities, self.device_nodes)) } else { Ok(()) }
    }

    /// Root becomes the container's user, with the container's capabilities.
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
        // SAFETY: plain numbers.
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
