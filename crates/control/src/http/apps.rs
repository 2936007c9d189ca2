//! Apps of the store that were got: remembered, so that they can be had again with their data and passwords.
//!
//! What an app is made of is decided in `catalogue`. Its parts become containers in one commit with the record, so that an app is there as
//! a whole or not at all, whoever dies meanwhile. A record takes the place of the one before it only, and none is forgotten while its
//! containers are there.

mod get;
mod managed;
pub mod through;

use super::{
    Answer,
    write::{Decision, Trying, change, vacated},
};
use crate::{Control, admit, clock, ports, proxy, world::World};
use api::{
    Error, Name, Snapshot, Timestamp,
    app::{AppPart, AppRecord},
    key, path,
    server::Liveness,
    spec::ContainerSpec,
    view::Changed,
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
        .route(&one, routing::get(show).put(put_record).delete(forget))
        .route(&format!("{}:app", path::IMAGES), post(get::images::get))
        .route(&format!("{one}/get"), post(get::get).delete(through::give_up))
}

async fn list(State(control): State<Control>) -> Json<Vec<AppRecord>> {
    Json(control.world.now().snapshot.apps.values().map(|record| record.without_secrets()).collect())
}

async fn show(State(control): State<Control>, Path(name): Path<Name>) -> Answer<AppRecord> {
    Ok(Json(find(&control.world.now().snapshot, &name)?.as_ref().clone()))
}

fn find<'a>(snapshot: &'a Snapshot, name: &Name) -> api::Result<&'a Arc<AppRecord>> {
    snapshot.apps.get(name).ok_or_else(|| {
        let error = Error::not_found(format!("no app {name} was got")).hint("get one: roost get <app>");
        error.suggest(name.as_str(), snapshot.apps.keys().map(Name::as_str))
    })
}

/// The deprecated `PUT /v1/apps/{name}`: stores the record of an app whose containers the client creates itself.
async fn put_record(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(trying): Query<Trying>,
    Body(record): Body<AppRecord>,
) -> impl IntoResponse {
    let changed = change(&control, trying.dry_run, |world| {
        if record.name != name {
            return Err(Error::usage(format!("the record is of app {}, not of {name}", record.name)));
        }
        if world.snapshot.apps.get(&name).is_some_and(|stored| stored.making.is_some()) {
            return Err(Error::conflict(format!("app {name} is being installed")).hint("repeat the request when that is done"));
        }
        // Only the manager starts an installation, because a failed one removes containers and volumes.
        let record = admit(&world.snapshot, &AppRecord { making: None, ..record.clone() })?;
        Decision::saying(format!("remember app {name}")).put(world, key::of(key::APPS, &name), &record)
    });
    ([super::deprecated::HEADER], changed.await.map(Json).map_err(ApiError))
}

/// All that is written for an app.
#[derive(Clone, Copy)]
struct Whole<'a> {
    record: &'a AppRecord,
    asked: &'a [ContainerSpec],
    managed: &'a managed::Managed,
}

/// Remembers an app, and makes its containers and services, in one step. Gives the containers as they are made.
async fn commit(
    control: &Control,
    here: Option<&Name>,
    Whole { record, asked, managed }: Whole<'_>,
) -> api::Result<Vec<ContainerSpec>> {
    for spec in asked {
        ports::look(control, &spec.template.publish, spec.server.as_ref()).await;
        vacated(control, &spec.name).await;
    }
    let made = Mutex::new(Vec::new());
    let changed = change(control, false, |world| {
        let record = admit(&world.snapshot, record)?;
        let containers = containers(&world.snapshot, asked, here, clock::now())?;
        let decision = Decision::saying(format!("make app {}", record.name));
        let decision = decision.put(world, key::of(key::APPS, &record.name), &record)?;
        let parts = containers.iter().map(|spec| managed.part(control, world, spec));
        let mut all = parts.chain(managed.site.iter().map(|site| site.publish(control, world, here)));
        let decision = all.try_fold(decision, |decision, next| next.map(|next| decision.and(next)));
        *made.lock().ignore_poison() = containers;
        decision
    });
    changed.await?;
    Ok(made.into_inner().ignore_poison())
}

/// The containers as they are to be made, each admitted as if those before it were there.
fn containers(
    snapshot: &Snapshot,
    asked: &[ContainerSpec],
    here: Option<&Name>,
    now: Timestamp,
) -> api::Result<Vec<ContainerSpec>> {
    let mut seen = snapshot.clone();
    let mut out = Vec::new();
    for spec in asked {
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
    // They are placed one after the other, and the first must not take the only place of another.
    let names: Vec<Name> = out.iter().map(|spec| spec.name.clone()).collect();
    let mut places = admit::places(&seen, &names, now);
    for spec in &mut out {
        spec.server = places.remove(&spec.name).or(spec.server.take());
    }
    Ok(out)
}

/// The record, if it comes after the one there is and fits it.
fn admit(snapshot: &Snapshot, record: &AppRecord) -> api::Result<AppRecord> {
    let name = &record.name;
    let before = snapshot.apps.get(name).map_or(0, |before| before.generation);
    if record.generation != before + 1 {
        return Err(
            Error::conflict(format!("app {name} is being got by somebody else")).hint("repeat the command when they are done")
        );
    }
    let volumes = volumes_of(record);
    if let Some(bad) = volumes.clone().find(|volume| !api::validate::is_volume(volume)) {
        return Err(Error::usage(format!("{bad:?} is not a volume's name: use letters, digits and ._-")));
    }
    let others = snapshot.apps.values().filter(|other| other.name != *name);
    let mut taken = others.flat_map(|other| volumes_of(other).map(move |volume| (other, volume)));
    if let Some((other, volume)) = taken.find(|(_, volume)| volumes.clone().any(|own| own == *volume)) {
        return Err(Error::conflict(format!("volume {volume} belongs to app {}: choose another name", other.name)));
    }
    Ok(AppRecord { got: Timestamp(base::env::now_millis()), ..record.clone() })
}

fn volumes_of(record: &AppRecord) -> impl Iterator<Item = &String> + Clone {
    record.parts.iter().flat_map(|part| part.volumes.keys())
}

/// What of an app is forgotten.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
pub struct Forgetting {
    /// Leave its volumes where they are.
    #[serde(default)]
    keep_volumes: bool,
    /// Only say what would be done.
    #[serde(default)]
    dry_run: bool,
}

async fn forget(State(control): State<Control>, Path(name): Path<Name>, Query(query): Query<Forgetting>) -> Answer<Changed> {
    let world = control.world.now();
    let record = unused(&world, &name)?;
    if !query.dry_run && !query.keep_volumes {
        remove_volumes(&control, &world.snapshot, &record).await?;
    }
    let changed = change(&control, query.dry_run, |world| {
        let now = unused(world, &name)?;
        if now.generation != record.generation {
            return Err(Error::conflict(format!("app {name} is being got by somebody else")));
        }
        Ok(Decision::saying(format!("forget app {name}"))
            .delete(world, key::of(key::APPS, &name))
            .and(managed::unpublish(&control, world, &now)?))
    });
    Ok(Json(changed.await?))
}

/// The record of an app none of whose containers is there.
fn unused(world: &World, name: &Name) -> api::Result<Arc<AppRecord>> {
    let snapshot = &world.snapshot;
    let record = find(snapshot, name)?;
    let there = |part: &&AppPart| {
        snapshot.containers.contains_key(&part.container) || snapshot.container_plans.contains_key(&part.container)
    };
    match record.parts.iter().find(there) {
        Some(part) if snapshot.owners.contains_key(&part.container) => {
            Err(Error::conflict(format!("app {name} has a db {}", part.container))
                .hint(format!("remove it first: roost db delete {}", part.container)))
        }
        Some(part) => Err(Error::conflict(format!("app {name} has a container {}", part.container))
            .hint(format!("remove it first: roost rm -f {}", part.container))),
        None => Ok(Arc::clone(record)),
    }
}

/// Removes an app's volumes where they are. A server that is gone for good has taken its own with it.
async fn remove_volumes(control: &Control, snapshot: &Snapshot, record: &AppRecord) -> api::Result<()> {
    let alive = |server: &Name| snapshot.liveness(server) == Liveness::Alive;
    // Of one that has just been made nobody may have written down yet where it was.
    // A managed database also leaves data on the servers of its replicas and former primaries.
    let homes = |part: &AppPart| {
        let is_anywhere = part.server.is_none() || part.volumes.contains_key(&api::name::database_volume(&part.container));
        let is_home = |server: &&Name| part.server.as_ref() == Some(*server) || is_anywhere && alive(server);
        snapshot.servers.keys().filter(is_home).cloned().collect::<Vec<_>>()
    };
    let placed = record.parts.iter().flat_map(|part| homes(part).into_iter().map(move |server| (part, server)));
    for (part, server) in placed {
        let server = &server;
        let agent = proxy::agent(control, snapshot, server)?;
        for volume in part.volumes.keys() {
            if control.world.now().snapshot.volumes.contains_key(volume) {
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
    fn a_record_takes_the_place_of_the_one_before_it() {
        let mut snapshot = Snapshot::default();
        let cache = name("cache");
        assert!(admit(&snapshot, &record("cache", 1)).is_ok());
        assert_eq!(admit(&snapshot, &record("cache", 2)).unwrap_err().kind, api::Kind::Conflict);
        snapshot.apps.insert(cache.clone(), Arc::new(record("cache", 1)));
        assert_eq!(admit(&snapshot, &record("cache", 1)).unwrap_err().kind, api::Kind::Conflict);
        assert!(admit(&snapshot, &record("cache", 2)).is_ok());
        let mut thief = record("other", 1);
        thief.parts[0].volumes = [("cache.data".to_owned(), "/x".to_owned())].into();
        let refused = admit(&snapshot, &thief).unwrap_err();
        assert_eq!(refused.message, "volume cache.data belongs to app cache: choose another name");
        thief.parts[0].volumes = [("../x".to_owned(), "/x".to_owned())].into();
        assert_eq!(admit(&snapshot, &thief).unwrap_err().kind, api::Kind::Usage);
    }

    #[test]
    fn what_has_containers_is_not_forgotten() {
        let mut world = World::default();
        let cache = name("cache");
        assert_eq!(unused(&world, &cache).unwrap_err().kind, api::Kind::NotFound);
        world.snapshot.apps.insert(cache.clone(), Arc::new(record("cache", 1)));
        assert!(unused(&world, &cache).is_ok());
        world.snapshot.container_plans.insert(cache.clone(), Arc::default());
        let refused = unused(&world, &cache).unwrap_err();
        assert_eq!((refused.kind, refused.message.as_str()), (api::Kind::Conflict, "app cache has a container cache"));
    }
}
