//! Nouns: what all of the list in [`api::noun`] have in common. They are listed, shown, put and deleted here, whatever they are.

use super::{
    Answer,
    images::program,
    list::{Listing, answer},
    openapi::operation::{Operation, Place, delete, get, put},
    shared,
    watch::{Watching, watch},
    write::{Decision, change, settled, vacated},
};
use crate::{
    Control,
    admit::{self, references::absent},
    keyring, managed,
    records::{
        admitted,
        promotion::{self, Promotion},
        succeed, with_digests,
    },
    world::World,
};
use api::{
    Error, Name, Snapshot,
    event::Noun,
    key,
    noun::{Kind, PROGRAM, Record, RecordView, Spec},
    path, validate,
    view::Changed,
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
        /// Rows of the API's description.
        pub const OPERATIONS: &[Operation] = &[$(
            get(concat!("/v1/", $many), concat!("list_", $many), concat!("List ", $many)).listed::<RecordView>(),
            get(concat!("/v1/", $many, "/{name}"), concat!("show_", stringify!($word)), concat!("Show a ", stringify!($word))).watched::<RecordView>(),
            put(concat!("/v1/", $many, "/{name}"), concat!("put_", stringify!($word)), concat!("Make or change a ", stringify!($word), ": ", $about))
                .query::<Putting>().takes::<api::noun::$noun>().answers::<Changed>(),
            delete(concat!("/v1/", $many, "/{name}"), concat!("delete_", stringify!($word)), concat!("Delete a ", stringify!($word)))
                .query::<Deleting>().answers::<Changed>(),
        )*];

        /// What the braces in their paths stand for.
        pub const PLACES: &[Place] = &[$(Place::new::<Name>(concat!("/v1/", $many, "/{name}"), concat!("The ", stringify!($word), ".")),)*];
    };
}
api::nouns!(describe);

/// How a noun is put.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
pub struct Putting {
    /// Only in the place of this version: 0 is for a new one. Default: whatever is there.
    #[serde(default)]
    generation: Option<u64>,
    /// Of a database: promote the replica even if it lacks transactions of the stopped primary. They are lost.
    #[serde(default)]
    force: bool,
    /// Of a load balancer or web server: accept new backends whose job, container or service does not exist yet.
    #[serde(default)]
    allow_missing: bool,
    /// Only say what would be done.
    #[serde(default)]
    dry_run: bool,
}

/// How a noun is deleted.
#[derive(Clone, Copy, Deserialize, JsonSchema)]
pub struct Deleting {
    /// Of a share or pool: also forget its volumes.
    #[serde(default)]
    force: bool,
    /// Only say what would be done.
    #[serde(default)]
    dry_run: bool,
}

/// A noun that is meant.
struct Which {
    kind: Kind,
    name: Name,
}

/// The routes of every kind.
pub fn routes() -> Router<Control> {
    Kind::ALL.iter().fold(Router::new(), |router, kind| {
        let (kind, all) = (*kind, path::nouns(*kind));
        let which = move |Path(name)| Which { kind, name };
        let one = routing::get(move |control, name, query| show(control, which(name), query))
            .put(move |control, name, query, body| replace(control, which(name), query, body))
            .delete(move |control, name, query| remove(control, which(name), query));
        router.route(&all, routing::get(move |control, query| list(kind, control, query))).route(&format!("{all}/{{name}}"), one)
    })
}

fn view(snapshot: &Snapshot, record: &Record) -> RecordView {
    let (kind, name) = (record.spec.kind(), &record.name);
    let used_by = plan::users(snapshot, kind, name);
    let given = used_by.iter().filter(|_| matches!(kind, Kind::Config | Kind::Secret));
    RecordView {
        record: record.shown(),
        undelivered: given.flat_map(|user| crate::view::undelivered(snapshot, user)).collect(),
        used_by,
        runs: crate::view::runs(snapshot, record),
        health: plan::shared::health(snapshot, record),
    }
}

async fn list(kind: Kind, State(control): State<Control>, Query(query): Query<Listing>) -> Response {
    let all = move |world: &World| {
        let inborn = plan::inborn(&world.snapshot, kind).map(Arc::new);
        let made = world.snapshot.records.of(kind).cloned();
        inborn.into_iter().chain(made).map(|record| (record.name.to_string(), record)).collect()
    };
    answer(&control, query, all, |world, record| Some(view(&world.snapshot, record)))
}

async fn show(
    State(control): State<Control>,
    Which { kind, name }: Which,
    Query(query): Query<Watching>,
) -> Result<Response, ApiError> {
    let snapshot = control.world.now().snapshot;
    let found = find(&snapshot, kind, &name)?;
    let now = view(&snapshot, &found);
    if !query.watch {
        return Ok(Json(now).into_response());
    }
    Ok(watch(&control, move |world| world.snapshot.records.get(kind, &name).map(|record| view(&world.snapshot, record))))
}

/// The record of this kind and name.
pub fn find(snapshot: &Snapshot, kind: Kind, name: &Name) -> api::Result<Arc<Record>> {
    let inborn = || plan::inborn(snapshot, kind).filter(|record| record.name == *name).map(Arc::new);
    snapshot.records.get(kind, name).cloned().or_else(inborn).ok_or_else(|| absent(snapshot, kind, name))
}

/// The spec in the body of a request, normalised and validated.
fn parse(Which { kind, name }: &Which, body: serde_json::Value, stored: Option<&Record>) -> api::Result<Spec> {
    let spec = serde_json::from_value::<Spec>(serde_json::json!({"kind": kind, "spec": body}));
    let spec = spec.map_err(|error| Error::usage(format!("this is no {}: {error}", kind.word())))?;
    let spec = admit::https::normalise(spec, name, stored)?;
    validate::check(spec.complaints())?;
    Ok(spec)
}

async fn replace(
    State(control): State<Control>,
    which: Which,
    Query(query): Query<Putting>,
    Body(spec): Body<serde_json::Value>,
) -> Answer<Changed> {
    let Which { kind, ref name } = which;
    let word = kind.word();
    let stored = control.world.now().snapshot.records.get(kind, name).cloned();
    let spec = parse(&which, spec, stored.as_deref())?;
    if Kind::SHARED.contains(&kind) {
        let next = |now: &Snapshot| succeed(now.records.get(kind, name).map(AsRef::as_ref), name, spec.clone(), query.generation);
        let changed = shared::put(&control, query.dry_run, next).await?;
        tell(&control, &which, &changed, "made or changed");
        return Ok(Json(changed));
    }
    let spec = keyring::sealed(&control, spec)?;
    let of_ours = spec.clone().images().iter().any(|image| image.name == PROGRAM);
    if of_ours && !query.dry_run {
        program::make(&control).await?;
    }
    let admitted = |snapshot: &Snapshot| {
        let snapshot = &program::assumed(snapshot, of_ours && query.dry_run);
        let before = snapshot.records.get(kind, name).map(AsRef::as_ref);
        admitted(&control, snapshot, succeed(before, name, with_digests(snapshot, spec.clone(), before)?, query.generation)?)
    };
    let promotion = Box::pin(try_out(&control, &which, query, &admitted)).await?;
    let restart = Box::pin(crate::database::check(&control, kind, &admitted)).await?;
    let changed = change(&control, query.dry_run, |world| {
        let snapshot = &world.snapshot;
        if let Spec::Network(network) = &spec
            && name.as_str() == api::noun::network::DEFAULT
            && query.generation != Some(0)
        {
            let cluster = plan::set_first_network(snapshot, network)?;
            return Decision::saying(format!("change {word} {name}")).put(world, key::CLUSTER.to_owned(), &cluster);
        }
        let fresh = restart.applied_to(admitted(snapshot)?);
        if Kind::MANAGED.contains(&kind) && snapshot.records.get(kind, name).is_some_and(|before| before.spec == fresh.spec) {
            return Ok(Decision::unchanged(format!("{word} {name} needs no change")));
        }
        promotion::require_checked(snapshot, &fresh, promotion.as_ref())?;
        let verb = if fresh.generation == 1 { "make" } else { "change" };
        rename_containers(Decision::saying(format!("{verb} {word} {name}")), world, &fresh)?.put(
            world,
            key::noun(kind, name),
            &fresh,
        )
    });
    let mut changed = changed.await?;
    changed.summary.extend(promotion.and_then(|promotion| promotion.warning()));
    changed.summary.extend(admit::site::warnings(&spec, stored.as_deref(), &control.secrets));
    tell(&control, &which, &changed, "made or changed");
    Ok(Json(changed))
}

/// Moves the plans of the containers that a change of servers renames, so that they keep running.
fn rename_containers(mut decision: Decision, world: &World, record: &Record) -> api::Result<Decision> {
    for (from, to) in plan::renames(&world.snapshot, record)? {
        decision = decision.delete(world, key::of(key::CONTAINER_PLANS, &from));
        if let Some(plan) = world.snapshot.container_plans.get(&from) {
            decision = decision.put(world, key::of(key::CONTAINER_PLANS, &to), plan.as_ref())?;
        }
    }
    Ok(decision)
}

/// Runs the checks that must ask servers before a record is stored. Returns the promotion of a replica that passed them or is forced.
async fn try_out(
    control: &Control,
    Which { kind, name }: &Which,
    query: Putting,
    admitted: &(impl Fn(&Snapshot) -> api::Result<Record> + Sync),
) -> api::Result<Option<Promotion>> {
    if *kind == Kind::Backup {
        let snapshot = settled(control).await;
        Box::pin(crate::backup::try_out(control, &snapshot, &admitted(&snapshot)?, query.dry_run)).await?;
    }
    if !Kind::MANAGED.contains(kind) {
        return Ok(None);
    }
    vacated(control, name).await;
    let snapshot = settled(control).await;
    let record = admitted(&snapshot)?;
    // `revise` skips this check, because an app's site and its container are stored in one commit.
    if !query.allow_missing {
        admit::backends::check(&snapshot, &control.discovery.feed().now(), name, &record.spec)?;
    }
    managed::try_out(control, &snapshot, &record).await?;
    let promotion = Promotion::of(&snapshot, &record);
    if let Some(promotion) = promotion.as_ref().filter(|_| !query.force) {
        promotion.check(control, name).await?;
    }
    Ok(promotion)
}

async fn remove(State(control): State<Control>, which: Which, Query(query): Query<Deleting>) -> Answer<Changed> {
    let Which { kind, ref name } = which;
    let word = kind.word();
    let changed =
        change(&control, query.dry_run, |world| {
            find(&world.snapshot, kind, name)?;
            if world.snapshot.records.get(kind, name).is_none() {
                return Err(Error::usage(format!("{word} {name} comes with the cluster, and stays as long as it")));
            }
            if let Some(user) = plan::users(&world.snapshot, kind, name).first() {
                return Err(Error::conflict(format!("{word} {name} is used by {user}"))
                    .hint(format!("see: {}", kind.command("show", name))));
            }
            Ok(Decision::saying(format!("delete {word} {name}"))
                .delete(world, key::noun(kind, name))
                .and(shared::forget_volumes(world, kind, name, query.force)?))
        });
    let changed = changed.await?;
    tell(&control, &which, &changed, "deleted");
    Ok(Json(changed))
}

fn tell(control: &Control, Which { kind, name }: &Which, changed: &Changed, what: &str) {
    if changed.revision > 0 {
        control.events.note(Noun::Other(*kind), name.as_str(), what);
    }
}
