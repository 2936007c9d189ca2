//! Brings binaries to the servers. Only a server that can run a binary stores it, because the agent runs it to check it.

use super::{
    ClusterUpgrades, MAX_ASKED,
    architectures::{self, Pair},
};
use api::{
    ClusterState, Error, Kind, Name, Result,
    cluster::{
        server::Liveness,
        upgrade::{BINARIES, Binary, HostBinaries, MAX_SIZE, UpgradeMode, check_digest},
    },
    collections::Order as _,
};
use plan::cluster_upgrade::rank;
use std::{env::consts::ARCH, io::Cursor};
use tokio::io::{self, AsyncRead, AsyncReadExt as _};

/// The architectures of Roost, each with its value of `e_machine` in an ELF header (elf(5)).
const MACHINES: [(&str, [u8; 2]); 2] = [("x86_64", [62, 0]), ("aarch64", [183, 0])];
/// The length of an ELF header up to the end of `e_machine`, in bytes.
const HEADER_BYTES: u64 = 20;
/// The most servers that are tried for the check of a binary, because a request waits for each in turn.
const MAX_CHECKERS: usize = 5;

impl ClusterUpgrades {
    /// Stores a binary on a server of its architecture, which checks it. That is the leader's server if possible.
    pub async fn upload(&self, digest: &str, mut content: impl AsyncRead + Send + Unpin + 'static) -> Result<()> {
        check_digest(digest)?;
        let mut header = Vec::new();
        let read = (&mut content).take(HEADER_BYTES).read_to_end(&mut header).await;
        read.map_err(|error| Error::unreachable(format!("cannot read the binary: {error}")))?;
        let server = match architecture(&header).filter(|arch| *arch != ARCH) {
            None => self.cluster.server().clone(),
            Some(arch) => {
                let Some((name, _)) = self.checker(arch).await else {
                    // A sender that is still sending would see a broken connection instead of the error.
                    let _ = io::copy(&mut content.take(MAX_SIZE.0), &mut io::sink()).await;
                    return Err(Error::usage(format!("the file is for {arch}, and no such server is ready for an upgrade")));
                };
                name
            }
        };
        self.agent(&server)?.put_stream(&format!("{BINARIES}/{digest}"), Cursor::new(header).chain(content)).await
    }

    /// Returns the uploaded binaries with these digests, each with the binary that its server runs. The leader's comes first.
    pub(super) async fn uploaded(&self, digests: &[&str]) -> Result<Vec<Pair>> {
        for digest in digests {
            check_digest(digest)?;
        }
        let mut hosts = vec![self.ask(self.cluster.server()).await?];
        for (arch, _) in MACHINES {
            if arch != ARCH {
                hosts.extend(self.checker(arch).await.map(|(_, host)| host));
            }
        }
        select(&hosts, digests)
    }

    /// Returns the server that checks the binaries of another architecture than the leader's, and its answer.
    async fn checker(&self, arch: &str) -> Option<(Name, HostBinaries)> {
        let state = self.cluster.state_with_liveness().await;
        for name in self.servers_with(&state, arch).into_iter().take(MAX_CHECKERS) {
            if let Some(host) = self.ask(&name).await.ok().filter(|host| host.running.facts.arch == arch) {
                return Some((name, host));
            }
        }
        None
    }

    /// Returns the servers of an architecture that are not lost: the leader's, and then the others in the order of an upgrade.
    fn servers_with(&self, state: &ClusterState, arch: &str) -> Vec<Name> {
        let matching = state.servers.values().filter(|server| server.facts.arch == arch);
        let mut names = Vec::from_iter(matching.map(|server| server.name.clone()));
        names.retain(|name| state.liveness(name) != Liveness::Lost);
        names.order_by_key(|name| (name != self.cluster.server(), rank(state, self.cluster.server(), name)));
        names
    }

    /// Sends a binary from the first server that has it. The leader relays it, because it can reach every agent.
    pub(super) async fn copy(&self, to: &Name, binary: &Binary, mode: UpgradeMode) -> Result<()> {
        let (state, path) = (self.cluster.state(), format!("{BINARIES}/{}", binary.digest));
        let (mut sources, mut kind) = (self.servers_with(&state, &binary.facts.arch), "server");
        if mode == UpgradeMode::Rollback {
            // The digest of a previous binary may be a worker's claim, and a worker must not choose what other servers run.
            sources.retain(|name| state.servers.get(name).is_some_and(|server| server.manager));
            kind = "manager";
        }
        let mut failure = Error::not_found(format!("no {kind} has {binary}; upgrade with its file"));
        for source in sources.iter().take(MAX_ASKED) {
            let opened = self.agent(source)?.download(&path).await;
            match opened {
                Ok(content) => return self.agent(to)?.put_stream(&path, content).await,
                Err(error) if error.kind == Kind::Unreachable => failure = error,
                Err(_) => {}
            }
        }
        Err(failure)
    }
}

/// Returns the architecture that the first bytes of a file name.
fn architecture(header: &[u8]) -> Option<&'static str> {
    MACHINES.into_iter().find(|(_, machine)| header.starts_with(b"\x7fELF") && header.ends_with(machine)).map(|(arch, _)| arch)
}

fn select(hosts: &[HostBinaries], digests: &[&str]) -> Result<Vec<Pair>> {
    let mut pairs: Vec<Pair> = Vec::new();
    for digest in digests {
        let found = hosts.iter().find_map(|host| {
            let new = host.stored.iter().find(|one| one.digest == *digest && one.facts.arch == host.running.facts.arch)?;
            Some(Pair { new: new.clone(), previous: host.running.clone() })
        });
        let pair = found.ok_or_else(|| Error::not_found(format!("binary {digest} has not been uploaded to the leader")))?;
        if architectures::find(&pairs, &pair.new.facts.arch).is_some() {
            return Err(Error::usage(format!("both binaries are for {}: give one for each architecture", pair.new.facts.arch)));
        }
        pairs.push(pair);
    }
    // Without it, other servers would get ahead of the leader.
    if architectures::find(&pairs, ARCH).is_none() {
        return Err(Error::usage(format!("the leader needs a binary for {ARCH}: give one for each architecture")));
    }
    pairs.order_by_key(|pair| pair.new.facts.arch != ARCH);
    Ok(pairs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs::File, io::Read};

    #[test]
    fn only_an_elf_header_names_an_architecture() {
        let mut header = [0; HEADER_BYTES as usize];
        Read::read_exact(&mut File::open("/proc/self/exe").unwrap(), &mut header).unwrap();
        assert_eq!(architecture(&header), Some(ARCH));
        assert_eq!([architecture(&header[1..]), architecture(&header[..4]), architecture(&[])], [None; 3]);
    }
}
