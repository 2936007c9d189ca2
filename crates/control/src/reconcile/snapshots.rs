//! Takes the scheduled snapshots of containers, and deletes snapshots that have expired.

use crate::{
    Control, admit, clock,
    http::{
        commits,
        write::{Decision, Trying, change},
    },
    world::World,
};
use api::{
    Name, Result, Span, Timestamp,
    event::Noun,
    image::{EXPIRE_LABEL, ImageRecord},
    key,
    view::SnapshotRequest,
    volume::request::dated,
};
use base::reconcile::Outcome;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::Mutex;

/// The longest pause. Every change of the cluster wakes it earlier.
const PERIOD: Duration = Duration::from_secs(86_400);
/// Pause before a chore that failed is tried again.
const RETRY: Span = Span::seconds(300);
/// Scheduled snapshots have this before their date.
const PREFIX: &str = "auto";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Chore {
    /// The name of a snapshot's image.
    Expire(String),
    Take(Name),
    /// The container is gone.
    Unschedule(Name),
}

/// Starts the reconciler.
pub fn start(control: &Control) {
    let (own, postponed) = (control.clone(), Mutex::default());
    control.scope.component("snapshots", async move { base::reconcile::run(&own.look, PERIOD, || look(&own, &postponed)).await });
}

async fn look(control: &Control, postponed: &Mutex<BTreeMap<Chore, Timestamp>>) -> Outcome {
    let (world, now, mut postponed) = (control.world.now(), clock::now(), postponed.lock().await);
    postponed.retain(|_, until| *until > now);
    let next =
        agenda(&world).into_iter().map(|(due, chore)| (postponed.get(&chore).map_or(due, |until| due.max(*until)), chore)).min();
    let Some((due, chore)) = next else { return Outcome::Settled };
    if due <= now {
        let pause = perform(control, &world, &chore).await.unwrap_or_else(|error| {
            let (noun, name) = match &chore {
                Chore::Expire(image) => (Noun::Image, image.as_str()),
                Chore::Take(name) | Chore::Unschedule(name) => (Noun::Container, name.as_str()),
            };
            control.events.note(noun, name, format!("a snapshot was not taken or deleted in time: {error}"));
            RETRY
        });
        postponed.insert(chore, now.after(pause));
    }
    Outcome::Again(due.since(now).duration())
}

/// A schedule's newest snapshot stays until there is a newer one.
fn agenda(world: &World) -> Vec<(Timestamp, Chore)> {
    let (snapshot, mut all, mut spared) = (&world.snapshot, Vec::new(), Vec::new());
    for (name, plan) in &world.schedules {
        let Some(schedule) = plan.schedule.filter(|_| snapshot.containers.contains_key(name)) else {
            all.push((Timestamp(0), Chore::Unschedule(name.clone())));
            continue;
        };
        let newest = admit::snapshot::of(snapshot, name)
            .into_iter()
            .rfind(|image| image.snapshot().is_some_and(|own| own.starts_with(PREFIX)));
        spared.extend(newest.map(|image| &image.name));
        all.push((newest.map_or(Timestamp(0), |image| image.created.after(schedule.every)), Chore::Take(name.clone())));
    }
    let expiry = |image: &Arc<ImageRecord>| {
        let kept = image.snapshot().and(image.config.labels.get(EXPIRE_LABEL))?.parse().ok()?;
        Some((image.created.after(Span(kept)), Chore::Expire(image.name.clone())))
    };
    all.extend(snapshot.images.values().filter(|image| !spared.contains(&&image.name)).filter_map(expiry));
    all
}

/// Returns the least time until the same chore, which holds even if the server's clock is behind.
async fn perform(control: &Control, world: &World, chore: &Chore) -> Result<Span> {
    match chore {
        Chore::Expire(image) => {
            if let Some(image) = world.snapshot.images.get(image) {
                commits::discard(control, image, Trying::default()).await?;
            }
        }
        Chore::Take(name) => {
            let Some((schedule, volumes)) = world.schedules.get(name).and_then(|plan| Some((plan.schedule?, plan.volumes)))
            else {
                return Ok(Span(0));
            };
            let request = SnapshotRequest {
                name: Some(dated(PREFIX, clock::now())),
                volumes,
                expire: Some(schedule.expire),
                pause: true,
                dry_run: false,
            };
            let taking = commits::Taking::admit(world, &name.as_str().parse()?, &request)?;
            return taking.take(control, &tokio::sync::mpsc::channel(1).0).await.map(|_| schedule.every);
        }
        Chore::Unschedule(name) => {
            change(control, false, |_| Ok(Decision::default().delete(world, key::of(key::SCHEDULES, name)))).await?;
        }
    }
    Ok(Span(0))
}
