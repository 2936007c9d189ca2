//! The `proxy_move` operation, which moves a load balancer or web server to other servers.
//!
//! The service first runs on both the old and the new servers, and leaves the old ones once the new instances are ready. Each step
//! changes only the list of servers, so backends and sites may change meanwhile.

use super::{Provisioner, Wanted};
use crate::state::{
    records,
    resources::{PutOptions, ResourceId},
    view,
};
use admit::Actor;
use api::{
    ClusterState, Error, Kind as ErrorKind, Name, Result, Timestamp,
    cluster::server::Liveness,
    object::ObjectRef,
    operation::{OperationKind, OperationProgress, OperationResult},
    readiness::{self, Goal, Verdict},
    resource::{Kind, Record, Spec},
    view::ChangeSummary,
};
use cluster::Transaction;
use operation::{Context, Procedure, Start};
use serde::{Deserialize, Serialize};
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// The longest wait for containers to start or to be removed. An image may have to be copied first.
const READY_TIMEOUT: Duration = Duration::from_secs(600);
/// The longest wait for the preferred server to hold the floating IP. An election takes three seconds.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);
/// The longest time for which a write is repeated, after a concurrent change or while a server does not answer.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Adds the new servers.
    Add,
    /// Waits until the service is ready on them.
    Wait,
    /// Removes the old servers.
    Remove,
    /// Waits until the old containers are gone, so that their ports and names are free.
    CleanUp,
}

/// The stored data of a move.
#[derive(Clone, Serialize, Deserialize)]
pub struct Data {
    kind: Kind,
    name: Name,
    /// When the service was created, which tells it from a later one of the same name.
    created: Timestamp,
    from: Vec<Name>,
    /// The servers during the move.
    both: Vec<Name>,
    to: Vec<Name>,
    /// The containers that the service had before a change of its servers.
    containers: Vec<Name>,
}

impl Data {
    /// Returns the service's record, unless another request has deleted it or given it other servers.
    fn record(&self, state: &ClusterState) -> Result<Arc<Record>> {
        let record = state.records.get(self.kind, &self.name).filter(|record| record.created == self.created);
        let record = record.ok_or_else(|| Error::not_found(format!("{} was deleted during the move", self.name)))?;
        if [&self.from, &self.both, &self.to].iter().all(|known| *known != servers_of(&record.spec)) {
            return Err(Error::conflict(format!("another request changed the servers of {} during the move", self.name)));
        }
        Ok(Arc::clone(record))
    }
}

fn servers_of(spec: &Spec) -> &[Name] {
    if let Spec::Lb(lb) = spec { &lb.servers } else { spec.instance_servers() }
}

fn listed(servers: &[Name]) -> String {
    if servers.is_empty() { "any server".to_owned() } else { servers.iter().map(Name::as_str).collect::<Vec<_>>().join(",") }
}

/// Returns the request with which an actor gives a service these servers.
fn moved(actor: &Actor, record: &Arc<Record>, servers: &[Name]) -> Wanted {
    let mut spec = admit::sites::restricted(record, actor.scope).spec.redacted();
    match &mut spec {
        Spec::Webserver(webserver) => webserver.set_servers(servers),
        Spec::Lb(lb) => {
            lb.servers = servers.to_vec();
            lb.vip.iter_mut().for_each(|vip| vip.servers = servers.to_vec());
        }
        _ => {}
    }
    let options = PutOptions { generation: Some(record.generation), ..PutOptions::default() };
    Wanted { id: ResourceId { kind: spec.kind(), name: record.name.clone() }, spec, options }
}

fn plan_move(actor: &Actor, record: &Arc<Record>, to: Vec<Name>) -> Result<Data> {
    let (kind, name, from) = (record.spec.kind(), record.name.clone(), servers_of(&record.spec).to_vec());
    if kind == Kind::Webserver && to.is_empty() {
        return Err(Error::usage("a web server needs at least one server"));
    }
    if record.spec.floating_ip().is_some() && to.len() < 2 {
        return Err(Error::usage("a floating IP needs 2 to 8 different servers")
            .hint(format!("remove it first: {} vip none", kind.command("set", &name))));
    }
    let mut both: Vec<Name> = to.iter().chain(from.iter().filter(|server| !to.contains(server))).cloned().collect();
    // Together, the old and the new servers may be more than a floating IP allows.
    if to.is_empty() || !moved(actor, record, &both).spec.validate().is_empty() {
        both.clone_from(&to);
    }
    Ok(Data { kind, name, created: record.created, from, both, to, containers: Vec::new() })
}

/// Returns whether a service is ready on its new servers, or an error if it cannot be. Lost servers are ignored, unless all are.
fn is_ready(state: &ClusterState, data: &Data) -> Result<bool> {
    let record = data.record(state)?;
    let mut runs = view::record_containers(state, &record);
    runs.retain(|one| data.to.is_empty() || one.server.as_ref().is_none_or(|server| data.to.contains(server)));
    if runs.is_empty() && !record.spec.instance_servers().is_empty() {
        return Err(Error::not_found(format!("{} is not in the cluster", listed(&data.to))));
    }
    match readiness::verdict(Goal::MovedProxy(&runs)) {
        Verdict::Failed(error) => Err(error),
        verdict => Ok(verdict.is_ready()),
    }
}

impl Provisioner {
    /// Starts to move a load balancer or web server. If the same move is in progress, the summary names its operation.
    pub async fn move_to(&self, actor: &Actor, id: ResourceId, servers: Vec<Name>, dry_run: bool) -> Result<ChangeSummary> {
        let ResourceId { kind, name } = self.resources.identify(id.kind, id.name, actor.scope)?;
        let record = records::find(&self.cluster.state(), kind, &name)?;
        let data = plan_move(actor, &record, servers)?;
        let mut trial = moved(actor, &record, &data.to);
        trial.options = PutOptions { dry_run: true, ..PutOptions::default() };
        Box::pin(self.resources.put(actor, trial.to_request()?)).await?;
        self.cluster.transact(actor, dry_run, |txn| stage_start(txn, &data)).await
    }
}

fn stage_start(txn: &mut Transaction, data: &Data) -> Result<()> {
    let (cached, target) = (txn.cached(), ObjectRef::new(data.kind, &data.name));
    if let Some(other) = operation::in_progress(&cached, ProxyMove::KIND).find(|one| one.view.target.name == target.name) {
        if operation::data_of::<ProxyMove>(other)?.to != data.to {
            let error = Error::conflict(format!("another move of {target} is in progress"));
            return Err(error.hint(format!("to wait for it: roost operation wait {}", other.view.id)));
        }
        txn.set_operation(&other.view.id);
        return Ok(());
    }
    let from = servers_of(&data.record(&cached.state)?.spec).to_vec();
    if from == data.to {
        txn.note(format!("{target} needs no change"));
        return Ok(());
    }
    let description = format!("move {target} to {}", listed(&data.to));
    txn.note(description.clone());
    let (steps, data) = (vec![Step::Add, Step::Wait, Step::Remove, Step::CleanUp], Data { from, ..data.clone() });
    operation::start(txn, Start::<ProxyMove> { target, description, steps, data, secret: None }).map(drop)
}

/// The procedure of [`OperationKind::ProxyMove`].
pub struct ProxyMove(pub Provisioner);

impl ProxyMove {
    async fn set_servers(&self, ctx: &Context<Data>, data: &Data, servers: &[Name]) -> Result<()> {
        let (Provisioner { cluster, resources, .. }, begun) = (&self.0, base::env::timer());
        loop {
            let record = data.record(&cluster.state())?;
            if servers_of(&record.spec) == servers {
                return Ok(());
            }
            let stored = async {
                let prepared = resources.prepare(ctx.actor(), moved(ctx.actor(), &record, servers).to_request()?, None).await?;
                let committed = ctx.transact(|txn, data| {
                    data.containers.extend(view::record_containers(&txn.state(), &record).into_iter().map(|one| one.name));
                    resources.stage(txn, &prepared)
                });
                committed.await
            };
            let Err(error) = Box::pin(stored).await else { return Ok(()) };
            let is_temporary = matches!(error.kind, ErrorKind::Unreachable | ErrorKind::Failed)
                || data.record(&cluster.state())?.generation != record.generation;
            if !is_temporary || begun.elapsed() > RETRY_TIMEOUT {
                return Err(error);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn wait_until_ready(&self, ctx: &Context<Data>, data: &Data) -> Result<()> {
        let (name, servers) = (&data.name, listed(&data.to));
        ctx.progress(OperationProgress::message(format!("waiting for {name} on {servers}")));
        let ready = self.0.cluster.wait_for(|cached| is_ready(&cached.state, data).map(|ready| ready.then_some(())).transpose());
        let late = |_| Error::not_placed(format!("{name} is not ready on {servers} after {} s", READY_TIMEOUT.as_secs()));
        timeout(READY_TIMEOUT, ready).await.map_err(late)??;
        self.0.agents.wait_until_applied().await;
        self.wait_for_holder(data).await
    }

    /// Waits until the preferred server holds the service's floating IP. After the timeout, any single holder is enough.
    async fn wait_for_holder(&self, data: &Data) -> Result<()> {
        let begun = base::env::timer();
        loop {
            let state = self.0.cluster.state();
            let record = data.record(&state)?;
            let Some(vip) = record.spec.floating_ip().filter(|vip| !vip.paused) else { return Ok(()) };
            let can_hold = |name: &&Name| {
                state.liveness(name) == Liveness::Alive && state.servers.get(*name).is_some_and(|own| !own.draining)
            };
            let chain = self.0.resources.managed.chain(&state, &record, None).await;
            let (preferred, is_late) = (vip.servers.iter().find(can_hold), begun.elapsed() > ELECTION_TIMEOUT);
            if matches!(&chain.holders[..], [holder] if is_late || preferred.is_none_or(|preferred| preferred == holder)) {
                return Ok(());
            }
            if is_late {
                let error = Error::not_placed(format!("{} servers hold {}, instead of one", chain.holders.len(), vip.address));
                return Err(chain.links.into_iter().filter_map(|link| link.fault).fold(error, Error::detail));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn wait_until_removed(&self, data: &Data) {
        let is_going = |state: &ClusterState, name: &Name| {
            let at = state.container_plans.get(name).and_then(|plan| plan.placement.as_ref());
            !state.containers.contains_key(name) && at.is_some_and(|at| state.liveness(&at.server) == Liveness::Alive)
        };
        let gone = self.0.cluster.wait_for(|now| data.containers.iter().all(|name| !is_going(&now.state, name)).then_some(()));
        let _ = timeout(READY_TIMEOUT, gone).await;
    }
}

impl Procedure for ProxyMove {
    const KIND: OperationKind = OperationKind::ProxyMove;
    type Step = Step;
    type Data = Data;

    async fn run(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        // A new leader must not take the servers that it has not heard from yet for lost.
        self.0.cluster.wait_for_liveness().await;
        let data = ctx.data()?;
        match step {
            Step::Add => self.set_servers(ctx, &data, &data.both).await,
            Step::Wait => self.wait_until_ready(ctx, &data).await,
            Step::Remove => self.set_servers(ctx, &data, &data.to).await,
            Step::CleanUp => {
                self.wait_until_removed(&data).await;
                self.wait_until_ready(ctx, &data).await
            }
        }
    }

    async fn undo(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        let data = ctx.data()?;
        if step != Step::Add || data.record(&self.0.cluster.state()).is_err() {
            return Ok(());
        }
        self.set_servers(ctx, &data, &data.from).await?;
        self.wait_until_removed(&ctx.data()?).await;
        let line = format!("{} stays on {}", data.name, listed(&data.from));
        ctx.amend_error(|error| error.details.extend((!error.details.contains(&line)).then(|| line.clone()))).await
    }

    fn is_irreversible(step: Step) -> bool {
        step == Step::CleanUp
    }

    fn on_cancel(_: &mut Transaction, step: Step, data: &Data) -> Result<()> {
        match step {
            Step::Remove => Err(Error::conflict(format!("{} is already leaving its old servers", data.name))),
            _ => Ok(()),
        }
    }

    fn result(_: &Data) -> OperationResult {
        OperationResult::default()
    }
}
