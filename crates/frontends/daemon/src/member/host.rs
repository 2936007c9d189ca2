//! Carries out the leader's requests to make this server a member of the store, or to retire it. This runs in the agent.

use super::{
    files::{self, Files, store_error},
    history, log, preflight, program, redirect, reserve,
};
use crate::{
    config::{self, Locked, Member},
    processes::daemon,
};
use api::{
    Bytes, Error, Result, Timestamp,
    cluster::managers::{
        MemberRole,
        history::{HistoryUpdate, MemberRecord},
        host::{HostCheck, HostMember, MemberFault, MemberSetup, Redirects, Retirement, StoreHealth},
    },
    path,
};
use base::supervise::Scope;
use driver::{MemberHost, member_host::Answer};
use std::time::Duration;
use store::Replica as _;
use wire::identity::{Authority, Identity};

/// How long etcd may take to report its state.
const STATUS_TIMEOUT: Duration = Duration::from_millis(700);
/// How often the files of former roles are cleared away.
const CLEAN_UP_INTERVAL: Duration = Duration::from_secs(3600);

/// The [`MemberHost`] of a real server.
pub struct Host {
    /// Whether the server was a manager when the agent started. It counts while the configuration cannot be read.
    pub was_manager: bool,
    /// A random id of this process, for the generations that it writes.
    pub run: u64,
}

impl MemberHost for Host {
    fn check(&self, install: bool) -> Answer<'_, HostCheck> {
        blocking(move |files| {
            if config::require()?.member.is_none() {
                preflight::require_free_port(path::STORE_PORT)?;
            }
            // The disk is measured first, because an installation keeps it busy for a while.
            let flush_time = preflight::flush_time(&files.state)?;
            if install {
                program::install()?;
            }
            Ok(HostCheck { etcd_version: program::version()?.map(|version| version.to_string()), flush_time })
        })
    }

    fn member(&self) -> Answer<'_, Option<HostMember>> {
        Box::pin(async {
            let config = blocking(|_| config::require()).await?;
            let role = config.member_role();
            let Some(member) = config.member else { return Ok(None) };
            let store = health(&Files::default(), &member).await;
            let report = blocking(move |files| {
                let (fault, history) = (fault(files, &member, role, store.is_some()), files.history(&member));
                let report = HostMember { id: member.id, role, address: member.address, store, fault, history };
                Ok(files.may_start(&member)?.then_some(report))
            });
            report.await
        })
    }

    fn set_up(&self, setup: MemberSetup) -> Answer<'_, ()> {
        blocking(move |files| set_up(files, setup).map(|()| daemon::reload()))
    }

    fn update_history(&self, update: HistoryUpdate) -> Answer<'_, MemberRecord> {
        Box::pin(async move {
            let (stopped, run) = (|| Error::conflict("this server has no member of the store that answers"), self.run);
            let member = blocking(|_| config::require()).await?.member.ok_or_else(stopped)?;
            let version = health(&Files::default(), &member).await.ok_or_else(stopped)?.version;
            blocking(move |files| history::update(files, history::Running { id: member.id, version }, &update, run)).await
        })
    }

    fn retire(&self, retirement: Retirement) -> Answer<'_, ()> {
        blocking(move |files| {
            retire(files, retirement)?;
            daemon::reload();
            // The leader must repeat its request if a key could not be deleted.
            clean_up(files)
        })
    }

    fn repair(&self) -> Answer<'_, ()> {
        Box::pin(async {
            let member = blocking(|_| config::require()).await?.member;
            let member = member.ok_or_else(|| Error::conflict("this server has no member of the store"))?;
            blocking(maintain_reserve).await?;
            let etcd = Files::default().connect(&member).await?;
            etcd.repair().await.map_err(store_error("repaired"))
        })
    }

    fn redirect(&self, redirects: Redirects) -> Answer<'_, ()> {
        blocking(move |_| redirect::apply(&redirects))
    }

    fn runs_manager(&self) -> bool {
        config::require().map_or(self.was_manager, |config| config.manager)
    }
}

fn blocking<T: Send + 'static>(work: impl FnOnce(&Files) -> Result<T> + Send + 'static) -> Answer<'static, T> {
    Box::pin(async move { Scope::blocking(move || work(&Files::default())).await.map_err(Error::failed)? })
}

/// Returns what is wrong with a member. `answers` says whether its etcd does.
pub fn fault(files: &Files, member: &Member, role: MemberRole, answers: bool) -> Option<MemberFault> {
    let damaged_keys = || (!files.has_intact_keys(member, role == MemberRole::Manager)).then_some(MemberFault::DamagedKeys);
    let logged = || if answers { None } else { log::fault(&log::tail(&files.state.join("log/store.log")).ok()?, member) };
    member.rejected.clone().or_else(damaged_keys).or_else(logged)
}

/// Returns the state of the member's etcd, if that answers.
pub async fn health(files: &Files, member: &Member) -> Option<StoreHealth> {
    let etcd = files.connect(member).await.ok()?;
    let status = tokio::time::timeout(STATUS_TIMEOUT, etcd.status()).await.ok()?.ok()?;
    Some(StoreHealth {
        version: status.version,
        has_quorum: status.leader.is_some(),
        is_learner: status.is_learner,
        term: status.term,
        index: status.index,
        size: Bytes(status.size),
        in_use: Bytes(status.in_use),
        quota: Bytes(status.quota),
        alarms: status.alarms,
    })
}

pub(super) fn set_up(files: &Files, setup: MemberSetup) -> Result<()> {
    let locked = Locked::open(&files.state)?;
    let (name, current) = (&locked.config.name, locked.config.member.as_ref());
    // To the managers from before a recovery, the recovered one looks like a member that has lost its data.
    if locked.config.manager && current.is_none() {
        return Err(Error::conflict(format!("{name} is a manager with a store of its own, and must be demoted first")));
    }
    let address = *setup.peers.get(name).ok_or_else(|| Error::usage(format!("{name} is not among the members")))?;
    let kept = current.filter(|member| member.id == setup.id);
    let directory = kept.map_or_else(files::new_directory_name, |member| member.directory.clone());
    let rejected = kept.and_then(|member| member.rejected.clone());
    let member = Member { id: setup.id, directory, address, peers: setup.peers, trusted: setup.trusted.clone(), rejected };
    if kept.is_none() {
        files.create_data(&member)?;
        current.filter(|former| former.trusted == member.trusted).map_or(Ok(()), |former| files.hand_over(former, &member))?;
    } else if !files.may_start(&member)? {
        return Err(Error::conflict(format!("{name} has lost the data of member {:x}, and needs a new id", member.id)));
    }
    let is_manager = setup.role == MemberRole::Manager;
    if is_manager {
        let keys = setup.authorities.ok_or_else(|| Error::usage("a manager needs the keys of the certificate authorities"))?;
        files.save_store_authority(&member, &Authority::from_pem(&keys.store.certificate, &keys.store.key)?)?;
        files.save_cluster_authority(&Authority::from_pem(&keys.cluster.certificate, &keys.cluster.key)?)?;
        files.discard_damaged_next_authority()?;
    }
    let identity = Identity { certificate: setup.identity.certificate, key: setup.identity.key, authority: setup.trusted };
    files.save_identity(&member, &identity)?;
    files.switch(locked, |config| {
        config.manager = is_manager;
        config.member = Some(member);
    })
}

pub(super) fn retire(files: &Files, retirement: Retirement) -> Result<()> {
    files.switch(Locked::open(&files.state)?, |config| {
        config.manager = false;
        config.member = None;
        config.control = retirement.leader;
    })
}

fn clean_up(files: &Files) -> Result<()> {
    files.clean_up(&Locked::open(&files.state)?, Timestamp(base::env::now_millis()))
}

fn maintain_reserve(files: &Files) -> Result<()> {
    config::require()?.member.iter().for_each(|member| reserve::maintain(files, member));
    Ok(())
}

/// Finishes a change of role that a crash has interrupted, and then deletes retired copies of the store as they expire. It also
/// restores the member's reserve of disk space.
pub async fn keep_cleaning_up() {
    loop {
        if let Err(error) = blocking(|files| maintain_reserve(files).and_then(|()| clean_up(files))).await {
            tracing::warn!(%error, "the files of a former role cannot be cleared away");
        }
        tokio::time::sleep(CLEAN_UP_INTERVAL).await;
    }
}
