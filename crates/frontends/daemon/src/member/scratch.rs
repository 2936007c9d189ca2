//! A scratch directory in which a store is prepared or read, and a short-lived etcd in it.

use super::{
    files::{self, Files},
    log, program,
};
use crate::{
    config::{Member, cannot},
    processes::supervisor::die_with_parent,
};
use api::{Error, Name, Result};
use nix::unistd::Pid;
use std::{
    fs::{self, File},
    net::IpAddr,
    os::unix::process::CommandExt as _,
    process::{Child, Stdio},
    time::Duration,
};
use store::{
    Replica as _,
    etcd::{Etcd, Settings},
};
use wire::identity::{Authority, Identity, Subject, authority::AUTHORITY_VALIDITY};

/// The name of the scratch directory of a conversion.
pub const CONVERTING: &str = "converting";
/// The name of the scratch directory of a recovery. It exists until the recovery is complete.
pub const RECOVERING: &str = "recovering";
/// The election timeout of a member that is alone, where it only delays the start.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(140);
/// How long etcd may take to open its data.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A directory with the layout of a state directory, which is deleted when this is dropped.
pub struct Scratch {
    pub files: Files,
}

/// The first member of a new store, with a new CA.
pub struct Founder {
    /// The member, whose id is 0 until etcd has chosen one.
    pub member: Member,
    pub authority: Authority,
    pub identity: Identity,
}

impl Scratch {
    /// Creates the directory, and deletes what an interrupted process has left in it.
    pub fn create(parent: &Files, name: &str) -> Result<Self> {
        let dir = parent.copies().join(name);
        files::remove(&dir)?;
        parent.create_dir(&dir)?;
        Ok(Self { files: Files { run: dir.join("run"), state: dir } })
    }

    /// Creates the keys of a member that no existing member accepts.
    pub fn create_founder(&self, server: &Name, address: IpAddr) -> Result<Founder> {
        let authority = Authority::create("the store")?;
        let identity = authority.issue(&Subject::Server(server.clone()), AUTHORITY_VALIDITY, &[address])?;
        let (peers, trusted) = ([(server.clone(), address)].into(), identity.authority.clone());
        let member = Member { id: 0, directory: files::new_directory_name(), address, peers, trusted, rejected: None };
        self.files.save_identity(&member, &identity)?;
        Ok(Founder { member, authority, identity })
    }

    /// Starts an etcd that is the only member of its store, and waits until it leads.
    pub async fn start_etcd(&self, member: &Member, settings: Settings) -> Result<TemporaryEtcd> {
        let mut invocation = program::invocation(&Settings { election_timeout: ELECTION_TIMEOUT, ..settings })?;
        // The check for corruption would wait for each of the members that the data names.
        invocation.args.retain(|flag| !flag.contains("corrupt-check=") && !flag.contains("CorruptCheck="));
        let (mut command, log, parent) = (program::command(invocation)?, self.files.state.join("etcd.log"), Pid::this());
        command.stdout(Stdio::null()).stderr(File::create(&log).map_err(cannot("write", &log))?);
        // SAFETY: the closure makes only system calls that are allowed between `fork` and `exec`.
        unsafe { command.pre_exec(move || die_with_parent(parent)) };
        let client = self.files.connect(member).await?;
        let process = command.spawn().map_err(|error| Error::failed(format!("etcd cannot be started: {error}")))?;
        let (mut etcd, started) = (TemporaryEtcd { client, process }, base::env::instant());
        while started.elapsed() < START_TIMEOUT && matches!(etcd.process.try_wait(), Ok(None)) {
            if etcd.client.status().await.is_ok_and(|status| status.leader == Some(status.id)) {
                return Ok(etcd);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let log = log::tail(&log).unwrap_or_default();
        let cause = log::fatal_lines(&log).next().or_else(|| log.lines().next_back());
        Err(Error::failed("etcd did not start").detail(cause.unwrap_or("its log is empty")))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.files.state);
    }
}

/// An etcd that is killed when this is dropped, or when this process ends.
pub struct TemporaryEtcd {
    pub client: Etcd,
    process: Child,
}

impl Drop for TemporaryEtcd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
