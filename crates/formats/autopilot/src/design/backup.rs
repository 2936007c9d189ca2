//! The application's backups: one for the main job with its volumes, and one for each database and each other volume.

use super::{
    draft::{Draft, label},
    volumes,
};
use crate::{
    choices::{Choices, NONE},
    cluster::Deployed,
    facts::Facts,
};
use api::{
    Name, Result,
    backup::{Location, Subject},
    object::ObjectKind,
    resource::{Backup, Kind, Secret},
    stack::{StackObject, generated::GENERATE},
};
use serde::Deserialize as _;
use serde_json::json;
use std::collections::BTreeSet;

/// The annotation that tells Autopilot's backups from those that a Compose file declares.
const MARK: &str = "autopilot/backup";

fn earlier(deployed: &Deployed) -> impl Iterator<Item = (&StackObject, Backup)> {
    let own = deployed.of_kind(Kind::Backup).filter(|object| object.annotations.contains_key(MARK));
    own.filter_map(|object| Some((object, Backup::deserialize(&object.spec).ok()?)))
}

/// Returns the repository of an application's backups: the one that the flags name, or that of earlier runs, or the default.
pub fn repository(name: &Name, choices: &Choices, deployed: &Deployed) -> String {
    let known = choices.backup_to.clone().filter(|to| to != NONE).or_else(|| Some(earlier(deployed).next()?.1.to));
    known.unwrap_or_else(|| format!("{}{name}", Backup::LOCAL_PREFIX))
}

/// Returns what has to be saved, apart from what the source's own backups save.
fn subjects(draft: &Draft) -> Result<Vec<Subject>> {
    let of_main: BTreeSet<&str> = draft.main.definition.template.volumes().collect();
    let others = draft.others.iter().filter(|job| job.is_service()).flat_map(|job| job.definition.template.volumes());
    let is_own = |name: &&str| !of_main.contains(name) && draft.all(ObjectKind::Volume).any(|volume| volume.name == *name);
    let volumes = others.filter(is_own).collect::<BTreeSet<_>>().into_iter().map(|name| Ok(Subject::Volume(name.to_owned())));
    let databases = draft.all(Kind::Db).map(|db| Name::parse("db", &db.name).map(Subject::Db));
    let mut all =
        [Ok(Subject::Job(draft.main.name.clone()))].into_iter().chain(databases).chain(volumes).collect::<Result<Vec<_>>>()?;
    all.retain(|subject| draft.all(Kind::Backup).all(|declared| declared.spec["subject"] != json!(subject)));
    Ok(all)
}

/// Keeps the backups of earlier runs whose subjects still exist, and names the data that has none.
fn keep_earlier(draft: &mut Draft, facts: &Facts) -> Result<()> {
    let has_volumes = draft.main.definition.template.volumes().next().is_some();
    for subject in subjects(draft)? {
        match earlier(&facts.cluster.own).find(|(_, spec)| spec.subject == subject) {
            Some((object, _)) => draft.put(object.clone()),
            None if matches!(subject, Subject::Job(_)) && !has_volumes => {}
            None => draft.explain("backup", format!("none of {subject}; to add it: roost autopilot --name {}", facts.name)),
        }
    }
    Ok(())
}

/// Names the backup of a subject. It avoids the names of others' backups, which the stack would adopt and overwrite.
fn name_for(subject: &Subject, draft: &Draft, facts: &Facts) -> Result<Name> {
    let is_drafted = |name: &str| draft.all(Kind::Backup).any(|other| other.name == name);
    let own = || earlier(&facts.cluster.own);
    if let Some((object, _)) = own().find(|(object, spec)| spec.subject == *subject && !is_drafted(&object.name)) {
        return Name::parse("backup", &object.name);
    }
    let is_foreign =
        |name: &str| facts.cluster.backups.iter().any(|other| other == name) && own().all(|(object, _)| object.name != name);
    let mut name = label(subject.name())?;
    if is_drafted(name.as_str()) {
        name = label(&subject.to_string())?;
    }
    let mut number = 1_u32;
    while is_drafted(name.as_str()) || is_foreign(name.as_str()) {
        number += 1;
        name = label(&format!("{}-{number}", subject.name()))?;
    }
    Ok(name)
}

/// Adds the backups, and returns the names of those that have not run yet.
pub fn add(draft: &mut Draft, facts: &Facts) -> Result<Vec<Name>> {
    if facts.choices.backup_to.as_deref() == Some(NONE) {
        draft.explain("backup", "none, because --backup-to says so");
        return Ok(Vec::new());
    }
    let Some(keys) = &facts.keys else { return keep_earlier(draft, facts).map(|()| Vec::new()) };
    if !facts.cluster.may_back_up && facts.choices.backup_to.is_none() && earlier(&facts.cluster.own).next().is_none() {
        draft.explain("backup", "none, because only administrators create backups");
        return Ok(Vec::new());
    }
    let to = repository(&facts.name, &facts.choices, &facts.cluster.own);
    volumes::place(draft, facts, &Location::parse(&to)?);
    // A proof starts its copy without a network, where a program that needs another part cannot become healthy.
    let has_database = draft.all(Kind::Db).next().is_some() || facts.choices.valkey == Some(true);
    let is_alone = (draft.others.is_empty() || draft.processes.is_some()) && !has_database;
    let (all, mut fresh) = (subjects(draft)?, Vec::new());
    for subject in &all {
        let name = name_for(subject, draft, facts)?;
        let before = earlier(&facts.cluster.own).find(|(object, _)| object.name == name.as_str());
        let (mut annotations, mut spec) = match before {
            Some((object, spec)) => (object.annotations.clone(), spec),
            None => ([(MARK.to_owned(), "yes".to_owned())].into(), Backup::new(subject.clone(), String::new())),
        };
        let is_new = spec.to.is_empty();
        // Each backup keeps its own repository, which `backup set` may have changed, unless a flag names one.
        let to = if is_new || facts.choices.backup_to.is_some() { to.clone() } else { spec.to.clone() };
        if spec.to != to || spec.subject != *subject {
            (spec.subject, spec.to, spec.credentials, spec.known_hosts) = (subject.clone(), to, None, None);
            (spec.s3_region, spec.s3_lookup) = (None, None);
            fresh.extend((!spec.paused).then(|| name.clone()));
        }
        keys.apply(&mut spec);
        if is_new && spec.passphrase == Secret::default() {
            annotations.insert(GENERATE.to_owned(), "passphrase".to_owned());
        }
        if !is_alone && !matches!(subject, Subject::Db(_)) {
            spec.hooks.check.get_or_insert_with(|| NONE.to_owned());
        }
        draft.put(StackObject { annotations, ..StackObject::new(Kind::Backup, name.as_str(), json!(spec)) });
    }
    let saved: Vec<String> = all.iter().map(ToString::to_string).collect();
    if saved.is_empty() {
        draft.explain("backup", "those of the Compose file");
        return Ok(fresh);
    }
    draft.explain("backup", format!("{} to {to}, with a test restore after each run", saved.join(", ")));
    if to.starts_with(Backup::LOCAL_PREFIX) {
        draft.explain("backup", "that directory is lost with its server; --backup-to names a safer place");
    }
    Ok(fresh)
}
