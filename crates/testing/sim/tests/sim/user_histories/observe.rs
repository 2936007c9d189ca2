//! Looks at the cluster as a user and the workloads' programs can: through the lists of the APIs, the runtimes and the disks.

use super::{
    programs::{self, KEEP},
    world::{Listed, Marks, Mount, Place, TrashEntry, World},
};
use crate::commands::harness::{Lab, advance, block_on};
use api::cluster::store_key;
use driver::{Runtime as _, runtime::WRITABLE_LAYER};
use serde_json::{Value, json};
use sim::{cluster::Server, os::network, stand_ins::database::applied_rows_in};
use std::{cell::Cell, fs, path::Path, rc::Rc, time::Duration};

/// The time without a commit, a start or a stop after which a step's work counts as finished, and the longest wait for that.
const QUIET_TIME: Duration = Duration::from_secs(2);
const MAX_SETTLE_ROUNDS: u32 = 10;

/// Returns a counter of the commits. It leaves out the renewals of the volumes' leases, which continue in a cluster at rest.
pub fn count_changes(lab: &Lab) -> Rc<Cell<u64>> {
    let shared = Rc::new(Cell::new(0));
    let count = Rc::clone(&shared);
    lab.cluster.store.observe(Box::new(move |_, keys| {
        count.set(count.get() + u64::from(keys.iter().any(|key| !key.starts_with(store_key::RENEWALS))));
    }));
    shared
}

/// Lets time pass until the cluster has stopped changing. Returns false if it has not. `changes` is from [`count_changes`].
pub fn settle(lab: &Lab, changes: &Cell<u64>) -> bool {
    let state = || {
        let pods = lab.cluster.servers.iter().flat_map(|server| server.fakes.runtime.observe().unwrap());
        (changes.get(), Vec::from_iter(pods.map(|status| (status.id, status.pid))))
    };
    (0..MAX_SETTLE_ROUNDS).any(|_| {
        let before = state();
        advance(QUIET_TIME);
        before == state()
    })
}

/// Returns the rows of a list. It waits for a manager that is starting.
fn list(lab: &Lab, path: &str) -> Vec<Value> {
    match block_on(lab.cluster.wait_until(async || lab.cluster.get(path).await)).unwrap() {
        Value::Array(rows) => rows,
        object => object["items"].as_array().cloned().unwrap_or_default(),
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn names(rows: &[Value]) -> Vec<String> {
    rows.iter().map(|row| text(&row["name"])).collect()
}

/// Returns the names of the objects that have an earlier revision.
fn changed(rows: &[Value]) -> Vec<String> {
    rows.iter().filter(|row| row["revision"].as_u64() > Some(1)).map(|row| text(&row["name"])).collect()
}

/// Returns the state of the cluster. `host_directory` is the only one that workloads mount.
pub fn observe(lab: &Lab, host_directory: &Path, is_settled: bool) -> World {
    let (instances, jobs) = (list(lab, "/v1/containers"), list(lab, "/v1/jobs?brief=true"));
    let mut world = World { listed: objects(lab, &instances, &jobs), ..World::default() };
    for server in &lab.cluster.servers {
        if !network::is_powered(server.machine.address) {
            world.servers_off.push(server.name.to_string());
        }
        let volumes = fs::read_dir(server.layout.volumes()).into_iter().flatten().map(|entry| entry.unwrap().path());
        let volumes = volumes.filter(|path| !programs::file_name(path).starts_with('.'));
        let mut paths = Vec::from_iter(volumes.chain([host_directory.to_owned()]));
        paths.extend(add_pods(&mut world, server, &instances));
        paths.sort();
        let places = paths.iter().map(|path| programs::place(server, path));
        world.disks.extend(places.map(|place| (place.clone(), programs::read(&place))));
        let entries = [server.layout.volumes(), server.layout.agent()].map(|parent| fs::read_dir(parent.join(".trash")));
        world.trash.extend(entries.into_iter().flatten().flatten().filter_map(|one| trash_entry(server, &one.unwrap().path())));
    }
    world.trash.sort();
    let is_changing = |job: &Value| {
        ["running", "rolling_back"].iter().any(|state| job["rollout"]["state"] == *state) || job["deleting"] == true
    };
    let is_working =
        || ["running", "undoing"].iter().any(|state| !list(lab, &format!("/v1/operations?state={state}")).is_empty());
    world.is_at_rest = is_settled && world.servers_off.is_empty() && !jobs.iter().any(is_changing) && !is_working();
    world
}

/// Reads an entry from its directory, because the API shows neither its marks nor the entries of a server that is off.
fn trash_entry(server: &Server, path: &Path) -> Option<TrashEntry> {
    let label = Vec::from_iter(programs::file_name(path).splitn(5, ',').map(str::to_owned));
    let [id, kind, deleted, _, name] = <[String; 5]>::try_from(label).ok()?;
    let trees = match kind.as_str() {
        "container" => vec![format!("main/{WRITABLE_LAYER}")],
        _ => vec![name.clone(), format!(".store/{name}/trees/live")],
    };
    let read = |tree: &String| programs::read(&Place { directory: name.clone(), path: path.join(tree), ..Place::default() });
    let marks: Marks = trees.iter().flat_map(read).collect();
    let rows = trees.iter().flat_map(|tree| applied_rows_in(&path.join(tree))).filter_map(|row| row.parse().ok());
    let lasting = if name.ends_with(".db") { rows.filter(|mark| marks.contains(mark)).collect() } else { marks.clone() };
    Some(TrashEntry { deleted: deleted.parse().ok()?, server: server.name.to_string(), id, kind, name, marks, lasting })
}

/// Adds the processes and the mounts of a server's pods, and returns the directories of their own files.
fn add_pods(world: &mut World, server: &Server, instances: &[Value]) -> Vec<std::path::PathBuf> {
    let mut directories = Vec::new();
    for (pod, status) in server.fakes.runtime.pods().into_values() {
        let own_files = programs::own_files(server, &pod);
        directories.push(own_files.clone());
        let Some(view) = instances.iter().find(|view| view["id"] == json!(pod.id)) else { continue };
        let reader = text(&view["name"]);
        world.processes.extend(status.pid.map(|pid| ((server.name.to_string(), pid), reader.clone())));
        if !view["job"].is_null() && pod.containers[0].env.iter().any(|variable| variable == "BROKEN=1") {
            world.failing.insert(reader.clone());
        }
        let has_siblings =
            instances.iter().any(|other| !view["job"].is_null() && other["job"] == view["job"] && other["slot"] != view["slot"]);
        for kept in programs::kept_by(&pod, &own_files) {
            let mut data = kept.name.replace('%', &view["slot"].to_string()).replace('@', &pod.hostname);
            if let Some((volume, _)) = data.strip_prefix("claim/").and_then(|claim| world.listed.claims.get(claim)) {
                data.clone_from(volume);
            }
            let place = programs::place(server, &kept.path);
            world.mounts.push(Mount {
                reader: reader.clone(),
                may_start_empty: data.starts_with("host/") || (has_siblings && data.starts_with("volume/")),
                is_running: status.pid.is_some(),
                marks: programs::read(&place),
                data,
                place,
            });
        }
    }
    directories
}

fn objects(lab: &Lab, instances: &[Value], jobs: &[Value]) -> Listed {
    let [volumes, databases, backups, stacks, apps] =
        ["volumes", "dbs", "backups", "stacks", "apps"].map(|plural| list(lab, &format!("/v1/{plural}")));
    let subject = |own: &Value| format!("{}/{}", text(&own["kind"]), text(&own["name"]));
    let mut listed = Listed {
        instances: names(instances).into_iter().collect(),
        jobs: names(jobs),
        volumes: names(&volumes),
        backups: backups.iter().map(|one| (text(&one["name"]), subject(&one["spec"]["subject"]))).collect(),
        stacks: names(&stacks),
        changed_stacks: changed(&stacks),
        changed_jobs: changed(jobs),
        apps: names(&apps),
        ..Listed::default()
    };
    for job in jobs {
        let variables = job["template"]["containers"][0]["env"].as_object().into_iter().flatten();
        let data =
            variables.filter(|(key, _)| key.starts_with(KEEP)).map(|(_, value)| programs::data_name(&text(value)).to_owned());
        listed.needed.extend(data.map(|data| (data.replace('%', "*"), format!("job {}", text(&job["name"])))));
    }
    for (name, database) in names(&databases).into_iter().zip(&databases) {
        listed.needed.push((format!("db/{name}"), format!("database {name}")));
        listed.protection.extend(database["spec"]["replica"].as_str().map(|_| (format!("replica/{name}"), String::new())));
        listed.databases.insert(name, text(&database["spec"]["server"]));
    }
    for volume in &volumes {
        let copies = 2..=volume["record"]["replication"]["copies"].as_u64().unwrap_or_default();
        listed.protection.extend(copies.map(|number| (format!("copy/{}/{number}", text(&volume["name"])), String::new())));
    }
    listed.protection.extend(backups.iter().map(|one| (format!("backup/{}", text(&one["name"])), text(&one["spec"]["to"]))));
    let is_database = |name: &String| listed.databases.contains_key(name.trim_end_matches("-replica"));
    listed.containers = instances.iter().filter(|one| one["job"].is_null()).map(|one| text(&one["name"])).collect();
    listed.containers.retain(|name| !is_database(name));
    // Most histories have no object of Kubernetes, and a list costs as much as a command.
    if !lab.cluster.store.keys(&format!("{}manifest/", store_key::RESOURCES)).is_empty() {
        add_claims(lab, &mut listed);
    }
    listed
}

fn add_claims(lab: &Lab, listed: &mut Listed) {
    let volumes = list(lab, "/api/v1/persistentvolumes");
    for volume in &volumes {
        let name = text(&volume["metadata"]["name"]);
        listed.needed.push((
            format!("pv/{name}"),
            format!("a PersistentVolume with the policy {}", volume["spec"]["persistentVolumeReclaimPolicy"]),
        ));
        if let Some(directory) = text(&volume["spec"]["csi"]["volumeHandle"]).strip_prefix("default/") {
            listed.persistent_volumes.insert(directory.to_owned(), format!("pv/{name}"));
        }
        if volume["status"]["phase"] == "Released" {
            listed.released.push(text(&volume["spec"]["claimRef"]["name"]));
        }
    }
    for claim in list(lab, "/api/v1/namespaces/default/persistentvolumeclaims") {
        let (name, volume) = (text(&claim["metadata"]["name"]), &claim["spec"]["volumeName"]);
        let volume_object = volumes.iter().find(|one| one["metadata"]["name"] == *volume);
        let is_retained = volume_object.is_some_and(|one| one["spec"]["persistentVolumeReclaimPolicy"] == "Retain");
        listed.needed.push((format!("pv/{}", text(volume)), format!("claim {name}")));
        listed.claims.insert(name, (format!("pv/{}", text(volume)), is_retained));
    }
}
