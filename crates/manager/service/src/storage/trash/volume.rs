//! Restores entries of the trash as volumes. A restore never replaces a volume that exists.

use super::{CONFIRM_TIMEOUT, Trash, entries::Found};
use crate::storage::{
    database_volumes,
    volumes::{Selector, stage_state},
};
use admit::{Actor, access::Protected, volume as admission};
use api::{
    ClusterState, Error, Result, Timestamp,
    cluster::event::EventReason,
    object::{ObjectKind, ObjectRef},
    primitives::name::database_volume,
    project::LocalName,
    resource::Spec,
    trash::{Destination, Passwords, TrashKind, TrashRestore},
    view::{ChangeSummary, SummaryLine},
    volume::{Storage, Volume, request::CloneVolume},
};
use cluster::{CachedState, Transaction, clock};
use plan::storage::inventory::database_name;
use std::sync::Arc;

/// The prefixes of the labels and annotations by which the entrances recognise their volumes.
const OWNERS_KEYS: [&str; 4] = ["com.docker.compose.", "com.docker.stack.", "roost/", "autopilot/"];

/// Fails if a restored volume would replace another one, or be mistaken for it. Unregistered volumes may share a name across
/// servers, as those of a job's instances do.
fn check_free(state: &ClusterState, actor: &Actor, found: &Found, name: &str) -> Result<()> {
    admission::check_name("volume", name)?;
    admission::check_not_busy(state, name)?;
    Protected::from_actor(state, actor, actor.scope.project()).check_volume(name)?;
    let may_share = name == found.entry.name && found.definition.volume.is_none();
    let collides = admission::views_named(state, name).into_iter().any(|view| {
        !may_share || view.record.is_some() || !view.used_by.is_empty() || view.server.as_ref() == Some(&found.server)
    });
    if collides {
        return Err(Error::conflict(format!("volume {name} exists already"))
            .hint(format!("delete it first, or choose another name: roost trash restore {} --as NAME", found.entry.id)));
    }
    Ok(())
}

/// Returns the stored name of a restored volume. For a database's volume, the user names the new instance.
fn chosen_name(actor: &Actor, found: &Found, name: &str) -> Result<String> {
    if found.definition.passwords.db().is_none() {
        return actor.scope.project().qualify(name);
    }
    let instance = LocalName::parse("db", name.strip_suffix(".db").unwrap_or(name))?;
    Ok(database_volume(&instance.stored(actor.scope.project())?))
}

/// Returns an entry as it is restored under a name. Under a new one, nothing ties it to its Compose project, claim or application.
/// A database then becomes a separate instance with the same users, but without the replica and the published ports.
fn renamed(found: &Found, name: &str) -> Found {
    let mut found = found.clone();
    if name == found.entry.name {
        return found;
    }
    let definition = Arc::make_mut(&mut found.definition);
    let labels = definition.volume.iter_mut().map(|volume| &mut Arc::make_mut(volume).labels);
    for all in labels.chain([&mut definition.labels, &mut definition.annotations]) {
        all.retain(|key, _| !OWNERS_KEYS.iter().any(|prefix| key.starts_with(prefix)));
    }
    if let Some((mut record, instance)) = definition.passwords.database.clone().zip(database_name(name)) {
        if let Spec::Db(db) = &mut record.spec {
            (db.replica, db.failover, db.publish) = (None, Default::default(), Vec::new());
        }
        record.name = instance;
        definition.passwords = Passwords { database: Some(record), ..Passwords::default() };
        name.clone_into(&mut found.entry.name);
    }
    found
}

/// Returns the new record of a volume that had one. Its copies start again.
fn new_record(state: &ClusterState, found: &Found, name: &str, now: Timestamp) -> Option<Volume> {
    let old = found.definition.volume.as_ref()?;
    let others = old.copies.keys().chain(&old.holder).filter(|one| **one != found.server && state.servers.contains_key(*one));
    Some(Volume {
        name: name.to_owned(),
        created: now,
        storage: old.storage.clone(),
        labels: old.labels.clone(),
        holder: (!old.capabilities().shared).then(|| found.server.clone()),
        epoch: 1,
        schedule: old.schedule,
        replication: old.replication,
        copies: others.take(old.copies.len()).map(|server| (server.clone(), None)).collect(),
        ..Volume::default()
    })
}

/// Stages everything that follows the return of a volume's data.
fn stage_restored(txn: &mut Transaction, found: &Found, name: &str) -> Result<()> {
    let (mut next, object) = (txn.state(), ObjectRef::new(ObjectKind::Volume, name));
    txn.note(format!("restore volume {name} from the trash"));
    if let Some(volume) = new_record(&next, found, name, txn.now()) {
        if next.volumes.insert(name.to_owned(), Arc::new(volume)).is_some() {
            return Err(Error::conflict(format!("volume {name} was created meanwhile")));
        }
        stage_state(txn, &next)?;
        txn.edit_metadata(&object, |metadata| {
            metadata.labels.extend(found.definition.labels.clone());
            metadata.annotations.extend(found.definition.annotations.clone());
        })?;
    }
    if found.entry.kind == TrashKind::Copy {
        txn.warn(format!("this was the copy on {}, which may lack the last writes", found.server));
    } else {
        database_volumes::stage_restored(txn, name, &found.server)?;
    }
    txn.event(object, EventReason::Restored, "restored from the trash");
    txn.delete(found.key())
}

impl Trash {
    /// Restores a volume. The passwords come first and the record last, so an interruption leaves no data without its passwords,
    /// and no record without its data.
    pub(super) async fn restore_volume(
        &self,
        actor: &Actor,
        found: &Found,
        name: Option<&str>,
        dry_run: bool,
    ) -> Result<ChangeSummary> {
        let name = &name.map_or_else(|| Ok(found.entry.name.clone()), |name| chosen_name(actor, found, name))?;
        check_free(&self.cluster.state(), actor, found, name)?;
        let found = &renamed(found, name);
        if found.definition.volume.is_none() && found.definition.size.is_some() {
            self.check_quota(actor, found, name).await?;
        }
        let stage_passwords = |txn: &mut Transaction| self.stage_passwords(txn, found, name);
        let tried =
            self.cluster.transact(actor, true, |txn| stage_restored(txn, found, name).and_then(|()| stage_passwords(txn)));
        let mut said = tried.await?;
        if !dry_run {
            self.cluster.transact(actor, false, stage_passwords).await?;
            self.restore_data(found, Destination::Volume(name.clone())).await?;
            said.revision = self.cluster.transact(actor, false, |txn| stage_restored(txn, found, name)).await?.revision;
            self.wait_for_report(found, name).await;
        }
        if *name == found.entry.name && found.entry.kind == TrashKind::Volume {
            self.restore_owner(actor, found, &mut said, dry_run).await?;
        }
        Ok(ChangeSummary { unchanged: false, ..said })
    }

    /// Creates a volume's database again, unless an app or a stack does that.
    async fn restore_owner(&self, actor: &Actor, found: &Found, said: &mut ChangeSummary, dry_run: bool) -> Result<()> {
        let passwords = &found.definition.passwords;
        match (&passwords.app, &passwords.stack, passwords.database.as_ref().zip(passwords.db())) {
            (Some(app), ..) => {
                said.summary.push(format!("to use it, restore all volumes of app {}, and install that again", app.name))
            }
            (_, Some(stack), _) => {
                said.summary.push(format!("to use it, restore all volumes of stack {stack}, and deploy that again"))
            }
            (_, _, Some((record, db))) => {
                let name = &record.name;
                match self.cluster.transact(actor, dry_run, |txn| self.stage_database(txn, name, db, &found.server)).await {
                    Ok(created) => {
                        said.summary.extend(created.summary);
                        said.warnings.extend(created.warnings);
                    }
                    Err(error) => {
                        let problem = format!("db {name} must be added again on {}: {}", found.server, error.message);
                        if !dry_run {
                            return Err(Error::failed(format!("volume {} is restored, but {problem}", found.entry.name)));
                        }
                        said.extend([SummaryLine::warning(problem)]);
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks the project's quota for a volume that gets no record.
    async fn check_quota(&self, actor: &Actor, found: &Found, name: &str) -> Result<()> {
        let storage = Storage { size: found.definition.size, ..Storage::default() };
        let volume = Volume { name: name.to_owned(), created: clock::now(), storage, ..Volume::default() };
        self.volumes.check_quota(actor, &volume).await
    }

    /// Waits briefly until the server reports a volume, so that the user's next command finds it.
    pub(super) async fn wait_for_report(&self, found: &Found, name: &str) {
        let is_reported =
            |cached: &CachedState| cached.state.reports.get(&found.server)?.usage.volumes.contains(name).then_some(());
        if found.reference().shared.is_none() {
            let _ = tokio::time::timeout(CONFIRM_TIMEOUT, self.cluster.wait_for(is_reported)).await;
        }
    }

    /// Puts a volume's replaced data back, or clones it to a new volume.
    pub(super) async fn restore_replaced(
        &self,
        actor: &Actor,
        found: &Found,
        name: Option<&str>,
        dry_run: bool,
    ) -> Result<ChangeSummary> {
        let (volume, snapshot) = found.entry.name.split_once('@').unwrap_or_default();
        let selector = Selector { name: volume.to_owned(), server: Some(found.server.clone()) };
        let Some(name) = name else { return self.volumes.restore_snapshot(actor, &selector, snapshot, dry_run).await };
        let clone = CloneVolume { name: actor.scope.project().qualify(name)?, snapshot: Some(snapshot.to_owned()) };
        self.volumes.clone_volume(actor, &selector, clone, dry_run).await
    }

    /// Fails unless the caller may copy an entry's files to a new volume.
    pub(super) async fn check_copy(&self, actor: &Actor, found: &Found, volume: &str) -> Result<()> {
        let state = self.cluster.state();
        check_may_read(&state, actor, found)?;
        check_free(&state, actor, found, volume)?;
        self.check_quota(actor, found, volume).await
    }

    /// Copies the files of a container or an instance to a new volume.
    pub(super) async fn restore_files(
        &self,
        actor: &Actor,
        found: &Found,
        request: &TrashRestore,
        dry_run: bool,
    ) -> Result<ChangeSummary> {
        let (from, path) = (&found.entry.name, request.path.as_deref().unwrap_or("/"));
        let Some(name) = &request.name else {
            return Err(Error::usage(format!("the files of {from} are restored to a new volume, which needs a name"))
                .hint(format!("roost trash restore {} --as NAME", found.entry.id)));
        };
        if !path.starts_with('/') || path.contains(char::is_control) {
            return Err(Error::usage("the path must be an absolute one, such as /app/uploads"));
        }
        let volume = actor.scope.project().qualify(name)?;
        self.check_copy(actor, found, &volume).await?;
        if !dry_run {
            let to = || Destination::Files { path: path.to_owned(), volume: volume.clone() };
            // The volume would hide the image's files at that path. The written files must return even if the image is gone.
            let image = image_of(&self.cluster.state(), found).filter(|_| !path.trim_matches('/').is_empty());
            let is_filled = match image {
                Some(image) => self.restore_over_image(found, &image, to()).await.is_ok(),
                None => false,
            };
            if !is_filled {
                self.restore_data(found, to()).await?;
            }
            self.volumes.record_event(actor, &volume, EventReason::Restored, format!("restored from the files of {from}"));
            self.wait_for_report(found, &volume).await;
        }
        let summary = vec![format!("copy {path} of {from} to volume {volume} on {}", found.server)];
        Ok(ChangeSummary { summary, ..ChangeSummary::default() })
    }
}

/// Returns the image digest of the container that wrote an entry's files, or the present one of its job. A pod with several
/// containers has none.
fn image_of(state: &ClusterState, found: &Found) -> Option<String> {
    let job = found.entry.name.split_once('/').and_then(|(job, _)| state.jobs.get(job));
    let template = found.definition.container.as_ref().map(|spec| &spec.template).or(job.map(|job| &job.template))?;
    let [only] = &template.containers[..] else { return None };
    only.image.digest.clone().filter(|_| found.entry.kind != TrashKind::Dump)
}

/// Fails unless the caller could have entered the container that wrote an entry's files.
fn check_may_read(state: &ClusterState, actor: &Actor, found: &Found) -> Result<()> {
    if actor.is_admin() {
        return Ok(());
    }
    let job = found.entry.name.split_once('/').and_then(|(job, _)| state.jobs.get(job));
    match (&found.definition.container, job.filter(|job| job.created <= found.entry.deleted)) {
        (Some(spec), _) => actor.may_control(&spec.template),
        (_, Some(job)) => Protected::from_actor(state, actor, job.name.project()).check_workload(&job.name),
        _ => Err(Error::not_allowed(format!(
            "the rights that {} had are not known, so only an administrator may restore its files",
            found.entry.name
        ))),
    }
}
