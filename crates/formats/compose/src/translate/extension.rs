//! Reads `x-roost`, and translates its sites, databases, backups, autoscalers and fleets.

use super::{Entry, Translator, given, names, report::Report, span};
use crate::{
    Position, Project,
    model::{
        Field,
        roost::{self, ProjectSettings, ServiceSettings},
    },
    yaml::Node,
};
use api::{
    Name, Result,
    backup::Subject,
    collections::CollectMap as _,
    object::ObjectRef,
    primitives::name::NAME_MAX,
    resource::{Autoscaler, Backup, Fleet, Kind, Secret, frontend::https::LETS_ENCRYPT},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const KEY: &str = "x-roost";
/// The maximum length of a database's name. The name of its replica is longer by a suffix.
const DATABASE_NAME_MAX: usize = NAME_MAX - "-replica".len();
/// The maximum length of a fleet's name, which leaves room for the suffix of its servers' names.
const FLEET_NAME_MAX: usize = 40;

fn decode<T: Field>(node: Option<&Node>) -> Result<T> {
    node.filter(|node| !node.is_null()).map_or_else(|| Ok(T::default()), |node| T::decode(node, KEY))
}

pub(super) fn project_settings(project: &Project, report: &mut Report) -> ProjectSettings {
    let sections = ["networks", "volumes", "secrets", "configs"].into_iter().filter_map(|section| project.node(&[section]));
    for misplaced in sections.flat_map(Node::entries).filter_map(|(_, entry)| entry.get(KEY)) {
        report.refuse(&misplaced.at, "x-roost belongs at the top level or in a service");
    }
    report.check(decode(project.node(&[KEY]))).unwrap_or_default()
}

pub(super) fn service_settings(entry: Entry) -> Result<ServiceSettings> {
    decode(entry.project.node(&["services", entry.name, KEY]))
}

/// Adds the objects of the top-level `x-roost`. `jobs` has the job of each enabled service.
pub(super) fn add_resources(translator: &mut Translator, settings: &ProjectSettings, jobs: &BTreeMap<&str, Name>) {
    let project = translator.project;
    let mut scoped = |kind: Kind, keys: Vec<&String>, most| {
        let names = translator.scoped(kind.into(), &keys.iter().map(|key| (key.as_str(), most)).collect::<Vec<_>>())?;
        Ok(names.into_iter().map(|(key, name)| (key.to_owned(), name)).collect_map::<BTreeMap<String, Name>>())
    };
    let databases = scoped(Kind::Db, settings.databases.keys().collect(), DATABASE_NAME_MAX);
    let backups = scoped(Kind::Backup, settings.backups.keys().collect(), NAME_MAX);
    let scoped_fleets = scoped(Kind::Fleet, settings.fleets.keys().collect(), FLEET_NAME_MAX);
    let (databases, backups) = (translator.report.check(databases).unwrap_or_default(), translator.report.check(backups));
    for ((key, own), name) in settings.databases.iter().zip(databases.values()) {
        translator.add(ObjectRef::new(Kind::Db, name), &database(own), project.position(&[KEY, "databases", key]));
    }
    for ((key, own), name) in settings.backups.iter().zip(backups.unwrap_or_default().values()) {
        let at = project.position(&[KEY, "backups", key]);
        if let Some(Some(subject)) = translator.report.check(subject(project, own, (jobs, &databases), at)) {
            translator.add(ObjectRef::new(Kind::Backup, name), &backup(own, subject), at);
        }
    }
    let fleets = translator.report.check(scoped_fleets).unwrap_or_default();
    for ((key, own), name) in settings.fleets.iter().zip(fleets.values()) {
        translator.add(ObjectRef::new(Kind::Fleet, name), &fleet(own), project.position(&[KEY, "fleets", key]));
    }
    let added = add_webserver(translator, settings, jobs);
    translator.report.check(added);
}

/// Returns the autoscaler of a service.
pub(super) fn autoscaler(own: &roost::Scale) -> Autoscaler {
    let defaults = Autoscaler::new(own.min.map_or(1, u32::from), own.max.into());
    Autoscaler {
        cpu: own.cpu.map(|percent| percent.0),
        memory: own.memory.map(|percent| percent.0),
        connections: own.connections.map(u32::from),
        requests: own.requests.map(u32::from),
        warmup: own.warmup.map_or(defaults.warmup, span),
        down_after: own.down_after.map_or(defaults.down_after, span),
        zero_after: own.zero_after.map(span),
        ..defaults
    }
}

fn fleet(own: &roost::Fleet) -> Fleet {
    let defaults = Fleet::new(&own.provider, own.min.into(), own.max.into());
    Fleet {
        kinds: own.kinds.clone(),
        up_after: own.up_after.map_or(defaults.up_after, span),
        down_after: own.down_after.map_or(defaults.down_after, span),
        server_labels: own.server_labels.clone(),
        worker: own.worker,
        ssh_keys: own.ssh_keys.clone(),
        network: given(&own.network),
        machines: own.machines.clone(),
        power_on: own.power_on.clone(),
        power_off: own.power_off.clone(),
        ..defaults
    }
}

fn secret(text: &str) -> Secret {
    Secret { value: Some(STANDARD.encode(text)), sealed: None }
}

/// Returns the spec of a database that every container of the cluster may connect to. The manager generates the password for
/// replication.
fn database(own: &roost::Database) -> Value {
    let mut spec = json!({
        "engine": own.engine.as_str(),
        "server": own.server,
        "replica": given(&own.replica),
        "image": {"name": own.image},
        "clients": ["cluster"],
        "databases": [own.database],
        "users": {own.user.as_str(): {"databases": [own.database], "password": secret(&own.password)}},
        "replication": {},
        "tls": {"mode": "on"},
    });
    if let Some(mode) = given(&own.failover) {
        spec["failover"] = mode.into();
    }
    spec
}

/// The cluster's names for the project's services and databases.
type Known<'a> = (&'a BTreeMap<&'a str, Name>, &'a BTreeMap<String, Name>);

/// Returns what a backup saves, or `None` if that belongs to a profile that is not active.
fn subject(project: &Project, own: &roost::Backup, (jobs, databases): Known, at: &Position) -> Result<Option<Subject>> {
    let unknown = |kind: &str| at.error(format!("the {kind} of this backup is not defined in the project"));
    match (own.volume.as_str(), own.service.as_str(), own.database.as_str()) {
        ("", "", "") => Err(at.error("a backup needs one of volume, service and database")),
        (volume, "", "") if project.node(&["volumes", volume]).is_none() => Err(unknown("volume")),
        (volume, "", "") => Ok(project.model.volumes.get(volume).map(|volume| Subject::Volume(volume.name.clone()))),
        ("", service, "") if project.node(&["services", service]).is_none() => Err(unknown("service")),
        ("", service, "") => Ok(jobs.get(service).cloned().map(Subject::Job)),
        ("", "", database) => {
            databases.get(database).map(|name| Some(Subject::Db(name.clone()))).ok_or_else(|| unknown("database"))
        }
        _ => Err(at.error("a backup has only one of volume, service and database")),
    }
}

fn backup(own: &roost::Backup, subject: Subject) -> Backup {
    let defaults = Backup::new(subject, own.to.clone());
    Backup {
        passphrase: secret(&own.passphrase),
        credentials: given(&own.credentials).map(|text| secret(&text)),
        known_hosts: given(&own.known_hosts),
        s3_region: given(&own.s3_region),
        s3_lookup: own.s3_lookup.and_then(|style| style.as_str().parse().ok()),
        every: own.every.map_or(defaults.every, span),
        keep: own.keep.map_or(defaults.keep, u32::from),
        continuous: own.continuous,
        ..defaults
    }
}

fn add_webserver(translator: &mut Translator, settings: &ProjectSettings, jobs: &BTreeMap<&str, Name>) -> Result<()> {
    let project = translator.project;
    let Some(own) = &settings.webserver else {
        let missing = || project.position(&[KEY, "sites"]).error("sites need x-roost.webserver, which names their server");
        return if settings.sites.is_empty() { Ok(()) } else { Err(missing()) };
    };
    let mut sites = serde_json::Map::new();
    for (host, site) in &settings.sites {
        if project.node(&["services", &site.service]).is_none() {
            translator.report.refuse(project.position(&[KEY, "sites", host, "service"]), "the project has no such service");
        }
        let Some(job) = jobs.get(site.service.as_str()) else { continue };
        let acme = given(&site.acme).map(|email| json!({"email": email, "url": LETS_ENCRYPT}));
        sites.insert(host.to_ascii_lowercase(), json!({"backend": format!("job:{job}:{}", site.port), "acme": acme}));
    }
    let publish =
        [(own.http_port, 80), (own.https_port, 443)].map(|(host, port)| json!({"host": host.unwrap_or(port), "container": port}));
    let spec = json!({"server": own.server, "image": {"name": own.image}, "publish": publish, "sites": sites});
    let name = names::label(&format!("{}-sites", translator.stack), DATABASE_NAME_MAX)?;
    translator.add(ObjectRef::new(Kind::Webserver, name), &spec, project.position(&[KEY, "webserver"]));
    Ok(())
}
