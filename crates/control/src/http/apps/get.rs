//! Getting an app of the store: images, then all of its containers in one commit with the record, then waiting for them.
//!
//! The waiting is [`super::through`]'s: it goes on whoever listens, also after a manager's death.

pub mod images;

use super::{
    Whole, commit,
    managed::{self, Managed},
    through::Outcome,
};
use crate::{
    Control, admit,
    http::{containers::home_of, images::telling},
};
use api::{
    Error, Name, Result, Snapshot,
    app::{AppRecord, GetProgress, GetRequest, Got},
    server::Liveness,
    spec::ContainerSpec,
};
use axum::{
    Extension,
    extract::{Path, State},
    response::Response,
};
use catalogue::{Address, Catalogue, Order, UrlPart};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};
use wire::{
    identity::Who,
    server::{ApiError, Body},
};

/// Longest wait for a new web server, whose image may have to be copied.
const WEB_SERVER: Duration = Duration::from_secs(60);
/// From an app's end in the record to the word of how it ended.
const MOMENT: Duration = Duration::from_secs(1);

/// To whoever asked, if somebody still listens.
type Tell = mpsc::Sender<GetProgress>;

/// `POST /v1/apps/{name}/get`
pub async fn get(
    State(control): State<Control>,
    Extension(who): Extension<Who>,
    Path(name): Path<Name>,
    Body(request): Body<GetRequest>,
) -> Result<Response, ApiError> {
    let here = home_of(&control.world.now().snapshot, &who);
    let catalogue = images::catalogue(&request.files)?;
    let request = GetRequest { url: request.url.as_deref().map(wire::site::ascii_url), ..request };
    let getting = Getting { control: control.clone(), catalogue, name, request, here };
    // What cannot be is refused before anything is fetched.
    let summary = if getting.resumed().is_some() { Vec::new() } else { getting.check()? };
    Ok(telling(&control, GetProgress::Failed, |tell| async move {
        if getting.request.dry_run {
            return Ok(GetProgress::Would(summary));
        }
        getting.carry_out(&tell).await.map(|got| GetProgress::Done(Box::new(got)))
    }))
}

struct Getting {
    control: Control,
    catalogue: Catalogue,
    name: Name,
    request: GetRequest,
    /// The server at which it is asked for.
    here: Option<Name>,
}

/// The cluster as an app is put together for it.
struct Seen {
    snapshot: Snapshot,
    record: Option<Arc<AppRecord>>,
}

impl Getting {
    fn look(&self) -> Seen {
        let snapshot = self.control.world.now().snapshot;
        Seen { record: snapshot.apps.get(&self.name).cloned(), snapshot }
    }

    fn order<'a>(&'a self, seen: &'a Seen) -> Order<'a> {
        let domain = seen.snapshot.cluster.as_ref().map_or("", |cluster| cluster.domain.as_str());
        Order { catalogue: &self.catalogue, name: &self.name, request: &self.request, record: seen.record.as_deref(), domain }
    }

    /// What would be made, a line each; or everything that stands against it.
    fn check(&self) -> Result<Vec<String>> {
        let seen = self.look();
        if let Some(server) = self.request.server.as_ref().filter(|server| !seen.snapshot.servers.contains_key(*server)) {
            return Err(admit::container::no_server(&seen.snapshot, server));
        }
        let order = self.order(&seen);
        order.app()?;
        order.reach()?;
        let parts = order.parts()?;
        let standing = order.standing(&parts, |name| seen.snapshot.containers.contains_key(name))?;
        parts.iter().try_for_each(|part| order.origin(part).map(drop))?;
        seen.record.iter().try_for_each(|record| has_homes(&seen.snapshot, record))?;
        order.furnish(parts.clone(), &mut random)?;
        let new = parts.iter().filter(|part| !standing.contains(&part.container));
        Ok(new.map(|part| format!("make container {} ({})", part.container, part.app.id)).collect())
    }

    async fn carry_out(&self, tell: &Tell) -> Result<Got> {
        let mut outcome = self.control.getting.listen(&self.name);
        let record = match self.resumed() {
            Some(record) => record,
            None => tokio::select! {
                // Before anything is there, it is given up with whoever asked.
                biased;
                () = tell.closed() => return Err(Error::failed(format!("nobody waits for {} any more", self.name))),
                made = self.make(tell) => made?,
            },
        };
        let made = record.making.as_ref().map(|making| making.containers.clone()).unwrap_or_default();
        let _ = tell.send(GetProgress::Made(made)).await;
        self.wait(&mut outcome).await?;
        self.served().await;
        Ok(self.got())
    }

    /// The record of a making whose progress broke off.
    fn resumed(&self) -> Option<Arc<AppRecord>> {
        self.look().record.filter(|record| self.request.resume == Some(record.generation))
    }

    /// Makes all of its containers in one step.
    async fn make(&self, tell: &Tell) -> Result<Arc<AppRecord>> {
        let seen = self.look();
        let order = self.order(&seen);
        let parts = order.parts()?;
        let standing = order.standing(&parts, |name| seen.snapshot.containers.contains_key(name))?;
        let store = images::Store { control: &self.control, logins: &self.request.logins, tell };
        let mut furnished = order.furnish(store.obtained(&order, parts, &standing).await?, &mut random)?;
        let mut managed = Managed { site: self.site(&store, &order, furnished.last()).await?, ..Managed::default() };
        for one in &mut furnished {
            managed
                .databases
                .extend(managed::database(&seen.snapshot, one, order.record).map(|db| (one.part.container.clone(), db)));
        }
        let containers = order.containers(&furnished, &standing, several(&seen.snapshot))?;
        let record = order.record(&furnished, &containers);
        let secrets = furnished.last().map(catalogue::Furnished::fresh_secrets).unwrap_or_default();
        let _ = tell.send(GetProgress::Begun { generation: record.generation, secrets }).await;
        let made =
            commit(&self.control, self.here.as_ref(), Whole { record: &record, asked: &containers, managed: &managed }).await?;
        for message in neighbours(&containers, &made) {
            let _ = tell.send(GetProgress::Note(message)).await;
        }
        Ok(Arc::new(record))
    }

    /// Its site, if it has one. The image of a web server is in the cluster then, if one has to be made.
    async fn site(
        &self,
        store: &images::Store<'_>,
        order: &Order<'_>,
        main: Option<&catalogue::Furnished>,
    ) -> Result<Option<managed::Site>> {
        let mut reach = order.reach()?;
        let (Some(host), Some(main), true) = (reach.hosts.pop(), main, reach.site) else { return Ok(None) };
        let packaged = main.part.app.packaged().and_then(|app| app.web);
        let port = packaged.filter(|_| main.part.packages).or(main.part.app.web).or(packaged).unwrap_or(80);
        let mut image = None;
        if managed::webserver(&self.look().snapshot, &host).is_none() {
            let _ =
                store.tell.send(GetProgress::Note(format!("{host} gets a new web server, which further apps will share"))).await;
            image = Some(store.image(self.catalogue.find("nginx")?, Some(api::app::Origin::Packages)).await?);
        }
        Ok(Some(managed::Site {
            host,
            backend: format!("{}.app:{port}", self.name),
            https: reach.https,
            acme: self.request.acme.clone(),
            image,
        }))
    }

    /// Waits until its web server leads to it.
    async fn served(&self) {
        let Some(host) = self.order(&self.look()).reach().ok().filter(|reach| reach.site).and_then(|mut reach| reach.hosts.pop())
        else {
            return;
        };
        let serves = |world: &crate::world::World| {
            let record = managed::webserver(&world.snapshot, &host).and_then(|(name, _)| world.snapshot.records.managed(name));
            record.is_none_or(|record| crate::view::runs(&world.snapshot, record).iter().all(api::noun::Runs::serves_or_is_lost))
        };
        let _ = timeout(WEB_SERVER, self.control.world.listen().wait_for(serves)).await;
        crate::settled::settled(&self.control).await;
    }

    /// Waits until it is seen through.
    async fn wait(&self, outcome: &mut watch::Receiver<Outcome>) -> Result<()> {
        // It may have come to its end before anybody listened.
        let is_open = |record: &AppRecord| record.making.is_some();
        let mut worlds = self.control.world.listen();
        let settled = worlds.wait_for(|world| !world.snapshot.apps.get(&self.name).is_some_and(|record| is_open(record)));
        let said = tokio::select! {
            biased;
            over = outcome.wait_for(Option::is_some) => over.ok().and_then(|said| said.clone()),
            _ = settled => None,
        };
        let said = match said {
            // Who has seen it through is about to say why it is gone.
            None => timeout(MOMENT, outcome.wait_for(Option::is_some)).await.ok().and_then(|said| said.ok()?.clone()),
            said => said,
        };
        match said {
            Some(outcome) => outcome,
            None if self.look().record.is_some() => Ok(()),
            None => Err(Error::failed(format!("{} could not be made, and was removed again", self.name))),
        }
    }

    /// What is there now.
    fn got(&self) -> Got {
        let seen = self.look();
        let parts = seen.record.iter().flat_map(|record| &record.parts);
        let place = |container: &Name| {
            let plan = seen.snapshot.container_plans.get(container);
            let placement = plan.and_then(|plan| plan.placement.as_ref());
            placement.map_or_else(|| container.to_string(), |placement| format!("{}:{container}", placement.server))
        };
        let app = self.catalogue.get(&self.request.app);
        Got {
            name: self.name.clone(),
            app: self.request.app.clone(),
            url: self.order(&seen).url().and_then(Address::parse).map(|address| address.part(UrlPart::Whole)),
            containers: parts.map(|part| place(&part.container)).collect(),
            secrets: Default::default(),
            notes: app.and_then(|app| app.notes.clone()),
        }
    }
}

/// Refuses an app whose data was on a server that has left. To begin that part empty is the user's decision.
fn has_homes(snapshot: &Snapshot, record: &AppRecord) -> Result<()> {
    let absent =
        record.parts.iter().filter(|part| !part.volumes.is_empty() && !snapshot.containers.contains_key(&part.container));
    let mut homes = absent.filter_map(|part| Some((&part.container, part.server.as_ref()?)));
    let Some((part, server)) = homes.find(|(_, server)| !snapshot.servers.contains_key(*server)) else { return Ok(()) };
    Err(Error::conflict(format!("the data of {part} was on {server}, which is no longer in the cluster"))
        .hint(format!("to forget the app and keep its other data: roost apps delete {} --keep-volumes", record.name)))
}

/// There is more than one server to choose from.
fn several(snapshot: &Snapshot) -> bool {
    let takes = |name: &Name, draining: bool| snapshot.liveness(name) == Liveness::Alive && !draining;
    snapshot.servers.values().filter(|server| takes(&server.name, server.draining)).count() > 1
}

/// Says of whom no other server was found than that of their database.
fn neighbours(asked: &[ContainerSpec], made: &[ContainerSpec]) -> Vec<String> {
    let kept: BTreeSet<&Name> = made.iter().filter(|spec| !spec.avoid.is_empty()).map(|spec| &spec.name).collect();
    let together = asked.iter().filter(|spec| !spec.avoid.is_empty() && !kept.contains(&spec.name));
    together.map(|spec| format!("no other server takes {}: it shares one with its database", spec.name)).collect()
}

/// So many random letters and digits.
fn random(length: usize) -> String {
    const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    let mut text = String::with_capacity(length);
    while text.len() < length {
        let [byte] = base::env::random_bytes::<1>();
        // Bytes beyond the last whole round of the letters would make the first ones likelier.
        if usize::from(byte) < 256 / LETTERS.len() * LETTERS.len() {
            text.push(char::from(LETTERS[usize::from(byte) % LETTERS.len()]));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_letters_and_digits_and_never_the_same() {
        let (one, other) = (random(24), random(24));
        assert!(one.len() == 24 && one.bytes().all(|b| b.is_ascii_alphanumeric()) && one != other);
    }
}
