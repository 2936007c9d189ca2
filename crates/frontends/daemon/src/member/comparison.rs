//! Compares this member's history with those of the others, so that etcd does not run on a disk that was reverted or cloned.

use super::{files::Files, history::reject, host};
use crate::config::{self, Config, Locked, Member};
use api::{
    Error, Name, Result,
    cluster::managers::{
        history::History,
        host::{HostMember, MemberFault},
        verdict::Verdict,
    },
    collections::CollectMap as _,
    path,
};
use base::supervise::Scope;
use futures_util::future::join_all;
use std::{
    collections::BTreeMap,
    net::{IpAddr, UdpSocket},
    time::Duration,
};
use tokio::time::sleep;
use wire::{client::Client, identity::Identity};

/// How long another member's agent may take to answer.
const AGENT_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long a start waits for the remaining members, once half of them have answered and none has a quorum.
const WAIT_FOR_ALL: Duration = Duration::from_secs(4);
/// How long a start waits for half of the members. It must end, because after a change of all addresses only etcd reaches them.
const WAIT_FOR_HALF: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How often the agent checks whether its member has a quorum.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// How often the agent of a server without a member checks whether it has got one.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

/// The result of asking the other members once.
struct Survey {
    verdict: Verdict,
    asked: usize,
    answered: usize,
    /// Whether one of them has a quorum. Its records are then the latest.
    has_quorum: bool,
}

async fn survey(files: &Files, config: &Config, member: &Member) -> Result<Survey> {
    let (history, identity, own) = (files.history(member), Identity::load(&config::identity_path())?, &config.name);
    let mut addresses: BTreeMap<Name, IpAddr> =
        history.records.iter().map(|(name, one)| (name.clone(), one.address)).collect_map();
    if addresses.is_empty() {
        addresses.clone_from(&member.peers);
    }
    addresses.remove(own);
    let asked: Vec<_> = addresses.iter().map(|(name, address)| ask(name, *address, &identity)).collect();
    // The member's address is not on this machine if the machine has moved, or if it is a clone.
    let has_moved = !config.translated && UdpSocket::bind((member.address, 0)).is_err();
    let original = async { if has_moved { ask(own, member.address, &identity).await.ok().flatten() } else { None } };
    let (answers, original) = tokio::join!(join_all(asked), original);
    let answered = answers.iter().filter(|answer| answer.is_ok()).count();
    let others: BTreeMap<_, _> =
        addresses.keys().cloned().zip(answers).filter_map(|(name, answer)| Some((name, answer.ok()??))).collect_map();
    let verdict = match original {
        Some(original) if original.id == member.id => Verdict::Reject(MemberFault::Cloned { original: member.address }),
        _ => with_new_generations(history, files, member).compare(own, member.id, &others),
    };
    Ok(Survey { verdict, asked: addresses.len(), answered, has_quorum: others.values().any(HostMember::votes_in_quorum) })
}

/// Adds the generations that the member has written while the others were asked, because their answers may already record those.
/// What it knows about the other members is not read again: a record newer than an answer would make that member look reverted.
pub(super) fn with_new_generations(earlier: History, files: &Files, member: &Member) -> History {
    History { generations: files.history(member).generations, ..earlier }
}

async fn ask(server: &Name, address: IpAddr, identity: &Identity) -> Result<Option<HostMember>> {
    Client::tls_to((address, path::AGENT_PORT).into(), identity, server)?.with_timeout(AGENT_TIMEOUT).get(path::MEMBER).await
}

/// Waits until the other members have had the chance to object to this member's copy. Fails if one of them does.
pub async fn check_before_start(files: &Files, config: &Config, member: &Member) -> Result<()> {
    let started = base::env::instant();
    loop {
        let Survey { verdict, asked, answered, has_quorum } = survey(files, config, member).await?;
        let limit = if 2 * (answered + 1) > asked { WAIT_FOR_ALL } else { WAIT_FOR_HALF };
        match verdict {
            Verdict::Reject(fault) => return Err(reject(Locked::open(&files.state)?, member.id, fault)),
            Verdict::WaitFor(other) if started.elapsed() >= limit => {
                return Err(Error::conflict(format!("it waits for {other}, whose disk has gone back in time, to stop its etcd")));
            }
            Verdict::Run if has_quorum || answered == asked || started.elapsed() >= limit => return Ok(()),
            Verdict::Run | Verdict::WaitFor(_) => sleep(RETRY_INTERVAL).await,
        }
    }
}

/// Repeats the comparison while the member has no quorum, because it may have started while the others were away.
pub async fn keep_checking() {
    loop {
        let pause = check_running_member().await.unwrap_or_else(|error| {
            tracing::warn!(%error, "the check of this server's copy of the store has failed");
            IDLE_INTERVAL
        });
        sleep(pause).await;
    }
}

/// Returns the time until the next check.
async fn check_running_member() -> Result<Duration> {
    let (files, config) = (Files::default(), Scope::blocking(config::require).await.map_err(Error::failed)??);
    let Some(member) = config.member.as_ref().filter(|member| member.rejected.is_none()) else { return Ok(IDLE_INTERVAL) };
    if !host::health(&files, member).await.is_some_and(|health| health.has_quorum)
        && let Verdict::Reject(fault) = survey(&files, &config, member).await?.verdict
    {
        let id = member.id;
        let rejected = Scope::blocking(move || Locked::open(&files.state).map(|locked| reject(locked, id, fault)));
        return Err(rejected.await.map_err(Error::failed)??);
    }
    Ok(WATCH_INTERVAL)
}
