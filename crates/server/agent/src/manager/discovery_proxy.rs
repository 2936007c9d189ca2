//! The sockets through which service discovery endpoints on this server reach the manager. Each forwards only the discovery
//! requests of one project.

use crate::{
    engine::{
        context::AgentContext,
        section::{Progress, Section, Status},
        state::State as AgentState,
    },
    manager::leader::ManagerLocation,
};
use axum::{
    Router,
    body::Body,
    extract::{DefaultBodyLimit, RawQuery, State},
    response::Response,
    routing::get,
};
use base::supervise::Scope;
use bytes::Bytes;
use futures_util::{FutureExt as _, future::BoxFuture};
use http::{Method, Request, StatusCode};
use model::{
    Error,
    assignment::Assignment,
    path::{DISCOVERY, DISCOVERY_DIR, DISCOVERY_SOCKET, PROJECT_DISCOVERY, discovery_dir},
    problem::ProblemCode,
    project::ProjectId,
    reader::Reader,
    report::Report,
    spec::limits::REQUEST_BODY,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::{sync::Mutex, time::Instant};
use wire::server::{ApiError, PodSocket, for_reader};

/// Serves the default project's socket until the scope stops.
pub async fn serve(manager: Arc<ManagerLocation>, path: PathBuf, scope: Scope) -> Result<(), String> {
    if let Some(folder) = path.parent() {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(folder);
        made.map_err(|error| format!("cannot create {}: {error}", folder.display()))?;
    }
    wire::server::serve_unix(router(manager, DISCOVERY.to_owned()), &path, scope).await.map_err(|error| error.message)
}

/// The section that serves a socket for each other project with an endpoint on this server.
pub struct ProjectSockets {
    manager: Arc<ManagerLocation>,
    /// The scope of each socket and its connections.
    open: Mutex<BTreeMap<ProjectId, Scope>>,
}

impl ProjectSockets {
    pub fn boxed(manager: &Arc<ManagerLocation>) -> Box<dyn Section> {
        Box::new(Self { manager: Arc::clone(manager), open: Mutex::default() })
    }

    /// Opens and closes sockets to match an assignment. One that cannot be opened is tried again with the next assignment.
    async fn update(&self, ctx: &AgentContext, assignment: &Assignment) {
        let mut missing = projects_with_endpoints(assignment);
        let mut open = self.open.lock().await;
        open.retain(|project, scope| {
            let is_wanted = missing.remove(project);
            if !is_wanted {
                scope.stop();
                fs::remove_dir_all(discovery_dir(*project)).ok();
            }
            is_wanted
        });
        let mut problem = None;
        for project in missing {
            match self.listen(project) {
                Ok(scope) => drop(open.insert(project, scope)),
                Err(why) => problem = Some(why),
            }
        }
        ctx.set_failure("discovery", ProblemCode::DiscoveryUnavailable, problem);
    }

    fn listen(&self, project: ProjectId) -> Result<Scope, String> {
        let folder = discovery_dir(project);
        let socket = PodSocket::bind(Path::new(&folder), DISCOVERY_SOCKET)
            .map_err(|error| format!("cannot listen in {folder}: {error}"))?;
        let router = router(Arc::clone(&self.manager), PROJECT_DISCOVERY.replace("{project}", &project.number().to_string()));
        let scope = Scope::new();
        scope.job(socket.serve(router, scope.clone()).map(drop));
        Ok(scope)
    }
}

impl Drop for ProjectSockets {
    /// Keeps the directories, because running endpoints have mounted them.
    fn drop(&mut self) {
        self.open.get_mut().values().for_each(Scope::stop);
    }
}

impl Section for ProjectSockets {
    fn name(&self) -> &'static str {
        "discovery"
    }

    fn recover<'a>(&'a self, ctx: &'a AgentContext) -> BoxFuture<'a, Result<(), String>> {
        let stored = ctx.lock().assignment.clone();
        Box::pin(async move {
            if let Some(assignment) = stored {
                self.update(ctx, &assignment).await;
            }
            Ok(())
        })
    }

    /// An endpoint mounts its socket's directory, so that must exist before the assignment is applied.
    fn stored<'a>(&'a self, ctx: &'a AgentContext, assignment: &'a Assignment) -> BoxFuture<'a, ()> {
        self.update(ctx, assignment).boxed()
    }

    fn report(&self, _state: &AgentState, _now: Instant, _report: &mut Report) -> Status {
        Progress::Applied.into()
    }
}

fn projects_with_endpoints(assignment: &Assignment) -> BTreeSet<ProjectId> {
    let pods = assignment
        .pods_with(|template| template.containers.iter().flat_map(|one| &one.mounts).any(|mount| mount.target == DISCOVERY_DIR));
    let projects = pods.filter_map(|(_, pod, template)| {
        let project = ProjectId::from_prefix(pod.display.as_bytes())?;
        let mounts = &template.containers.first()?.mounts;
        mounts.iter().any(|mount| mount.target == DISCOVERY_DIR && mount.source == discovery_dir(project)).then_some(project)
    });
    projects.collect()
}

/// The route of the manager to which a socket's requests go.
struct Upstream {
    manager: Arc<ManagerLocation>,
    path: String,
}

fn router(manager: Arc<ManagerLocation>, path: String) -> Router {
    let routes = Router::new().route(DISCOVERY, get(follow).post(submit)).layer(DefaultBodyLimit::max(REQUEST_BODY));
    for_reader(Reader::RESTRICTED, routes.with_state(Arc::new(Upstream { manager, path })))
}

/// Relays the stream of changes. The endpoint's headers are dropped, because the manager would trust them as this server's.
async fn follow(State(upstream): State<Arc<Upstream>>, RawQuery(query): RawQuery) -> Result<Response, ApiError> {
    let request = Request::get(format!("{}?{}", upstream.path, query.unwrap_or_default())).body(Body::empty());
    let request = request.map_err(|_| Error::usage("the query is not valid"))?;
    upstream.manager.link().client.forward(request).await.map_err(ApiError::from)
}

/// Relays discovery commands to the manager. They are often small and frequent, so they share connections: a new handshake takes
/// longer than the request.
async fn submit(State(upstream): State<Arc<Upstream>>, commands: Bytes) -> Result<(StatusCode, Bytes), ApiError> {
    upstream.manager.link().client.relay(Method::POST, &upstream.path, commands).await.map_err(ApiError::from)
}
