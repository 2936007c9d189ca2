//! A local API socket through which root reaches this server's own containers. It serves the same paths as the manager for lists,
//! logs and `exec`, so the command line can use it while the manager is unreachable. It changes nothing that the manager stores.
//!
//! It is separate from the manager's socket, so that no API client mistakes one server's list for the cluster's.

mod view;

use super::{ApiQuery, Caller, Instance, exec_session, logs_and_stats, previous_logs};
use crate::{
    engine::{Engine, context::AgentContext, shutdown},
    manager::{leader::ManagerLocation, outage::Contact},
};
use axum::{
    Router,
    extract::{Path, Request, State},
    middleware::{self, Next},
    response::Response,
    routing::{get, post},
};
use model::{
    collections::Order as _,
    error::{Error, Result},
    path::{CONTAINERS, SERVERS, STATS},
    plan::Wanted,
    primitives::{
        name::{InstanceId, Name, Target},
        quantity::Timestamp,
    },
    project,
    reader::Reader,
    report::Phase,
    stream::LogQuery,
    view::{ContainerDetail, ContainerView, StatsView},
};
use std::{sync::Arc, time::Duration};
use wire::{
    client::outage::{self, Outage},
    server::{ApiError, Json, for_reader},
};

/// How long the manager must be unreachable before commands stop waiting for it. A manager that merely restarts is back sooner.
const OUTAGE_AFTER: Duration = Duration::from_secs(3);

/// The route that stops all pods because the machine is shutting down. It answers at once with the number of pods that have yet to
/// stop, and is called until that is 0.
pub const SHUTDOWN_PATH: &str = "/v1/shutdown";

/// The state that the local socket's handlers share.
#[derive(Clone)]
struct LocalState {
    ctx: Arc<AgentContext>,
    contact: Arc<Contact>,
    manager: Arc<ManagerLocation>,
}

type ApiResult<T> = Result<T, ApiError>;

/// Builds the local socket's router. Any other request fails with the error that the manager is down.
pub fn router(engine: &Engine, contact: Arc<Contact>, manager: Arc<ManagerLocation>) -> Router {
    let local = LocalState { ctx: Arc::clone(&engine.0), contact, manager };
    let one = format!("{CONTAINERS}/{{target}}");
    let refuse = |State(local): State<LocalState>| async move { ApiError(local.manager_down()) };
    let router = Router::new()
        .route(outage::PATH, get(outage_status))
        .route(SHUTDOWN_PATH, post(shut_down))
        .route(CONTAINERS, get(list))
        .route(&one, get(show))
        .route(&format!("{one}/detail"), get(show))
        .route(&format!("{one}/logs"), get(logs))
        .route(&format!("{one}/exec"), post(exec))
        .route(&format!("{SERVERS}/{{name}}"), get(server))
        .route(STATS, get(stats))
        .fallback(refuse)
        .method_not_allowed_fallback(refuse)
        .layer(middleware::from_fn_with_state(local.clone(), refuse_projects))
        .with_state(local);
    // Only root can open the socket.
    for_reader(Reader::TRUSTED, router)
}

/// Refuses a request for a project, whose name only the manager can resolve. It would reach the default project's containers.
async fn refuse_projects(State(local): State<LocalState>, request: Request, next: Next) -> ApiResult<Response> {
    let has_project = request.headers().get(project::HEADER).is_some_and(|name| name != project::DEFAULT && name != project::ALL);
    if has_project && request.uri().path() != outage::PATH {
        return Err(local
            .manager_down()
            .detail("without a project, this server lists its containers by their stored names")
            .into());
    }
    Ok(next.run(request).await)
}

impl LocalState {
    fn manager_down(&self) -> Error {
        let (own, assignment) = (&self.ctx.server, self.ctx.lock().assignment.clone());
        let address = self.manager.link().address;
        let error = if self.manager.has_several() {
            outage::managers_down()
        } else if address.ip().is_loopback() {
            let hint = format!("read {}/log/manager.log, then restart it: systemctl restart roost", model::path::STATE_DIR);
            outage::manager_down(Some(own), "this server").hint(hint)
        } else {
            let peer = assignment
                .iter()
                .flat_map(|assignment| assignment.network.peers.iter())
                .find(|peer| peer.underlay == address.ip());
            outage::manager_down(peer.map(|peer| &peer.name), &address.to_string())
        };
        error.detail(format!("containers keep running; ls, ps, logs and exec work for those of this server, {own}"))
    }

    /// Returns the error for an object that is not on this server. The object may exist on another server.
    fn not_here(&self, what: &str) -> Error {
        let error = self.manager_down();
        Error { message: format!("{what} is not on this server, and {}", error.message), ..error }
    }

    fn containers(&self) -> Vec<ContainerDetail> {
        view::containers(&self.ctx.lock())
    }

    /// Resolves a name to an instance on this server. The name is that of a container, of a job's numbered replica such as
    /// `web/3`, or of a job with only one instance here.
    fn resolve(&self, text: &str) -> Result<(InstanceId, ContainerDetail)> {
        let target: Target = text.parse()?;
        let name = Target { server: None, ..target.clone() }.to_string();
        let mut all = self.containers();
        all.retain(|_| target.server.as_ref().is_none_or(|server| *server == self.ctx.server));
        let is_named = all.iter().any(|one| one.view.name == name);
        all.retain(
            |one| if is_named { one.view.name == name } else { one.view.job.as_ref().is_some_and(|job| job.as_str() == name) },
        );
        // During an upgrade, one replica of a job has two instances. Prefer the ready one, and otherwise the newest.
        let is_running =
            |view: &ContainerView| view.wanted == Some(Wanted::Run) && view.state == model::view::InstanceState::Running;
        let is_ready = |view: &ContainerView| is_running(view) && view.health == Some(model::report::Health::Healthy);
        all.order_by_key(|one| (one.view.slot, !is_ready(&one.view), std::cmp::Reverse(one.view.id)));
        all.dedup_by_key(|one| one.view.slot);
        if all.len() > 1 {
            let names: Vec<_> = all.iter().take(10).map(|one| one.view.name.as_str()).collect();
            let error = Error::usage(format!("{target} has {} instances on this server: name one of them", all.len()));
            return Err(error.hint(format!("one of {}", names.join(", "))));
        }
        all.pop().and_then(|one| Some((one.view.id?, one))).ok_or_else(|| self.not_here(&target.to_string()))
    }
}

async fn outage_status(State(local): State<LocalState>) -> Json<Option<Outage>> {
    // A manager without a quorum still shows the whole cluster, and explains why it cannot change it.
    let is_down = local.contact.silence() >= OUTAGE_AFTER && !local.manager.has_fallback();
    Json(is_down.then(|| Outage { server: local.ctx.server.clone(), error: local.manager_down() }))
}

async fn shut_down(State(local): State<LocalState>) -> Json<usize> {
    Json(shutdown::begin(&local.ctx))
}

async fn list(State(local): State<LocalState>) -> Json<Vec<ContainerView>> {
    Json(local.containers().into_iter().map(|one| one.view).collect())
}

async fn show(State(local): State<LocalState>, Path(target): Path<String>) -> ApiResult<Json<ContainerDetail>> {
    Ok(Json(local.resolve(&target)?.1))
}

/// Succeeds if `name` is this server's name. The command line asks this for a server prefix, as in `roost ls s2:`.
async fn server(State(local): State<LocalState>, Path(name): Path<Name>) -> ApiResult<Json<()>> {
    if name == local.ctx.server { Ok(Json(())) } else { Err(local.manager_down().into()) }
}

async fn stats(State(local): State<LocalState>, past: ApiQuery<logs_and_stats::StatsQuery>) -> ApiResult<Json<Vec<StatsView>>> {
    let Json(mut used) = logs_and_stats::stats(State(Arc::clone(&local.ctx)), past).await?;
    let at = Timestamp(base::env::now_millis());
    let row = |one: ContainerDetail| {
        let used = used.remove(&one.view.id?)?;
        let memory_limit = Some(one.template.memory()).filter(|limit| limit.0 > 0);
        Some(StatsView {
            name: one.view.name,
            server: one.view.server?,
            stats: used.now,
            memory_limit,
            at,
            samples: used.samples,
        })
    };
    Ok(Json(local.containers().into_iter().filter_map(row).collect()))
}

async fn logs(
    State(local): State<LocalState>,
    Path(text): Path<String>,
    caller: Caller,
    query: ApiQuery<LogQuery>,
) -> ApiResult<Response> {
    let (ctx, target) = (Arc::clone(&local.ctx), text.parse::<Target>()?);
    if query.0.previous && target.slot.is_some() {
        let (root, name) = (ctx.retained_logs_dir(), Target { server: None, ..target }.to_string());
        let found =
            base::supervise::Scope::blocking(move || crate::logs::previous::find(&root, &name)).await.map_err(Error::failed)?;
        let id = found.ok_or_else(|| local.not_here(&format!("the previous log of {text}")))?;
        return previous_logs::logs(State(ctx), Path(id), caller, query).await;
    }
    let (id, _) = local.resolve(&text)?;
    logs_and_stats::logs(State(ctx), Instance(id), caller, query).await
}

async fn exec(
    State(local): State<LocalState>,
    Path(target): Path<String>,
    caller: Caller,
    request: Request,
) -> ApiResult<Response> {
    let (id, found) = local.resolve(&target)?;
    if found.view.phase == Some(Phase::Frozen) {
        return Err(Error::conflict(format!("container {target} is frozen")).into());
    }
    Ok(exec_session::exec(State(local.ctx), Instance(id), caller, request).await)
}
