//! Apps installed from the app store. Their records are retained, so that an app can be installed again with its data and
//! passwords.
//!
//! `catalogue` decides what an app consists of, and `stacks` stores, awaits and removes those objects. They are created in the
//! same commit as the app's record, so the app exists completely or not at all, even after a crash. An update of a record must
//! have the next generation, and a record cannot be deleted while its containers exist.

mod backups;
mod change;
mod create;
mod data;
mod inspect;
mod install;
mod managed;
mod procedure;
mod record;
mod request;
mod revise;
mod secrets;
mod supervise;
#[cfg(test)]
mod tests;
mod version;

pub(crate) use change::AppChange;
pub use change::RequestedChange;
pub use install::InstallStream;
pub use revise::ChangeKind;

use crate::{
    deployments::stacks::{Leftovers, Stacks},
    images::{
        apps::{ProgressSender, catalogue},
        existing_data::releases,
        stream_task,
    },
    state::app_records::OpenRecord,
    storage::{inventory::inventory, trash::Trash},
};
use admit::Actor;
use api::{
    ClusterState, Error, Name, Result,
    cluster::{
        app::{AppImageRequest, AppPart, AppRecord, GetProgress, Origin},
        server::Liveness,
    },
    collections::CollectMap as _,
    image::ImageProgress,
    object::{ObjectKind, ObjectRef, WithMetadata},
    project::{ProjectScope, local_name},
    resource::Kind,
    view::{ChangeSummary, SummaryLine},
    volume::Volume,
};
use base::supervise::Scope;
use catalogue::Packages;
use cluster::{CachedState, Cluster, Transaction};
use operation::Operations;
use plan::storage::inventory::{Cover, PieceKind};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};
use tokio::sync::mpsc;

/// The handle through which apps are installed and deleted. It is also the procedure of installations. Cheap to clone.
#[derive(Clone)]
pub struct AppStore {
    pub(crate) cluster: Cluster,
    pub(crate) operations: Operations,
    pub(crate) stacks: Stacks,
    pub(crate) scope: Scope,
    pub(crate) trash: Trash,
    pub(crate) local: Arc<Local>,
}

/// The state that exists only in this manager's memory.
#[derive(Default)]
pub(crate) struct Local {
    /// The progress streams of the clients that wait for an installation, by the key in the operation's data.
    clients: Mutex<BTreeMap<String, ProgressSender>>,
}

impl AppStore {
    /// Returns the installed apps, without their secrets.
    pub fn list(&self, scope: ProjectScope) -> Vec<WithMetadata<AppRecord>> {
        let state = self.cluster.state();
        scope.entries(&state.apps).map(|(_, record)| with_metadata(&state, record.without_secrets())).collect()
    }

    /// Returns an installed app, with its secrets.
    pub fn show(&self, name: &Name) -> Result<WithMetadata<AppRecord>> {
        let state = self.cluster.state();
        Ok(with_metadata(&state, OpenRecord::open(record::find(&state, name)?, self.cluster.keys())?.record))
    }

    /// Stores the record of an app whose containers the client creates itself.
    pub async fn put_record(&self, actor: &Actor, name: &Name, record: &AppRecord, dry_run: bool) -> Result<ChangeSummary> {
        if record.name != *name {
            return Err(Error::usage(format!("the record is of app {}, not of {name}", record.name)));
        }
        let stored = self.cluster.transact(actor, dry_run, |txn| {
            let state = txn.state();
            if state.apps.get(name).is_some_and(|stored| stored.making.is_some()) {
                return Err(
                    Error::conflict(format!("app {name} is being installed")).hint("repeat the request when that is done")
                );
            }
            record::check_unchanging(&txn.cached(), name)?;
            txn.note(format!("remember app {name}"));
            // Clear the installation marker (`making`). Only the manager may set it, because a failed installation removes
            // containers and volumes.
            txn.put(&record::admit(&state, &AppRecord { making: None, sealed: None, ..record.clone() })?)
        });
        stored.await
    }

    /// Deletes an app's record, site, backups and secrets, and its volumes unless they are to be kept.
    pub async fn delete(&self, actor: &Actor, name: &Name, keep_volumes: bool, dry_run: bool) -> Result<ChangeSummary> {
        if !keep_volumes {
            // Without the servers' reports, the check would miss volumes that are deleted afterwards.
            self.cluster.wait_for_reports().await;
        }
        let record = record::find_unused_record(&self.cluster.cached(), name)?;
        let volumes = if keep_volumes { BTreeSet::new() } else { deletable_volumes(&self.cluster.cached(), &record)? };
        let warnings = if dry_run || keep_volumes { Vec::new() } else { self.remove_volumes(actor, &record, &[]).await? };
        let deleted = self.cluster.transact(actor, dry_run, |txn| {
            let now = record::find_unused_record(&txn.cached(), name)?;
            if now.generation != record.generation {
                return Err(Error::conflict(format!("app {name} is being installed by another request")));
            }
            self.stage_delete(txn, &now, &volumes)?;
            txn.notes(warnings.iter().cloned());
            Ok(())
        });
        deleted.await
    }

    /// Like [`Self::delete`], but first removes the app's containers and databases. An interrupted request can be repeated.
    pub async fn delete_all(&self, actor: &Actor, name: &Name, keep_volumes: bool, dry_run: bool) -> Result<ChangeSummary> {
        let cached = self.cluster.cached();
        let (state, record) = (&cached.state, record::find_idle(&cached, name)?);
        let volumes = if keep_volumes { BTreeSet::new() } else { deletable_volumes(&cached, &record)? };
        let objects = |part: &AppPart| [Kind::Db.into(), ObjectKind::Container].map(|kind| ObjectRef::new(kind, &part.container));
        let pending: Vec<_> = record.parts.iter().rev().flat_map(objects).filter(|one| record::owns(state, name, one)).collect();
        let lines = || pending.iter().map(|object| SummaryLine::Action(format!("remove {object}")));
        if dry_run {
            let tried = self.cluster.transact(actor, true, |txn| {
                txn.notes(lines());
                self.stage_delete(txn, &record, &volumes)
            });
            return tried.await;
        }
        // A database's replica has a volume too, and must have stopped before that is deleted.
        let managed = name.project().entries(&state.owners).filter(|(own, _)| is_part(state, &record, own.as_str()));
        let removed = managed.map(|(own, _)| ObjectRef::new(ObjectKind::Container, own)).collect();
        let leftovers = Leftovers { removed, pending: pending.clone(), ..Leftovers::default() };
        let problems = Box::pin(self.stacks.clean_up(actor, &record::reference(name), &leftovers)).await;
        if !problems.is_empty() {
            let error = Error::failed(format!("app {name} still has parts that could not be removed"));
            return Err(Error { details: problems, ..error }.hint("repeat the command once that is resolved"));
        }
        let mut deleted = Box::pin(self.delete(actor, name, keep_volumes, false)).await?;
        deleted.extend(lines());
        Ok(deleted)
    }

    fn stage_delete(&self, txn: &mut Transaction, record: &AppRecord, volumes: &BTreeSet<String>) -> Result<()> {
        let (name, resources) = (&record.name, &self.stacks.resources);
        txn.note(format!("forget app {name}"));
        txn.notes(volumes.iter().map(|volume| format!("this also deletes volume {volume}")));
        managed::stage_unpublish(txn, name)?;
        backups::stage_delete(txn, resources, name)?;
        secrets::stage_prune(txn, resources, name)?;
        stage_disown(txn, name)?;
        txn.remove(record)
    }

    /// Pulls or builds an app's image. The last line of the progress stream is the image, or its source for a job or a dry run.
    pub fn stream_image(&self, actor: &Actor, request: AppImageRequest, dry_run: bool) -> Result<mpsc::Receiver<GetProgress>> {
        let mut app = catalogue(&request.files)?.find(&request.app).map_err(Error::from)?.clone();
        let logins = request.login.into_iter().map(|login| (app.image.clone(), login)).collect_map();
        let source = |is_packaged| if is_packaged { Origin::Packages } else { Origin::Image };
        let (state, job) = (
            self.cluster.state(),
            request
                .job
                .map(|job| api::project::LocalName::parse("job", job.as_str())?.stored(actor.scope.project()))
                .transpose()?,
        );
        if let Some(job) = &job {
            if !request.any_release {
                app.use_oldest_release();
            }
            app.keep_release(job.local(), &releases(&state, job));
        }
        if let Some((packages, asked)) = app.packages.as_mut().zip(request.release) {
            let unknown =
                || Error::usage(format!("images are made from {}, not from {asked:?}", Packages::RELEASES.join(" or ")));
            packages.release = Packages::RELEASES.into_iter().find(|release| *release == asked).ok_or_else(unknown)?;
        }
        let running = job.as_ref().and_then(|job| state.jobs.get(job)?.template.containers.first());
        let before = running.map(|container| source(local_name(&container.image.name).starts_with("app/")));
        let from = catalogue::choose_origin(&app, request.dependency, request.from, job.as_ref().zip(before))?;
        let (apps, actor) = (self.clone(), actor.clone());
        Ok(stream_task(&self.scope, GetProgress::Failed, move |progress| async move {
            if dry_run {
                return Ok(GetProgress::Chosen(from.unwrap_or(Origin::Image)));
            }
            let provider = apps.stacks.images.provider(&actor, &logins, &progress);
            if job.is_some() {
                return provider.obtain(&app, from).await.map(source).map(GetProgress::Chosen);
            }
            let name = provider.image(&app, from).await?;
            let image = admit::image::find(&apps.cluster.state(), &name)?.clone();
            Ok(GetProgress::Image { name, progress: ImageProgress::Done { image: Box::new(image) } })
        }))
    }

    /// Deletes an app's volumes, except those in `kept`. Skips servers that have left the cluster. Returns the warnings.
    async fn remove_volumes(&self, actor: &Actor, record: &AppRecord, kept: &[String]) -> Result<Vec<SummaryLine>> {
        let (volumes, mut warnings) = (&self.stacks.volumes, Vec::new());
        // A manager that has just started does not know yet which servers have the data.
        self.cluster.wait_for_reports().await;
        for part in &record.parts {
            let servers = data_servers(&self.cluster.state(), part);
            let deleted = part.volumes.keys().filter(|name| !kept.contains(name));
            warnings.extend(deleted.clone().flat_map(|name| unreachable_data(&self.cluster.state(), part, name)));
            for name in deleted.filter(|_| !servers.is_empty()) {
                if self.cluster.state().volumes.contains_key(name) {
                    warnings.extend(
                        Box::pin(volumes.delete_volume(actor, name, None, false))
                            .await?
                            .warnings
                            .into_iter()
                            .map(SummaryLine::Warning),
                    );
                    continue;
                }
                let gone = volumes.remove_data(actor, &Volume { name: name.clone(), ..Volume::default() }, &servers).await;
                warnings.extend(gone.map_err(|error| Error { message: format!("volume {name}: {}", error.message), ..error })?);
            }
        }
        Ok(warnings)
    }
}

fn with_metadata(state: &ClusterState, record: AppRecord) -> WithMetadata<AppRecord> {
    WithMetadata { metadata: state.metadata_of(&record::reference(&record.name)), object: record }
}

/// Whether a container is one of an app's parts, or belongs to one of its managed databases.
fn is_part(state: &ClusterState, record: &AppRecord, container: &str) -> bool {
    let name = state.owners.get(container).map_or(container, |(_, resource)| resource.as_str());
    record.parts.iter().any(|part| part.container.as_str() == name)
}

/// Returns the volumes that go with an app. Fails if another workload mounts one of them, or if a claim retains it.
fn deletable_volumes(cached: &CachedState, record: &AppRecord) -> Result<BTreeSet<String>> {
    let (all, mut names) = (inventory(cached, ProjectScope::One(record.name.project())), BTreeSet::new());
    for part in &record.parts {
        let servers = data_servers(&cached.state, part);
        for piece in part.volumes.keys().filter(|_| !servers.is_empty()).flat_map(|name| all.volumes_named(name)) {
            if piece.kind == PieceKind::RegisteredVolume || piece.server.as_ref().is_some_and(|own| servers.contains(own)) {
                piece.check_covered(Cover::Owner, |user| is_part(&cached.state, record, &user.name))?;
                names.insert(piece.name);
            }
        }
    }
    Ok(names)
}

/// Returns the servers that may have the volumes of one of an app's containers.
fn data_servers(state: &ClusterState, part: &AppPart) -> Vec<Name> {
    let may_have_data = |server: &Name| match state.liveness(server) {
        Liveness::Alive => true,
        // The deletion then fails, instead of leaving the data behind without its passwords.
        Liveness::AgentAway | Liveness::Unknown => part.volumes.keys().any(|name| reports_volume(state, server, name)),
        Liveness::Lost => false,
    };
    let is_home = |server: &&Name| part.server.as_ref() == Some(*server) || may_be_anywhere(part) && may_have_data(server);
    state.servers.keys().filter(is_home).cloned().collect()
}

/// Whether any server may have a part's data. The server of a newly created container may not be recorded yet, and a managed
/// database also leaves data on the servers of its replicas and former primaries.
fn may_be_anywhere(part: &AppPart) -> bool {
    part.server.is_none() || part.volumes.contains_key(&api::primitives::name::database_volume(&part.container))
}

fn reports_volume(state: &ClusterState, server: &Name, volume: &str) -> bool {
    state.reports.get(server).is_some_and(|report| report.usage.volumes.contains(volume))
}

/// Returns a warning for each lost server that keeps its copy of a part's volume, because the deletion skips that server.
fn unreachable_data(state: &ClusterState, part: &AppPart, volume: &str) -> Vec<SummaryLine> {
    let reached = data_servers(state, part);
    let is_skipped = |server: &&Name| may_be_anywhere(part) && !reached.contains(server) && reports_volume(state, server, volume);
    let warning = |server| format!("volume {volume} stays on {server}, which is lost; delete it there when the server is back");
    state.servers.keys().filter(is_skipped).map(warning).map(SummaryLine::warning).collect()
}

/// Removes an app as the owner of the objects that outlive it, such as a container that its record no longer lists.
fn stage_disown(txn: &mut Transaction, name: &Name) -> Result<()> {
    let (state, app) = (txn.state(), record::reference(name));
    let is_app = |owner: &ObjectRef| (owner.kind, &owner.name) == (app.kind, &app.name);
    let mut owned = state.metadata.values().filter(|metadata| metadata.owner.as_ref().is_some_and(is_app));
    owned.try_for_each(|owned| txn.edit_metadata(&owned.reference(), |metadata| metadata.owner = None))
}
