//! One of several managers. It follows the leader until it wins an election, and its process ends when it stops leading.

mod authority;
mod dispatch;
mod majority;
mod quorum_alert;

use crate::{
    ControlError, Manager,
    console_ports::{ConsolePorts, Tasks},
    http,
};
use admit::Actor;
use api::{
    ClusterState, Error, Name, Result,
    cluster::{event::EventReason, managers::Leadership, server::ServerSpec},
    object::{ObjectKind, ObjectRef},
    path,
};
use base::supervise::Scope;
use cluster::{
    Cluster, OpenError,
    replication::{
        LocalCopy, Replication,
        election::{Candidate, Elected, Verdict},
        shared_keys::import_keys,
    },
};
use dispatch::{Dispatcher, Role, StaleApi, Upstream};
use futures_util::future::join_all;
use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use wire::{client::Client, identity::LiveIdentity};

/// How often a follower looks for the leader's heartbeat.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often the leader asks the other managers whether one of them has recovered the cluster.
const RECOVERY_CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// How long another manager may take to answer that.
const RECOVERY_CHECK_TIMEOUT: Duration = Duration::from_millis(500);
/// How often a manager without a quorum checks whether a majority of the members answers.
const MAJORITY_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two attempts to read the local copy.
const COPY_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Runs the manager until its scope ends.
pub async fn run(manager: &Manager, replication: Replication) -> Result<(), ControlError> {
    let Manager { options, scope, .. } = manager;
    let dispatcher = Dispatcher::new(options.server.clone());
    let sockets = http::Sockets { local: manager.bind_socket().await?, remote: wire::server::bind(options.listen).await? };
    let own = dispatcher.clone();
    let certificate = manager.certificate(move || own.cached())?;
    http::serve(dispatcher.router(), sockets, certificate.clone(), scope);
    let own = dispatcher.clone();
    let cached = Arc::new(move || own.cached());
    crate::ipv6_port::Ipv6Port {
        api: dispatcher.router(),
        certificate: certificate.clone(),
        cached: cached.clone(),
        changes: None,
    }
    .serve(options, scope);
    ConsolePorts { api: dispatcher.router(), certificate: certificate.clone(), cached, changes: None }.serve(options, scope);
    scope.component("mirror on disk", replication.clone().keep_mirror());
    let (leader, dispatcher) = (watch::Sender::new(None), &dispatcher);
    scope.job(authority::follow(Arc::clone(&manager.authority), options.server.clone(), dispatcher.clone(), leader.subscribe()));
    let (outage, identity) = (watch::Sender::new(None), manager.authority.identity().clone());
    scope.job(
        quorum_alert::QuorumAlert { outage: outage.subscribe(), identity, port: options.listen.port(), scope: scope.clone() }
            .run(),
    );
    let follower = Follower {
        outage,
        manager,
        dispatcher,
        replication,
        upstream: None,
        leader,
        registry: None,
        read_only: None,
        majority_answers: Arc::default(),
    };
    let cluster = Cluster::open_elected(manager.config(), Arc::clone(&manager.store), follower.run().await?, scope).await?;
    tracing::info!(epoch = cluster.leader().epoch(), "this manager leads");
    let server = ObjectRef::new(ObjectKind::Server, &options.server);
    cluster.record(&Actor::system("managers"), server, EventReason::Changed, "is the leader now");
    dispatcher.set_role(Role::Leading(cluster.clone(), manager.lead(cluster.clone(), certificate).await?));
    loop {
        let state = cluster.state();
        let others = check_not_recovered(manager, &state, None).await?;
        // A leader whose own member is frozen does not learn from the store that it has been replaced.
        let epoch = Some(cluster.leader().epoch());
        if others.iter().any(|other| other.incarnation == state.membership.incarnation && other.epoch > epoch) {
            tracing::warn!("another manager has taken over");
            cluster.restart();
        }
        sleep(RECOVERY_CHECK_INTERVAL).await;
    }
}

/// Returns the answers of the other managers. Fails if one of them has recovered the cluster without this one.
async fn check_not_recovered(manager: &Manager, state: &ClusterState, skipped: Option<Name>) -> Result<Vec<Leadership>> {
    let others =
        state.membership.members.keys().filter(|name| **name != manager.options.server && skipped.as_ref() != Some(*name));
    let (identity, port) = (manager.authority.identity(), manager.options.listen.port());
    let asked: Vec<_> = others.filter_map(|name| state.servers.get(name)).map(|server| ask(identity, port, server)).collect();
    let answers: Vec<Leadership> = join_all(asked).await.into_iter().flatten().collect();
    if let Some(Leadership { server, .. }) = answers.iter().find(|other| other.incarnation > state.membership.incarnation) {
        return Err(Error::unreachable(format!(
            "the cluster was recovered on {server}, and this manager's store is out of date"
        ))
        .hint(format!("use {server}, which makes this an ordinary server")));
    }
    Ok(answers)
}

async fn ask(identity: &LiveIdentity, port: u16, server: &ServerSpec) -> Result<Leadership> {
    let client = Client::tls_to(SocketAddr::new(server.address, port), identity, &server.name)?;
    client.with_timeout(RECOVERY_CHECK_TIMEOUT).get(path::AGENT_LEADER).await
}

/// A manager that does not lead yet.
struct Follower<'a> {
    manager: &'a Manager,
    dispatcher: &'a Dispatcher,
    replication: Replication,
    /// The last leader. Its connections stay open while its heartbeats are merely late.
    upstream: Option<Upstream>,
    leader: watch::Sender<Option<SocketAddr>>,
    /// The relay of the registry's ports, and the address at which it listens.
    registry: Option<(Tasks, std::net::IpAddr)>,
    /// The API on the local copy if that could be read, its tasks, and the time of the attempt.
    read_only: Option<(Option<StaleApi>, Tasks, Instant)>,
    /// The result of the last check, which one of those tasks repeats.
    majority_answers: Arc<AtomicBool>,
    outage: watch::Sender<quorum_alert::Outage>,
}

impl Follower<'_> {
    /// Follows leaders until this manager is elected.
    async fn run(mut self) -> Result<Elected, ControlError> {
        let options = &self.manager.options;
        let mut candidate = Candidate::new(self.replication.clone(), options.server.clone(), options.listen.port());
        loop {
            let verdict = candidate.poll().await?;
            self.dispatcher.set_directory(candidate.directory().clone());
            let state = &candidate.directory().state;
            match verdict {
                Verdict::Follow(leader) => {
                    if self.upstream.as_ref().is_none_or(|known| known.leader != leader) {
                        tracing::info!(leader = %leader.server, "this manager follows");
                        self.set_upstream(Some(Upstream::new(leader, self.manager.authority.identity())?));
                    }
                    self.read_only = None;
                    self.outage.send_if_modified(|outage| outage.take().is_some());
                    self.dispatcher.set_role(self.upstream.clone().map_or(Role::Waiting, Role::Following));
                    self.relay_registry(state).await;
                }
                Verdict::Wait => self.dispatcher.set_role(Role::Waiting),
                Verdict::Unavailable(error) => self.serve_reads(error).await,
                Verdict::Claim if !authority::can_lead(&self.manager.authority, state) => self.dispatcher.set_role(Role::Waiting),
                Verdict::Claim => {
                    if let Some(elected) = self.claim(&mut candidate).await? {
                        self.dispatcher.set_role(Role::Waiting);
                        self.set_upstream(None);
                        self.outage.send_replace(None);
                        return Ok(elected);
                    }
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn claim(&mut self, candidate: &mut Candidate) -> Result<Option<Elected>, OpenError> {
        // The leader that has just failed would only delay the takeover.
        if let Err(error) = check_not_recovered(self.manager, &candidate.directory().state, candidate.predecessor()).await {
            tracing::error!(%error, "this manager must not lead");
            self.dispatcher.set_role(Role::Unavailable(error, None));
            return std::future::pending().await;
        }
        match candidate.claim().await {
            Err(OpenError::Store(error)) => {
                self.serve_reads(cluster::codec::store_error(error)).await;
                Ok(None)
            }
            other => other,
        }
    }

    fn set_upstream(&mut self, upstream: Option<Upstream>) {
        self.leader.send_replace(upstream.as_ref().map(|upstream| upstream.leader.address));
        if let Some(former) = std::mem::replace(&mut self.upstream, upstream) {
            former.replaced.cancel();
        }
    }

    async fn relay_registry(&mut self, state: &ClusterState) {
        let options = &self.manager.options;
        let bound = self.registry.as_ref().map(|(_, address)| *address);
        if let Some(own) = state.servers.get(&options.server).filter(|own| bound != Some(own.address)) {
            let (tasks, _) = self.registry.insert((Tasks(Scope::new()), own.address));
            http::registry::relay(self.leader.subscribe(), own.address, self.manager.authority.identity().clone(), &tasks.0)
                .await;
        }
    }

    async fn serve_reads(&mut self, error: Error) {
        if self.read_only.as_ref().is_none_or(|(api, _, tried)| api.is_none() && tried.elapsed() >= COPY_RETRY_INTERVAL) {
            tracing::warn!(%error, "no manager leads");
            let tasks = Tasks(Scope::new());
            let api = self.open_copy(&tasks.0).await.inspect_err(|error| tracing::warn!(?error, "cannot read the local copy"));
            let api = api.ok();
            let state = api.as_ref().map_or_else(|| self.dispatcher.cached().state, |api| api.cluster.state());
            self.watch_majority(state, &tasks.0).await;
            self.read_only = Some((api, tasks, base::env::timer()));
        }
        let error = majority::advise(error, self.majority_answers.load(Ordering::Relaxed));
        self.dispatcher.set_role(Role::Unavailable(error, self.read_only.as_ref().and_then(|(api, ..)| api.clone())));
        self.set_upstream(None);
    }

    /// Sets [`Self::majority_answers`], and keeps it current until `scope` ends.
    async fn watch_majority(&self, state: ClusterState, scope: &Scope) {
        let (identity, result) = (self.manager.authority.identity().clone(), Arc::clone(&self.majority_answers));
        result.store(majority::answers(&state, &identity).await, Ordering::Relaxed);
        scope.job(async move {
            loop {
                sleep(MAJORITY_CHECK_INTERVAL).await;
                result.store(majority::answers(&state, &identity).await, Ordering::Relaxed);
            }
        });
    }

    async fn open_copy(&self, scope: &Scope) -> Result<StaleApi, ControlError> {
        let LocalCopy { dump, written } = self.replication.local_copy().await?;
        let (authority, keys) = (self.replication.authority.clone(), self.manager.options.secrets.clone());
        let imported = Scope::blocking(move || {
            // The keys can be used even if a full disk keeps them from being saved.
            let _ = import_keys(&dump.entries, &authority, &keys);
            dump
        });
        let copy = Arc::new(store::dump::ReadOnly::new(imported.await.map_err(Error::failed)?));
        let cluster = Cluster::open_read_only(self.manager.config(), copy, scope).await?;
        let services = self.manager.services(cluster.clone(), scope);
        self.outage.send_replace(Some((cluster.clone(), services.alerts.clone())));
        scope.job(services.managers.clone().poll_reports());
        let (replaced, router) = (tokio_util::sync::CancellationToken::new(), http::api(&services));
        let guard = replaced.clone().drop_guard();
        scope.job(async move {
            let _guard = guard;
            std::future::pending().await
        });
        Ok(StaleApi { cluster, router, written, replaced })
    }
}
