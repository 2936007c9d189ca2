//! The generic routes that list, show, put and delete every kind of resource in [`api::resource`].

use super::{
    JsonResult,
    images::own_binary,
    list::{ListQuery, list_response},
    openapi::operation::{Operation, PathParameter, delete, get, put},
    shared_storage,
    watch::{WatchQuery, watch},
    write::{Decision, change, state_with_liveness, wait_until_name_free},
};
use crate::{
    Control,
    admit::{self, references::no_resource},
    keyring, managed_services,
    resource_records::{
        admit_record, next_version,
        promotion::{self, Promotion},
        with_digests,
    },
    state_cache::CachedState,
};
use api::{
    ClusterState, Error, Name,
    cluster::{event::ObjectKind, store_key},
    path,
    resource::{Kind, ROOST_IMAGE, Record, RecordView, Spec},
    spec::validate,
    view::ChangeSummary,
};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    response::{IntoResponse, Response},
    routing,
};
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use wire::server::{ApiError, Body};

macro_rules! describe {
    ($($word:ident: $noun:ident, $many:literal, $about:literal;)*) => {
        /// The OpenAPI operations for every kind of resource.
        pub const OPERATIONS: &[Operation] = &[$(
            get(concat!("/v1/", $many), concat!("list_", $many), concat!("List ", $many)).list_response::<RecordView>(),
            get(concat!("/v1/", $many, "/{name}"), concat!("show_", stringify!($word)), concat!("Show a ", stringify!($word))).watch_response::<RecordView>(),
            put(concat!("/v1/", $many, "/{name}"), concat!("put_", stringify!($word)), concat!("Create or update a ", stringify!($word), ": ", $about))
                .query::<PutResourceQuery>().request_body::<api::resource::$noun>().json_response::<ChangeSummary>(),
            delete(concat!("/v1/", $many, "/{name}"), concat!("delete_", stringify!($word)), concat!("Delete a ", stringify!($word)))
                .query::<DeleteResourceQuery>().json_response::<ChangeSummary>(),
        )*];

        /// The path parameters of the resource routes.
        pub const PATH_PARAMETERS: &[PathParameter] = &[$(PathParameter::new::<Name>(concat!("/v1/", $many, "/{name}"), concat!("The ", stringify!($word), ".")),)*];
    };
}
api::resources!(describe);

/// The query parameters for creating or updating a resource.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[schemars(rename = "Putting")]
pub struct PutResourceQuery {
    /// Write only if the stored resource has this generation; 0 means that it must not exist yet. Default: no condition.
    #[serde(default)]
    generation: Option<u64>,
    /// For a database: promote the replica even if it lacks transactions of the stopped primary. Those transactions are lost.
    #[serde(default)]
    force: bool,
    /// For a load balancer or web server: accept new backends whose job, container or service does not exist yet.
    #[serde(default)]
    allow_missing: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

/// The query parameters for deleting a resource.
#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[schemars(rename = "Deleting")]
pub struct DeleteResourceQuery {
    /// For a share or pool: also delete the records of its volumes.
    #[serde(default)]
    force: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

/// Identifies a resource by kind and name.
struct ResourceId {
    kind: Kind,
    name: Name,
}

/// Returns the routes for every kind of resource.
pub fn routes() -> Router<Control> {
    Kind::ALL.iter().fold(Router::new(), |router, kind| {
        let (kind, all) = (*kind, path::resources(*kind));
        let which = move |Path(name)| ResourceId { kind, name };
        let one = routing::get(move |control, name, query| show(control, which(name), query))
            .put(move |control, name, query, body| replace(control, which(name), query, body))
            .delete(move |control, name, query| remove(control, which(name), query));
        router.route(&all, routing::get(move |control, query| list(kind, control, query))).route(&format!("{all}/{{name}}"), one)
    })
}

fn view(state: &ClusterState, record: &Record) -> RecordView {
    let (kind, name) = (record.spec.kind(), &record.name);
    let used_by = plan::resource_users(state, kind, name);
    let given = used_by.iter().filter(|_| matches!(kind, Kind::Config | Kind::Secret));
    RecordView {
        record: record.redacted(),
        undelivered: given.flat_map(|user| crate::view::undelivered(state, user)).collect(),
        used_by,
        runs: crate::view::record_containers(state, record),
        health: plan::storage::shared::health(state, record),
    }
}

async fn list(kind: Kind, State(control): State<Control>, Query(query): Query<ListQuery>) -> Response {
    let all = move |cached: &CachedState| {
        let inborn = plan::builtin(&cached.state, kind).map(Arc::new);
        let made = cached.state.records.of_kind(kind).cloned();
        inborn.into_iter().chain(made).map(|record| (record.name.to_string(), record)).collect()
    };
    list_response(&control, query, all, |cached, record| Some(view(&cached.state, record)))
}

async fn show(
    State(control): State<Control>,
    ResourceId { kind, name }: ResourceId,
    Query(query): Query<WatchQuery>,
) -> Result<Response, ApiError> {
    let state = control.cache.current().state;
    let found = find(&state, kind, &name)?;
    let now = view(&state, &found);
    if !query.watch {
        return Ok(Json(now).into_response());
    }
    Ok(watch(&control, move |cached| cached.state.records.get(kind, &name).map(|record| view(&cached.state, record))))
}

/// Finds a stored or built-in resource by kind and name.
pub fn find(state: &ClusterState, kind: Kind, name: &Name) -> api::Result<Arc<Record>> {
    let inborn = || plan::builtin(state, kind).filter(|record| record.name == *name).map(Arc::new);
    state.records.get(kind, name).cloned().or_else(inborn).ok_or_else(|| no_resource(state, kind, name))
}

/// Parses, normalises and validates the spec in a request's body.
fn parse(ResourceId { kind, name }: &ResourceId, body: serde_json::Value, stored: Option<&Record>) -> api::Result<Spec> {
    let spec = serde_json::from_value::<Spec>(serde_json::json!({"kind": kind, "spec": body}));
    let spec = spec.map_err(|error| Error::usage(format!("this is no {}: {error}", kind.as_str())))?;
    let spec = admit::https::normalise(spec, name, stored)?;
    validate::check(spec.validate())?;
    Ok(spec)
}

async fn replace(
    State(control): State<Control>,
    which: ResourceId,
    Query(query): Query<PutResourceQuery>,
    Body(spec): Body<serde_json::Value>,
) -> JsonResult<ChangeSummary> {
    let ResourceId { kind, ref name } = which;
    let word = kind.as_str();
    let stored = control.cache.current().state.records.get(kind, name).cloned();
    let spec = parse(&which, spec, stored.as_deref())?;
    if Kind::SHARED.contains(&kind) {
        let next = |now: &ClusterState| {
            next_version(now.records.get(kind, name).map(AsRef::as_ref), name, spec.clone(), query.generation)
        };
        let changed = shared_storage::put(&control, query.dry_run, next).await?;
        record_event(&control, &which, &changed, "made or changed");
        return Ok(Json(changed));
    }
    let spec = keyring::encrypt_secrets(&control, spec)?;
    let of_ours = spec.clone().images().iter().any(|image| image.name == ROOST_IMAGE);
    if of_ours && !query.dry_run {
        own_binary::ensure_image(&control).await?;
    }
    let admitted = |state: &ClusterState| {
        let state = &own_binary::state_for_dry_run(state, of_ours && query.dry_run);
        let before = state.records.get(kind, name).map(AsRef::as_ref);
        admit_record(&control, state, next_version(before, name, with_digests(state, spec.clone(), before)?, query.generation)?)
    };
    let promotion = Box::pin(run_remote_checks(&control, &which, query, &admitted)).await?;
    let restart = Box::pin(crate::database::check(&control, kind, &admitted)).await?;
    let changed = change(&control, query.dry_run, |cached| {
        let state = &cached.state;
        if let Spec::Network(network) = &spec
            && name.as_str() == api::resource::network::DEFAULT
            && query.generation != Some(0)
        {
            let cluster = plan::set_default_network(state, network)?;
            return Decision::with_summary(format!("change {word} {name}")).put(cached, store_key::CLUSTER.to_owned(), &cluster);
        }
        let fresh = restart.applied_to(admitted(state)?);
        if Kind::MANAGED.contains(&kind) && state.records.get(kind, name).is_some_and(|before| before.spec == fresh.spec) {
            return Ok(Decision::unchanged(format!("{word} {name} needs no change")));
        }
        promotion::require_checked(state, &fresh, promotion.as_ref())?;
        let verb = if fresh.generation == 1 { "make" } else { "change" };
        rename_containers(Decision::with_summary(format!("{verb} {word} {name}")), cached, &fresh)?.put(
            cached,
            store_key::for_resource(kind, name),
            &fresh,
        )
    });
    let mut changed = changed.await?;
    changed.summary.extend(promotion.and_then(|promotion| promotion.warning()));
    changed.summary.extend(admit::secret_values::warnings(&spec, stored.as_deref(), &control.secrets));
    record_event(&control, &which, &changed, "made or changed");
    Ok(Json(changed))
}

/// Changing the servers of a managed service may rename its containers. This adds the writes that move their plans to the new
/// names, so that the containers keep running.
fn rename_containers(mut decision: Decision, cached: &CachedState, record: &Record) -> api::Result<Decision> {
    for (from, to) in plan::renames(&cached.state, record)? {
        decision = decision.delete(cached, store_key::for_name(store_key::CONTAINER_PLANS, &from));
        if let Some(plan) = cached.state.container_plans.get(&from) {
            decision = decision.put(cached, store_key::for_name(store_key::CONTAINER_PLANS, &to), plan.as_ref())?;
        }
    }
    Ok(decision)
}

/// Runs the checks that must contact servers before a resource is stored. If the change promotes a database's replica, returns
/// that promotion once it has passed the checks or is forced.
async fn run_remote_checks(
    control: &Control,
    ResourceId { kind, name }: &ResourceId,
    query: PutResourceQuery,
    admitted: &(impl Fn(&ClusterState) -> api::Result<Record> + Sync),
) -> api::Result<Option<Promotion>> {
    if *kind == Kind::Backup {
        let state = state_with_liveness(control).await;
        Box::pin(crate::backup::check_and_init(control, &state, &admitted(&state)?, query.dry_run)).await?;
    }
    if !Kind::MANAGED.contains(kind) {
        return Ok(None);
    }
    wait_until_name_free(control, name).await;
    let state = state_with_liveness(control).await;
    let record = admitted(&state)?;
    // The backends are checked here and not in `upsert`, because an app's site and its container are stored in one commit.
    if !query.allow_missing {
        admit::backends::check(&state, &control.discovery.feed().current(), name, &record.spec)?;
    }
    managed_services::check_with_servers(control, &state, &record).await?;
    let promotion = Promotion::detect(&state, &record);
    if let Some(promotion) = promotion.as_ref().filter(|_| !query.force) {
        promotion.check(control, name).await?;
    }
    Ok(promotion)
}

async fn remove(
    State(control): State<Control>,
    which: ResourceId,
    Query(query): Query<DeleteResourceQuery>,
) -> JsonResult<ChangeSummary> {
    let ResourceId { kind, ref name } = which;
    let word = kind.as_str();
    let changed = change(&control, query.dry_run, |cached| {
        find(&cached.state, kind, name)?;
        if cached.state.records.get(kind, name).is_none() {
            return Err(Error::usage(format!("{word} {name} comes with the cluster, and stays as long as it")));
        }
        if let Some(user) = plan::resource_users(&cached.state, kind, name).first() {
            return Err(
                Error::conflict(format!("{word} {name} is used by {user}")).hint(format!("see: {}", kind.command("show", name)))
            );
        }
        Ok(Decision::with_summary(format!("delete {word} {name}"))
            .delete(cached, store_key::for_resource(kind, name))
            .and(shared_storage::delete_volume_records(cached, kind, name, query.force)?))
    });
    let changed = changed.await?;
    record_event(&control, &which, &changed, "deleted");
    Ok(Json(changed))
}

fn record_event(control: &Control, ResourceId { kind, name }: &ResourceId, changed: &ChangeSummary, what: &str) {
    if changed.revision > 0 {
        control.events.record(ObjectKind::Other(*kind), name.as_str(), what);
    }
}
