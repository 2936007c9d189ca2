//! The database and the backup that the tests work on, and the checks that they share.

use crate::operations::kill_points::request;
use api::{
    Error, Result,
    cluster::store_key,
    image::ImageRecord,
    operation::{self, OperationState, OperationView},
    plan::ContainerPlan,
    resource::{Db, RecordView, Spec},
    spec::{ContainerSpec, Power},
};
use http::Method;
use serde_json::{Value, json};
use sim::{
    Cluster,
    stand_ins::database::{Engine, Instance},
};
use std::collections::{BTreeMap, BTreeSet};

pub const DB: &str = "/v1/dbs/db";
pub const BACKUP: &str = "/v1/backups/daily";
pub const REPOSITORY: &str = "/backups";
/// The image of a new database, whose engine has version 10.
pub const OLD_IMAGE: &str = "mariadb:10";
/// The rows of a new database.
pub const ROWS: [&str; 2] = ["apple", "pear"];

pub async fn add_image(cluster: &Cluster, name: &str, engine: Engine) {
    cluster.pull(name).await.unwrap();
    let images: Vec<ImageRecord> = cluster.root.get(api::path::IMAGES).await.unwrap();
    engine.install(&images.iter().find(|one| one.name == name).unwrap().digest).unwrap();
}

/// Creates the instance `db` on `s1`, with the database `shop` and [`ROWS`].
pub async fn add_database(cluster: &Cluster, replica: Option<&str>) {
    add_image(cluster, OLD_IMAGE, Engine { version: 10, crashes: false }).await;
    cluster.send(Method::PUT, DB, database_spec(replica, false)).await.unwrap();
    wait_until_serving(cluster).await;
    ROWS.iter().for_each(|row| instance(cluster, 1).insert(row).unwrap());
}

pub fn database_spec(replica: Option<&str>, stopped: bool) -> Value {
    json!({
        "engine": "mysql", "server": "s1", "replica": replica, "image": { "name": OLD_IMAGE }, "databases": ["shop"],
        "replication": { "value": "cGFzc3dvcmQ=" }, "stopped": stopped,
    })
}

/// Waits until all containers of the database serve, and returns its spec.
pub async fn wait_until_serving(cluster: &Cluster) -> Db {
    let serving = cluster.wait_until(async || match cluster.root.get(DB).await? {
        RecordView { runs, record, .. } if !runs.is_empty() && runs.iter().all(|one| one.serves) => Ok(record.spec),
        view => Err(Error::failed(format!("the database does not serve: {:?}", view.runs))),
    });
    let Spec::Db(db) = serving.await.unwrap() else { panic!("the resource is not a database") };
    db
}

pub fn instance(cluster: &Cluster, server: usize) -> Instance {
    Instance::in_runtime(&cluster.server(server).fakes.runtime).unwrap_or_else(|| panic!("no database runs on s{server}"))
}

pub fn rows(cluster: &Cluster, server: usize) -> Vec<String> {
    instance(cluster, server).data().unwrap().rows
}

/// Creates the backup `daily` with these further settings, and runs it once. It keeps one restore point, and has no schedule.
pub async fn add_backup(cluster: &Cluster, mut spec: Value) {
    spec["to"] = json!(REPOSITORY);
    (spec["passphrase"], spec["keep"], spec["paused"]) = (json!({ "value": "YSBsb25nIHBhc3NwaHJhc2U=" }), json!(1), json!(true));
    cluster.send(Method::PUT, BACKUP, spec).await.unwrap();
    run_to_success(cluster, &format!("{BACKUP}/run"), Value::Null).await;
}

/// Starts an operation with a `POST` request, and checks that it succeeds.
pub async fn run_to_success(cluster: &Cluster, path: &str, body: Value) {
    let id = request(cluster, Method::POST, path, body).await.unwrap();
    let ended = wait_for_end(cluster, &id).await;
    assert_eq!(ended.state, OperationState::Succeeded, "{ended:?}");
}

pub async fn wait_for_end(cluster: &Cluster, id: &str) -> OperationView {
    let ended = cluster.wait_until(async || {
        let view: OperationView = cluster.root.get(&format!("{}/{id}", operation::PATH)).await?;
        if view.state.is_finished() { Ok(view) } else { Err(Error::failed(format!("the operation runs: {view:?}"))) }
    });
    ended.await.unwrap()
}

/// Returns the message and the details of an operation's error as one text.
pub fn error_text(ended: &OperationView) -> String {
    let error = ended.error.as_ref().unwrap_or_else(|| panic!("the operation has no error: {ended:?}"));
    format!("{}\n{}", error.message, error.details.join("\n"))
}

/// Checks that the cluster comes to rest with exactly these containers, and without a frozen pod or a scratch directory.
pub async fn assert_only_containers(cluster: &Cluster, names: &[&str]) {
    let at_rest = cluster.wait_until(async || {
        check_containers(cluster, names)?;
        check_servers(cluster)?;
        cluster.all_alive().await
    });
    at_rest.await.unwrap();
}

fn check_containers(cluster: &Cluster, names: &[&str]) -> Result<()> {
    let store = &cluster.store;
    let names_below = |prefix: &'static str| store.keys(prefix).into_iter().map(move |key| key[prefix.len()..].to_owned());
    // A database's containers have a plan, but no record of their own.
    let found: BTreeSet<_> = names_below(store_key::CONTAINERS).chain(names_below(store_key::CONTAINER_PLANS)).collect();
    if !found.iter().map(String::as_str).eq(names.iter().copied()) {
        return Err(Error::failed(format!("the containers are {found:?}")));
    }
    let mut wanted = BTreeMap::new();
    for name in names {
        let plan = store.get::<ContainerPlan>(&format!("{}{name}", store_key::CONTAINER_PLANS));
        let placed = plan.and_then(|plan| plan.placement).ok_or_else(|| Error::failed(format!("{name} is not placed")))?;
        let spec = store.get::<ContainerSpec>(&format!("{}{name}", store_key::CONTAINERS));
        wanted.insert(placed.id, spec.is_none_or(|spec| spec.power == Power::On));
    }
    let pods = cluster.servers.iter().flat_map(|server| server.fakes.runtime.pods());
    let running: BTreeMap<_, _> = pods.map(|(id, (_, status))| (id, status.pid.is_some())).collect();
    if running == wanted { Ok(()) } else { Err(Error::failed(format!("the pods are {running:?}, and should be {wanted:?}"))) }
}

fn check_servers(cluster: &Cluster) -> Result<()> {
    for server in &cluster.servers {
        let mut scratch = std::fs::read_dir(server.layout.volumes().with_file_name("backups")).into_iter().flatten();
        if scratch.next().is_some() {
            return Err(Error::failed(format!("{} has a scratch directory", server.name)));
        }
        if server.fakes.runtime.pods().values().any(|(_, status)| status.state == driver::runtime::PodState::Frozen) {
            return Err(Error::failed(format!("{} has a frozen pod", server.name)));
        }
    }
    Ok(())
}
