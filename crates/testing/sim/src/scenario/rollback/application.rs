//! An application with data, and a client that remembers which of its writes were acknowledged.

use crate::{
    cluster::{Cluster, IMAGE, Server},
    os,
    stand_ins::database::{Engine, Instance},
};
use api::{
    Error, Result,
    cluster::store_key,
    image::ImageRecord,
    path,
    plan::{ContainerPlan, Placement},
    resource::RecordView,
    volume::Volume,
};
use http::Method;
use serde_json::{Value, json};
use std::{cell::RefCell, fs, rc::Rc};

/// The name of the database, container or job, and of its volume.
pub const NAME: &str = "app";
const DATABASE: &str = "/v1/dbs/app";
const DATABASE_IMAGE: &str = "mariadb:10";
/// The file in the volume that has one line for each write.
const LOG_FILE: &str = "writes";

/// Where an application keeps its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// A database with a replica.
    Database,
    /// A container with a volume that has no record.
    Container,
    /// A job with a volume that has no record.
    Job,
    /// A container with a volume that has a copy.
    Replicated,
}

pub struct Application<'a> {
    pub cluster: &'a Cluster,
    pub storage: Storage,
    /// The number of its first server, and of the one that it is replicated or moved to.
    pub servers: [usize; 2],
    /// The machine that has taken the place of a deleted server.
    pub rejoined: RefCell<Option<Rc<Server>>>,
    pub acknowledged: RefCell<Vec<String>>,
}

pub fn require(holds: bool, what: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(Error::failed(format!("it is not true that {what}"))) }
}

fn failed(error: impl ToString) -> Error {
    Error::failed(error.to_string())
}

impl Application<'_> {
    fn name_of(&self, index: usize) -> &str {
        self.cluster.server(self.servers[index]).name.as_str()
    }

    async fn post(&self, path: &str, body: Value) -> Result<()> {
        self.cluster.send(Method::POST, path, body).await.map(drop)
    }

    async fn put_database(&self, stopped: bool) -> Result<()> {
        let spec = json!({
            "engine": "mysql", "server": self.name_of(0), "replica": self.name_of(1), "image": { "name": DATABASE_IMAGE },
            "replication": { "value": "cGFzc3dvcmQ=" }, "stopped": stopped,
        });
        self.cluster.send(Method::PUT, DATABASE, spec).await.map(drop)
    }

    pub async fn create(&self) -> Result<()> {
        let main = json!({ "name": "main", "image": { "name": IMAGE }, "mounts": [{ "source": NAME, "target": "/data" }] });
        let mut spec = json!({ "name": NAME, "template": { "containers": [main] }, "power": "on", "created": 0 });
        match self.storage {
            Storage::Database => {
                self.cluster.pull(DATABASE_IMAGE).await?;
                let images: Vec<ImageRecord> = self.cluster.root.get(path::IMAGES).await?;
                let mut own = images.iter().filter(|image| image.name == DATABASE_IMAGE);
                own.try_for_each(|image| Engine { version: 10, crashes: false }.install(&image.digest)).map_err(failed)?;
                self.put_database(false).await?;
                let serves = |view: RecordView| view.runs.iter().filter(|one| one.serves).count() == 2;
                self.cluster.wait_until(async || require(serves(self.cluster.root.get(DATABASE).await?), "both serve")).await
            }
            Storage::Container => {
                spec["server"] = json!(self.name_of(0));
                self.post(path::CONTAINERS, json!({ "spec": spec })).await
            }
            Storage::Job => {
                // The job follows the volume that a container has left on the server.
                (spec["server"], spec["name"]) = (json!(self.name_of(0)), json!("first"));
                self.post(path::CONTAINERS, json!({ "spec": spec })).await?;
                let volume = self.cluster.server(self.servers[0]).layout.volumes().join(NAME);
                self.cluster.wait_until(async || require(volume.exists(), "the volume exists")).await?;
                self.post(path::JOBS, json!({ "base": IMAGE, "name": NAME, "count": 1, "template": spec["template"] })).await?;
                self.cluster.send(Method::DELETE, &format!("{}/first?force=true", path::CONTAINERS), Value::Null).await.map(drop)
            }
            Storage::Replicated => {
                let settings = json!({ "copies": 2, "lease": 3_000, "rpo": 10_000 });
                self.post(path::VOLUMES, json!({ "name": NAME, "server": self.name_of(0), "settings": settings })).await?;
                self.post(path::CONTAINERS, json!({ "spec": spec })).await
            }
        }
    }

    /// Promotes the replica, or moves the volume.
    pub async fn move_away(&self) -> Result<()> {
        let cluster = self.cluster;
        if self.storage == Storage::Database {
            self.put_database(true).await?;
            cluster.wait_until(async || self.promote().await).await?;
        } else {
            self.post(&format!("{}/{NAME}/move", path::VOLUMES), json!({ "to": self.name_of(1) })).await?;
        }
        let has_moved = || self.placement().is_some_and(|placement| placement.server.as_str() == self.name_of(1));
        cluster.wait_until(async || require(has_moved(), "the application has moved")).await
    }

    pub async fn promote(&self) -> Result<()> {
        self.post(&format!("{DATABASE}/promote"), Value::Null).await
    }

    fn placement(&self) -> Option<Placement> {
        match self.storage {
            Storage::Job => self.cluster.store.job_plan(NAME)?.placements.last().cloned(),
            _ => self.cluster.store.get::<ContainerPlan>(&format!("{}{NAME}", store_key::CONTAINER_PLANS))?.placement,
        }
    }

    /// Calls `act` with the server of the recorded instance, which is the one that clients reach, if that instance runs.
    fn on_server<T>(&self, act: impl FnOnce(&Server) -> Option<T>) -> Option<T> {
        let (placement, rejoined) = (self.placement()?, self.rejoined.borrow().clone());
        let server = rejoined.as_deref().into_iter().chain(&self.cluster.servers).find(|one| one.name == placement.server)?;
        server.fakes.runtime.pid(placement.id).and_then(|_| act(server))
    }

    /// Returns what a client reads, or `None` while the application is down.
    pub fn read(&self) -> Option<Vec<String>> {
        self.on_server(|server| match self.storage {
            Storage::Database => Some(Instance::in_runtime(&server.fakes.runtime)?.data().ok()?.rows),
            _ => {
                let log = fs::read_to_string(server.layout.volumes().join(NAME).join(LOG_FILE)).unwrap_or_default();
                Some(log.lines().map(str::to_owned).collect())
            }
        })
    }

    /// Makes one write as soon as the application runs, and waits until a copy of its volume has it.
    pub async fn write(&self) -> Result<()> {
        let value = format!("at {}", os::elapsed().as_millis());
        let attempt = || {
            let lines = [self.read()?, vec![value.clone()]].concat().join("\n");
            self.on_server(|server| match self.storage {
                Storage::Database => Instance::in_runtime(&server.fakes.runtime)?.insert(&value).ok(),
                _ => fs::write(server.layout.volumes().join(NAME).join(LOG_FILE), lines).ok(),
            })
        };
        self.cluster.wait_until(async || require(attempt().is_some(), "the application accepts a write")).await?;
        if self.storage == Storage::Replicated {
            let (written, key) = (api::Timestamp(base::env::now_millis()), format!("{}{NAME}", store_key::VOLUMES));
            let is_copied = |volume: Volume| volume.copies.values().any(|taken| *taken > Some(written));
            let check = async || require(self.cluster.store.get(&key).is_some_and(is_copied), "the write is copied");
            self.cluster.wait_until(check).await?;
        }
        os::note(format_args!("the write {value} is acknowledged"));
        self.acknowledged.borrow_mut().push(value);
        Ok(())
    }

    /// Fails the run if the application serves without a write that was acknowledged.
    pub fn check(&self) {
        let Some(served) = self.read() else { return };
        if let Some(hidden) = self.acknowledged.borrow().iter().find(|value| !served.contains(value)) {
            os::fail(format!("the application serves without the acknowledged write {hidden}"));
        }
    }
}
