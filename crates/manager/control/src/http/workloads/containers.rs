//! The routes for standalone containers. The list also includes the instances of jobs.

use crate::http::{
    Acting, ApiState, JsonResult,
    list::{ListQuery, list_response},
    query::{DryRun, RemoveQuery},
    scoped::{InScope, NamedBody, NamedTarget},
    watch::{WatchQuery, watch},
};
use api::{
    Name, Span, path,
    project::ObjectNames as _,
    view::{ChangeSummary, ContainerDetail, ContainerRequest, LimitsRequest},
};
use axum::{
    Router,
    extract::{Query, State},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::{
    state::scoped::{ScopedCluster, ScopedState},
    workloads::containers::{Containers, Selection},
};
use wire::server::{ApiError, Body, Json};

pub fn routes() -> Router<ApiState> {
    let one = format!("{}/{{target}}", path::CONTAINERS);
    let verb = |verb: &str| format!("{one}/{verb}");
    Router::new()
        .route(path::CONTAINERS, get(list).post(create))
        .route(&one, get(show).delete(remove))
        .route(&verb("detail"), get(detail))
        .route(&verb("start"), post(start))
        .route(&verb("stop"), post(stop))
        .route(&verb("freeze"), post(|s, p, q| set_frozen(s, p, q, true)))
        .route(&verb("unfreeze"), post(|s, p, q| set_frozen(s, p, q, false)))
        .route(&verb("restart"), post(restart))
        .route(&verb("rename"), post(rename))
        .route(&verb("limits"), post(limits))
}

/// The query parameters that count or select the containers of particular workloads.
#[derive(Debug, Deserialize, JsonSchema)]
pub struct WorkloadQuery {
    /// Names of jobs, separated by commas. The response is the number of their instances in place of a list, and only `watch`
    /// applies. A deleted job has instances until they are removed.
    #[serde(default)]
    count_of: Option<String>,
    /// Names of standalone containers and jobs, separated by commas. Only these containers and these jobs' instances are listed.
    #[serde(default)]
    of: Option<String>,
    /// Names of containers and instances, such as `web/1`, separated by commas. Only these are listed.
    #[serde(default)]
    names: Option<String>,
    /// Leave out the instances of jobs.
    #[serde(default)]
    standalone: bool,
    /// List only the containers whose id in the Docker Engine API starts with this text.
    #[serde(default)]
    docker_id: Option<String>,
    /// Add the fields of a container's details to each row, and leave out the containers that are being removed.
    #[serde(default)]
    detail: bool,
}

async fn list(
    cluster: ScopedCluster,
    Query(query): Query<ListQuery>,
    Query(workloads): Query<WorkloadQuery>,
    InScope(scope): InScope,
) -> Result<Response, ApiError> {
    if let Some(jobs) = workloads.count_of {
        let jobs = jobs.split(',').map(|job| Name::parse("job", job)).collect::<Result<Vec<_>, _>>()?.qualified(scope)?;
        let count = move |view: &ScopedState| Some(view.instance_count(&jobs));
        return Ok(if query.watch { watch(&cluster, count) } else { Json(count(&cluster.view())).into_response() });
    }
    if !query.watch {
        cluster.wait_for_reports().await;
    }
    let selection =
        Selection { standalone: workloads.standalone, ..Selection::of(scope, workloads.of.as_deref(), query.server.clone()) };
    let names = workloads.names.map(|names| Vec::from_iter(names.split(',').map(str::to_owned))).qualified(scope)?;
    let names = names.map(std::collections::BTreeSet::<String>::from_iter);
    let all = move |view: &ScopedState| {
        let mut all = view.containers(&selection);
        all.retain(|one| names.as_ref().is_none_or(|names| names.contains(&*one.name())));
        if let Some(prefix) = &workloads.docker_id {
            all.retain(|one| {
                view.container_instance(one).is_some_and(|id| dockermap::identifier::instance_has_prefix(id, prefix))
            });
        }
        all
    };
    if workloads.detail {
        return Ok(list_response(&cluster, query, all, |view, one| view.container_detail(one)));
    }
    Ok(list_response(&cluster, query, all, |view, one| view.container(one)))
}

async fn show(
    cluster: ScopedCluster,
    State(containers): State<Containers>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<WatchQuery>,
) -> Result<Response, ApiError> {
    if query.watch {
        return Ok(watch(&cluster, move |view| view.find_container(&target)));
    }
    Ok(Json(containers.show(&target).await?).into_response())
}

async fn detail(State(containers): State<Containers>, NamedTarget(target): NamedTarget) -> JsonResult<ContainerDetail> {
    Ok(Json(containers.detail(&target).await?))
}

async fn create(
    Acting { subject: containers, actor }: Acting<Containers>,
    Query(query): Query<DryRun>,
    NamedBody(mut request): NamedBody<ContainerRequest>,
) -> JsonResult<ChangeSummary> {
    query.merge_into(&mut request.dry_run);
    Ok(Json(containers.create(&actor, &request).await?))
}

/// The query parameters for stopping or restarting a container.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[schemars(rename = "Stopping")]
pub struct StopQuery {
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
    /// The grace period before the container is killed, in milliseconds. Default: the container's own setting.
    #[serde(default)]
    grace: Option<Span>,
}

/// The query parameters for starting a container.
#[derive(Deserialize, JsonSchema)]
pub struct StartQuery {
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
    /// Hold back the output of a stopped container's first run for up to ten seconds, until a client attaches.
    #[serde(default)]
    attended: bool,
    /// With `attended`, the width of that client's terminal.
    #[serde(default)]
    columns: Option<u16>,
    /// With `attended`, the height of that client's terminal.
    #[serde(default)]
    rows: Option<u16>,
}

async fn start(
    Acting { subject: containers, actor }: Acting<Containers>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<StartQuery>,
) -> JsonResult<ChangeSummary> {
    if query.attended {
        let client = api::spec::Foreground { size: query.columns.zip(query.rows) };
        return Ok(Json(containers.start_attended(&actor, &target, client, query.dry_run).await?));
    }
    Ok(Json(containers.start(&actor, &target, query.dry_run).await?))
}

async fn stop(
    Acting { subject: containers, actor }: Acting<Containers>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<StopQuery>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(containers.stop(&actor, &target, query.grace, query.dry_run).await?))
}

async fn restart(
    Acting { subject: containers, actor }: Acting<Containers>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<StopQuery>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(containers.restart(&actor, &target, query.grace, query.dry_run).await?))
}

async fn set_frozen(
    Acting { subject: containers, actor }: Acting<Containers>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<DryRun>,
    frozen: bool,
) -> JsonResult<ChangeSummary> {
    Ok(Json(containers.set_frozen(&actor, &target, frozen, query.dry_run).await?))
}

async fn limits(
    Acting { subject: containers, actor }: Acting<Containers>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<DryRun>,
    Body(request): Body<LimitsRequest>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(containers.set_limits(&actor, &target, &request, query.dry_run).await?))
}

/// A request to rename a container.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Renaming")]
pub struct RenameContainerRequest {
    /// The new name.
    to: api::project::LocalName,
}

async fn rename(
    Acting { subject: containers, actor }: Acting<Containers>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<DryRun>,
    Body(request): Body<RenameContainerRequest>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(containers.rename(&actor, &target, &request.to.in_scope(actor.scope)?, query.dry_run).await?))
}

async fn remove(
    Acting { subject: containers, actor }: Acting<Containers>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<RemoveQuery>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(containers.remove(&actor, &target, query.force, query.dry_run).await?))
}
