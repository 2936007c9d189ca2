//! Rotates the cluster's CA. The phase is in the store, so any leader continues, and the new key never is.

use super::Managers;
use admit::Actor;
use api::{
    ClusterState, Error, Kind, Name, Result,
    cluster::{
        event::EventReason,
        managers::{
            Membership,
            rotation::{Rotation, RotationPhase, RotationStep},
        },
        server::Liveness,
    },
    collections::CollectMap as _,
    object::{ObjectKind, ObjectRef},
    path,
    view::ChangeSummary,
};
use base::{supervise::Scope, sync::IgnorePoison as _};
use cluster::Transaction;
use futures_util::future::join_all;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use wire::identity::{Authority, Principal};

/// How many former CAs still lead to the present one. Each adds two certificates to a handshake, and some clients accept only 16.
const LINEAGE_MAX: usize = 6;
/// How many agents are called at once.
const PARALLEL_CALLS: usize = 64;
/// The time at the end of a phase in which handshakes that began before it finish.
const SETTLE_TIME: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The steps that the servers have confirmed to this leader.
#[derive(Default)]
pub(super) struct Progress {
    agents: BTreeMap<Name, RotationStep>,
    followers: BTreeMap<Name, Option<RotationStep>>,
    /// The CA that this leader has created last.
    created: Vec<Authority>,
    obstacle: Option<String>,
}

impl Managers {
    /// Returns the certificates of the CAs that servers are to trust.
    pub fn trusted(&self) -> String {
        self.authority.trusted()
    }

    /// Starts a rotation, unless one is running.
    pub async fn rotate_ca(&self, actor: &Actor, dry_run: bool) -> Result<ChangeSummary> {
        let state = self.cluster.state_with_liveness().await;
        let (present, lost) = partition_servers(&state);
        if running(&state).is_none() {
            require_enough_managers(&state)?;
            for (name, answer) in self.call_agents(&present, false).await {
                answer.map_err(|error| explain(&name, error))?;
            }
        }
        let started = self.cluster.transact(actor, dry_run, |txn| {
            if running(&txn.state()).is_some() {
                txn.note("the CA is being rotated already");
                return Ok(());
            }
            txn.note("replace the cluster's CA and the certificate of every server");
            txn.notes(lost.iter().map(|name| format!("server {name} is lost, and gets its certificate when it returns")));
            if dry_run { self.stage_new_authority(txn).map(drop) } else { self.stage_start(txn) }
        });
        started.await
    }

    fn stage_start(&self, txn: &mut Transaction) -> Result<()> {
        let new = self.stage_new_authority(txn)?;
        self.rotation.lock().ignore_poison().created = vec![new];
        Ok(())
    }

    fn stage_new_authority(&self, txn: &mut Transaction) -> Result<Authority> {
        let state = txn.state();
        let (former, old) = (state.membership.rotation.as_ref(), self.authority.issuer());
        let number = former.map_or(1, |former| former.step.number + 1);
        let new = Authority::for_cluster(state.cluster.as_ref().map_or("a cluster", |cluster| cluster.name.as_str()), number)?;
        let mut lineage = former.map(|former| former.lineage.clone()).unwrap_or_default();
        lineage.retain(|entry| !entry.starts_with(old.certificate_pem()));
        lineage.push(old.endorse(&new)?);
        let rotation = Rotation {
            step: RotationStep { number, phase: RotationPhase::TrustBoth },
            old: old.certificate_pem().to_owned(),
            new: new.certificate_pem().to_owned(),
            lineage: lineage.split_off(lineage.len().saturating_sub(LINEAGE_MAX)),
            first_fingerprint: self.authority.first_fingerprint(),
        };
        self.stage_rotation(txn, rotation)?;
        Ok(new)
    }

    fn stage_rotation(&self, txn: &mut Transaction, rotation: Rotation) -> Result<()> {
        let message = format!("rotates the cluster's CA: {}", rotation.step.phase.describe());
        txn.event(ObjectRef::new(ObjectKind::Server, self.cluster.server()), EventReason::Changed, message);
        let fresh = Membership { rotation: Some(rotation), ..Membership::clone(&txn.state().membership) };
        txn.put(&fresh)
    }

    /// Records a follower's step. If it is behind, returns the key of each CA by its certificate.
    pub fn share_authorities(&self, peer: &Principal, applied: Option<RotationStep>) -> Result<BTreeMap<String, String>> {
        let state = self.cluster.state();
        let name = &admit::access::calling_server(&state, peer)?.name;
        if !is_manager(&state, name) {
            return Err(Error::not_allowed(format!("server {name} is not a manager")));
        }
        self.rotation.lock().ignore_poison().followers.insert(name.clone(), applied);
        let keys = if applied < self.authority.applied() { self.authority.keys() } else { Vec::new() };
        Ok(keys.iter().map(|one| (one.certificate_pem().to_owned(), one.key_pem())).collect_map())
    }

    pub(super) fn describe_rotation(&self) -> Option<String> {
        let phase = running(&self.cluster.state())?.step.phase.describe();
        let obstacle = self.rotation.lock().ignore_poison().obstacle.clone();
        Some(obstacle.map_or_else(|| phase.to_owned(), |obstacle| format!("{phase}: {obstacle}")))
    }

    /// Brings the servers to the stored phase, and stores the next one if all have confirmed it.
    pub async fn advance_rotation(&self) {
        let outcome = self.finish_phase().await;
        self.rotation.lock().ignore_poison().obstacle = outcome.err().map(|error| error.message);
    }

    async fn finish_phase(&self) -> Result<()> {
        let (state, actor) = (self.cluster.state_with_liveness().await, Actor::system("managers"));
        let Some(rotation) = running(&state) else { return Ok(()) };
        self.apply_rotation(rotation.clone()).await?;
        if !self.authority.has_key(&rotation.new) {
            // The key was lost with the former leader. It has signed nothing yet, so another can take its place.
            return self.cluster.transact(&actor, false, |txn| self.stage_start(txn)).await.map(drop);
        }
        self.renew_agents(&state, rotation).await?;
        self.require_confirmed(&state, rotation.step)?;
        tokio::time::sleep(SETTLE_TIME).await;
        let next = Rotation { step: RotationStep { phase: rotation.step.phase.next(), ..rotation.step }, ..rotation.clone() };
        let stored = self.cluster.transact(&actor, false, |txn| {
            self.require_confirmed(&txn.state(), rotation.step)?;
            self.stage_rotation(txn, next.clone())
        });
        stored.await?;
        self.apply_rotation(next).await
    }

    async fn apply_rotation(&self, rotation: Rotation) -> Result<()> {
        let authority = Arc::clone(&self.authority);
        let created = self.rotation.lock().ignore_poison().created.clone();
        Scope::blocking(move || authority.apply(&rotation, created)).await.map_err(Error::failed)?
    }

    async fn renew_agents(&self, state: &ClusterState, rotation: &Rotation) -> Result<()> {
        let (mut behind, _) = partition_servers(state);
        behind.retain(|name| self.rotation.lock().ignore_poison().agents.get(name) != Some(&rotation.step));
        let mut outcome = Ok(());
        for (name, answer) in self.call_agents(&behind, true).await {
            match answer {
                Ok(trusted) if trusted == rotation.trusted() => {
                    self.rotation.lock().ignore_poison().agents.insert(name, rotation.step);
                }
                Ok(_) => {}
                Err(error) => outcome = Err(explain(&name, error)),
            }
        }
        outcome
    }

    fn require_confirmed(&self, state: &ClusterState, step: RotationStep) -> Result<()> {
        let progress = self.rotation.lock().ignore_poison();
        for name in partition_servers(state).0 {
            let follows = name != *self.cluster.server() && is_manager(state, &name);
            if progress.agents.get(&name) != Some(&step) || (follows && progress.followers.get(&name) != Some(&Some(step))) {
                return Err(Error::conflict(format!("waiting for {name}")));
            }
        }
        if step.phase == RotationPhase::TrustBoth { require_enough_managers(state) } else { Ok(()) }
    }

    /// Returns the CAs that each agent trusts.
    async fn call_agents(&self, names: &[Name], renew: bool) -> Vec<(Name, Result<String>)> {
        let mut answers = Vec::new();
        for batch in names.chunks(PARALLEL_CALLS) {
            let calls: Vec<_> = batch.iter().map(|name| self.call_agent(name, renew)).collect();
            answers.extend(join_all(calls).await);
        }
        names.iter().cloned().zip(answers).collect()
    }

    async fn call_agent(&self, name: &Name, renew: bool) -> Result<String> {
        let client = self.agent(name)?.with_timeout(CALL_TIMEOUT);
        if renew { client.post(path::TRUST, &()).await } else { client.get(path::TRUST).await }
    }
}

fn running(state: &ClusterState) -> Option<&Rotation> {
    state.membership.rotation.as_ref().filter(|rotation| rotation.is_running())
}

/// Returns the servers that take part, and those that are lost.
fn partition_servers(state: &ClusterState) -> (Vec<Name>, Vec<Name>) {
    state.servers.keys().cloned().partition(|name| state.liveness(name) != Liveness::Lost)
}

fn is_manager(state: &ClusterState, name: &Name) -> bool {
    state.membership.members.contains_key(name) && state.membership.may_lead(name)
}

/// Fails unless every quorum would include a manager with the new key.
fn require_enough_managers(state: &ClusterState) -> Result<()> {
    let members = &state.membership.members;
    let managers = members.keys().filter(|name| is_manager(state, name));
    let (lost, present): (Vec<&Name>, Vec<&Name>) = managers.partition(|name| state.liveness(name) == Liveness::Lost);
    match lost.first() {
        Some(name) if present.len() * 2 <= members.len() => {
            Err(Error::conflict(format!("manager {name} is lost, so too few managers would have the new key"))
                .hint(format!("start it, or: roost server demote {name}")))
        }
        _ => Ok(()),
    }
}

fn explain(server: &Name, error: Error) -> Error {
    if error.kind == Kind::NotFound {
        return Error::conflict(format!("the version of Roost on {server} cannot change its CA")).hint("upgrade it first");
    }
    Error { message: format!("server {server}: {}", error.message), ..error }
}
