//! Apps of the store. Those that are being made are seen through. On which server their containers are is noted: their data stays there
//! when they are removed, and is looked for there when the app is got again.

use crate::{
    Control,
    http::{
        apps::through,
        write::{Decision, change},
    },
    world::World,
};
use api::{
    Name, Snapshot,
    app::{AppPart, AppRecord},
    key,
};
use base::reconcile::Outcome;
use std::time::Duration;

/// Looked at this often, and whenever the world has changed; but at most every [`PAUSE`].
const PERIOD: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(200);

/// Starts the reconcilers.
pub fn start(control: &Control) {
    let own = control.clone();
    control.scope.component("apps that are made", async move {
        let mut worlds = own.world.listen();
        loop {
            worlds.borrow_and_update();
            through::take_up(&own);
            worlds.changed().await.map_err(|_| "the world has ended".to_owned())?;
        }
    });
    let control = control.clone();
    control.scope.clone().component("places of apps", async move {
        let mut worlds = control.world.listen();
        loop {
            let due = is_due(&worlds.borrow_and_update().snapshot);
            if due && look(&control).await == Outcome::Failed {
                tracing::warn!("places of apps are not written down yet");
            }
            tokio::time::sleep(PAUSE).await;
            let _ = tokio::time::timeout(PERIOD, worlds.changed()).await;
        }
    });
}

fn is_due(snapshot: &Snapshot) -> bool {
    snapshot.apps.values().flat_map(|record| &record.parts).any(|part| new_home(snapshot, part).is_some())
}

/// The server of a part's container, if the record names no server or a different one. A move or a promotion takes the data along.
/// A container of the same name that mounts none of the part's volumes does not change a known server.
fn new_home<'a>(snapshot: &'a Snapshot, part: &AppPart) -> Option<&'a Name> {
    let spec = snapshot.containers.get(&part.container)?;
    let placement =
        snapshot.container_plans.get(&part.container)?.placement.as_ref().filter(|one| one.belongs_to(spec.created))?;
    let has_data = || spec.template.volumes().any(|volume| part.volumes.contains_key(volume));
    part.server.as_ref().is_none_or(|known| *known != placement.server && has_data()).then_some(&placement.server)
}

async fn look(control: &Control) -> Outcome {
    let names: Vec<Name> = control.world.now().snapshot.apps.keys().cloned().collect();
    let mut outcome = Outcome::Settled;
    for name in names {
        let noted = |world: &World| match noted(&world.snapshot, &name) {
            Some(record) => Decision::default().put(world, key::of(key::APPS, &name), &record),
            None => Ok(Decision::unchanged("")),
        };
        if change(control, false, noted).await.is_err() {
            outcome = Outcome::Failed;
        }
    }
    outcome
}

/// The record with the servers of containers that have a new place. None: there is no news.
fn noted(snapshot: &Snapshot, name: &Name) -> Option<AppRecord> {
    let mut record = snapshot.apps.get(name)?.as_ref().clone();
    let mut news = false;
    for part in &mut record.parts {
        if let Some(server) = new_home(snapshot, part) {
            (part.server, news) = (Some(server.clone()), true);
        }
    }
    news.then_some(record)
}
