//! Apps installed from the app store. Their records are retained, so that an app can be installed again with its data and
//! passwords.
//!
//! `catalogue` decides what an app consists of. An app's containers are created in the same commit as its record, so the app
//! exists completely or not at all, even after a crash. An update of a record must have the next generation, and a record cannot
//! be deleted while its containers exist.

mod get;
pub mod install;
mod managed;

use super::{
    JsonResult,
    write::{Decision, DryRun, change, wait_until_name_free},
};
use crate::{Control, admit, clock, host_ports, proxy, state_cache::CachedState};
use api::{
    ClusterState, Error, Name, Timestamp,
    cluster::{
        app::{AppPart, AppRecord},
        server::Liveness,
        store_key,
    },
    path,
    spec::ContainerSpec,
    view::ChangeSummary,
};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    http::Method,
    response::IntoResponse,
    routing::{self, post},
};
use base::sync::IgnorePoison as _;
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::{Arc, Mutex};
use wire::server::{ApiError, Body};

pub fn routes() -> Router<Control> {
    let one = format!("{}/{{name}}", path::APPS);
    Router::new()
        .route(path::APPS, routing::get(list))
        .route(&one, routing::get(show).put(put_record).delete(delete_app))
        .route(&format!("{}:app", path::IMAGES), post(get::images::get))
        .route(&format!("{one}/get"), post(get::get).delete(install::cancel))
}

async fn list(State(control): State<Control>) -> Json<Vec<AppRecord>> {
    Json(control.cache.current().state.apps.values().map(|record| record.without_secrets()).collect())
}

async fn show(State(control): State<Control>, Path(name): Path<Name>) -> JsonResult<AppRecord> {
    Ok(Json(find(&control.cache.current().state, &name)?.as_ref().clone()))
}

fn find<'a>(state: &'a ClusterState, name: &Name) -> api::Result<&'a Arc<AppRecord>> {
    state.apps.get(name).ok_or_else(|| {
        let error = Error::not_found(format!("no app {name} was got")).hint("get one: roost get <app>");
        error.suggest(name.as_str(), state.apps.keys().map(Name::as_str))
    })
}

/// The deprecated `PUT /v1/apps/{name}`: stores the record of an app whose containers the client creates itself.
async fn put_record(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<DryRun>,
    Body(record): Body<AppRecord>,
) -> impl IntoResponse {
    let changed = change(&control, query.dry_run, |cached| {
        if record.name != name {
            return Err(Error::usage(format!("the record is of app {}, not of {name}", record.name)));
        }
        if cached.state.apps.get(&name).is_some_and(|stored| stored.making.is_some()) {
            return Err(Error::conflict(format!("app {name} is being installed")).hint("repeat the request when that is done"));
        }
        // Clear the installation marker (`making`). Only the manager may set it, because a failed installation removes containers
        // and volumes.
        let record = admit(&cached.state, &AppRecord { making: None, ..record.clone() })?;
        Decision::with_summary(format!("remember app {name}")).put(cached, store_key::for_name(store_key::APPS, &name), &record)
    });
    ([super::deprecated::HEADER], changed.await.map(Json).map_err(ApiError))
}

/// Everything that is written to the store for an app.
#[derive(Clone, Copy)]
struct AppObjects<'a> {
    record: &'a AppRecord,
    requested: &'a [ContainerSpec],
    managed: &'a managed::Managed,
}

/// Stores an app's record and creates its containers and managed services, in one commit. Returns the admitted containers.
async fn commit(
    control: &Control,
    here: Option<&Name>,
    AppObjects { record, requested, managed }: AppObjects<'_>,
) -> api::Result<Vec<ContainerSpec>> {
    for spec in requested {
        host_ports::refresh(control, &spec.template.publish, spec.server.as_ref()).await;
        wait_until_name_free(control, &spec.name).await;
    }
    let made = Mutex::new(Vec::new());
    let changed = change(control, false, |cached| {
        let record = admit(&cached.state, record)?;
        let containers = admit_containers(&cached.state, requested, here, clock::now())?;
        let decision = Decision::with_summary(format!("make app {}", record.name));
        let decision = decision.put(cached, store_key::for_name(store_key::APPS, &record.name), &record)?;
        let parts = containers.iter().map(|spec| managed.part(control, cached, spec));
        let mut all = parts.chain(managed.site.iter().map(|site| site.publish(control, cached, here)));
        let decision = all.try_fold(decision, |decision, next| next.map(|next| decision.and(next)));
        *made.lock().ignore_poison() = containers;
        decision
    });
    changed.await?;
    Ok(made.into_inner().ignore_poison())
}

/// Admits an app's containers in order, each as if the earlier ones already existed.
fn admit_containers(
    state: &ClusterState,
    requested: &[ContainerSpec],
    here: Option<&Name>,
    now: Timestamp,
) -> api::Result<Vec<ContainerSpec>> {
    let mut seen = state.clone();
    let mut out = Vec::new();
    for spec in requested {
        let create = |spec: &ContainerSpec| admit::container::create_near(&seen, spec, here, now);
        let spec = match create(spec) {
            Err(error) if error.kind == api::Kind::NotPlaced && !spec.avoid.is_empty() => {
                create(&ContainerSpec { avoid: Vec::new(), ..spec.clone() })?
            }
            other => other?,
        };
        seen.containers.insert(spec.name.clone(), spec.clone().into());
        out.push(spec);
    }
    // Pin each container to its predicted server. The planner places them one after the other, and an earlier one must not take
    // the only server that fits a later one.
    let names: Vec<Name> = out.iter().map(|spec| spec.name.clone()).collect();
    let mut places = admit::predict_servers(&seen, &names, now);
    for spec in &mut out {
        spec.server = places.remove(&spec.name).or(spec.server.take());
    }
    Ok(out)
}

/// Validates an app's record: it must have the next generation, and its volumes must not belong to another app.
fn admit(state: &ClusterState, record: &AppRecord) -> api::Result<AppRecord> {
    let name = &record.name;
    let before = state.apps.get(name).map_or(0, |before| before.generation);
    if record.generation != before + 1 {
        return Err(Error::conflict(format!("app {name} is being installed by another request"))
            .hint("repeat the command when that is done"));
    }
    let volumes = volumes_of(record);
    if let Some(bad) = volumes.clone().find(|volume| !api::spec::validate::is_volume_name(volume)) {
        return Err(Error::usage(format!("{bad:?} is not a volume's name: use letters, digits and ._-")));
    }
    let others = state.apps.values().filter(|other| other.name != *name);
    let mut taken = others.flat_map(|other| volumes_of(other).map(move |volume| (other, volume)));
    if let Some((other, volume)) = taken.find(|(_, volume)| volumes.clone().any(|own| own == *volume)) {
        return Err(Error::conflict(format!("volume {volume} belongs to app {}: choose another name", other.name)));
    }
    Ok(AppRecord { got: Timestamp(base::env::now_millis()), ..record.clone() })
}

fn volumes_of(record: &AppRecord) -> impl Iterator<Item = &String> + Clone {
    record.parts.iter().flat_map(|part| part.volumes.keys())
}

/// Options for deleting an app's record.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[schemars(rename = "Forgetting")]
pub struct DeleteAppQuery {
    /// Keep the app's volumes.
    #[serde(default)]
    keep_volumes: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

async fn delete_app(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<DeleteAppQuery>,
) -> JsonResult<ChangeSummary> {
    let cached = control.cache.current();
    let record = find_unused_record(&cached, &name)?;
    if !query.dry_run && !query.keep_volumes {
        remove_volumes(&control, &cached.state, &record).await?;
    }
    let changed = change(&control, query.dry_run, |cached| {
        let now = find_unused_record(cached, &name)?;
        if now.generation != record.generation {
            return Err(Error::conflict(format!("app {name} is being installed by another request")));
        }
        Ok(Decision::with_summary(format!("forget app {name}"))
            .delete(cached, store_key::for_name(store_key::APPS, &name))
            .and(managed::unpublish(&control, cached, &now)?))
    });
    Ok(Json(changed.await?))
}

/// Returns the record of an app, or an error if any of its containers still exists.
fn find_unused_record(cached: &CachedState, name: &Name) -> api::Result<Arc<AppRecord>> {
    let state = &cached.state;
    let record = find(state, name)?;
    let there =
        |part: &&AppPart| state.containers.contains_key(&part.container) || state.container_plans.contains_key(&part.container);
    match record.parts.iter().find(there) {
        Some(part) if state.owners.contains_key(&part.container) => {
            Err(Error::conflict(format!("app {name} has a db {}", part.container))
                .hint(format!("remove it first: roost db delete {}", part.container)))
        }
        Some(part) => Err(Error::conflict(format!("app {name} has a container {}", part.container))
            .hint(format!("remove it first: roost rm -f {}", part.container))),
        None => Ok(Arc::clone(record)),
    }
}

/// Deletes an app's volumes from their servers. Skips servers that have left the cluster.
async fn remove_volumes(control: &Control, state: &ClusterState, record: &AppRecord) -> api::Result<()> {
    let alive = |server: &Name| state.liveness(server) == Liveness::Alive;
    // The server of a newly created container may not be recorded yet, so all live servers are tried. A managed database also
    // leaves data on the servers of its replicas and former primaries.
    let homes = |part: &AppPart| {
        let is_anywhere =
            part.server.is_none() || part.volumes.contains_key(&api::primitives::name::database_volume(&part.container));
        let is_home = |server: &&Name| part.server.as_ref() == Some(*server) || is_anywhere && alive(server);
        state.servers.keys().filter(is_home).cloned().collect::<Vec<_>>()
    };
    let placed = record.parts.iter().flat_map(|part| homes(part).into_iter().map(move |server| (part, server)));
    for (part, server) in placed {
        let server = &server;
        let agent = proxy::agent(control, state, server)?;
        for volume in part.volumes.keys() {
            if control.cache.current().state.volumes.contains_key(volume) {
                Box::pin(super::volumes::delete_volume(control, volume, None, false)).await?;
                continue;
            }
            let path = format!("{}/{}", path::VOLUMES, path::segment(volume));
            let gone = agent.send::<(), ()>(Method::DELETE, &path, &()).await;
            gone.map_err(|error| Error { message: format!("volume {volume} on {server}: {}", error.message), ..error })?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> Name {
        Name::parse("test", text).unwrap()
    }

    fn record(text: &str, generation: u64) -> AppRecord {
        let part = AppPart {
            container: name(text),
            app: "redis".into(),
            packages: false,
            server: None,
            volumes: [(format!("{text}.data"), "/data".to_owned())].into(),
            settings: [].into(),
            secrets: [].into(),
        };
        AppRecord {
            name: name(text),
            app: "redis".into(),
            generation,
            url: None,
            parts: vec![part],
            got: Timestamp(0),
            making: None,
            making_until: None,
        }
    }

    #[test]
    fn a_record_replaces_only_its_predecessor() {
        let mut state = ClusterState::default();
        let cache = name("cache");
        assert!(admit(&state, &record("cache", 1)).is_ok());
        assert_eq!(admit(&state, &record("cache", 2)).unwrap_err().kind, api::Kind::Conflict);
        state.apps.insert(cache.clone(), Arc::new(record("cache", 1)));
        assert_eq!(admit(&state, &record("cache", 1)).unwrap_err().kind, api::Kind::Conflict);
        assert!(admit(&state, &record("cache", 2)).is_ok());
        let mut thief = record("other", 1);
        thief.parts[0].volumes = [("cache.data".to_owned(), "/x".to_owned())].into();
        let refused = admit(&state, &thief).unwrap_err();
        assert_eq!(refused.message, "volume cache.data belongs to app cache: choose another name");
        thief.parts[0].volumes = [("../x".to_owned(), "/x".to_owned())].into();
        assert_eq!(admit(&state, &thief).unwrap_err().kind, api::Kind::Usage);
    }

    #[test]
    fn an_app_with_containers_cannot_be_deleted() {
        let mut cached = CachedState::default();
        let cache = name("cache");
        assert_eq!(find_unused_record(&cached, &cache).unwrap_err().kind, api::Kind::NotFound);
        cached.state.apps.insert(cache.clone(), Arc::new(record("cache", 1)));
        assert!(find_unused_record(&cached, &cache).is_ok());
        cached.state.container_plans.insert(cache.clone(), Arc::default());
        let refused = find_unused_record(&cached, &cache).unwrap_err();
        assert_eq!((refused.kind, refused.message.as_str()), (api::Kind::Conflict, "app cache has a container cache"));
    }
}
