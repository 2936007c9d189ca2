//! `roost compose down`: removes the services that a project's files enable, and the stack once it has no others.

use super::{
    Session, containers,
    deployed::{self, Deployed},
    disk::Disk,
    load, names, refuse, state,
};
use crate::{client::change::print_planned_action, output::message, stack_client};
use api::{
    Name, Result, Span,
    object::{ObjectKind, ObjectRef},
    path,
    resource::Kind,
    stack::{
        StackObject, StackRequest,
        services::{check_whole_pods, is_directory_volume, objects_of},
    },
    view::{ChangeSummary, JobView, VolumeView},
    volume::anonymous::Slot,
};
use clap::Args;
use compose::{
    Project,
    translate::{self, PROJECT_LABEL, Translation, references},
};
use std::collections::BTreeSet;

/// Remove the services and networks of a project
///
/// Volumes and managed databases stay unless --volumes is given, and mounted directories always stay. With -p and without -f,
/// the services of all files and profiles are removed.
///
/// Example: roost compose down
#[derive(Args, Default)]
pub struct DownArgs {
    /// Remove only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Also delete the volumes that only these services use, and the whole project's managed databases
    #[arg(short, long)]
    volumes: bool,
    /// Also remove the services that the files no longer have, and the containers of runs; their volumes stay
    #[arg(long)]
    remove_orphans: bool,
    /// Time between the stop signal and the kill (default: each service's stop_grace_period)
    #[arg(short, long, value_name = "DURATION")]
    timeout: Option<Span>,
    #[arg(long, hide = true)]
    rmi: Option<String>,
}

/// One `down` command, with what the files and the cluster have.
struct Down<'a> {
    session: &'a Session,
    args: &'a DownArgs,
    stack: Deployed,
    /// The files that limit the command. Without them, it applies to the whole stack.
    project: Option<Project>,
    /// The translation of those files, unless it fails.
    translation: Option<Translation>,
    /// The volumes that the files mark as external.
    external: BTreeSet<String>,
}

const fn holds_data(object: &ObjectRef) -> bool {
    matches!(object.kind, ObjectKind::Volume | ObjectKind::Other(Kind::Db))
}

fn declares(project: &Project, service: &str) -> bool {
    project.model.services.contains_key(service) || project.disabled_services.contains_key(service)
}

impl<'a> Down<'a> {
    async fn load(session: &'a Session, args: &'a DownArgs) -> Result<Self> {
        let (client, options) = (&session.client, &session.options);
        let (name, project) = load::identify(session).await?;
        let declared = project.iter().flat_map(|project| project.model.volumes.values());
        let external = declared.filter(|volume| volume.external).map(|volume| volume.name.clone()).collect();
        let mut project = project.filter(|_| options.name.is_none() || !options.files.is_empty());
        let is_disabled = |service: &&String| project.as_ref().is_some_and(|own| own.disabled_services.contains_key(*service));
        let services: Vec<String> = args.services.iter().filter(is_disabled).cloned().collect();
        if !services.is_empty() {
            let options =
                compose::Options { services, keep_unnamed_services: true, skip_service_env_files: true, ..options.clone() };
            names::assign(client, project.insert(load::project(&options, &Disk::default())?)).await?;
        }
        let translation = project.as_ref().and_then(|project| translate::translate(project, &Disk::default()).ok());
        Ok(Self { session, args, stack: Deployed::fetch(client, &name).await?, project, translation, external })
    }

    fn selects(&self, service: &str) -> bool {
        if self.args.services.is_empty() {
            return self.project.as_ref().is_none_or(|project| project.model.services.contains_key(service));
        }
        self.args.services.iter().any(|named| named == service)
    }

    /// Returns the jobs of the selected services, and the orphans that go too.
    fn jobs(&self) -> Result<(Vec<&JobView>, Vec<&JobView>)> {
        for service in
            self.args.services.iter().filter(|service| !self.project.as_ref().is_some_and(|own| declares(own, service)))
        {
            self.stack.job_of(service)?;
        }
        let (mut selected, mut orphans) = (Vec::new(), Vec::new());
        for job in &self.stack.jobs {
            let services = deployed::services(job);
            let is_orphan = self.project.as_ref().is_some_and(|own| !services.iter().any(|service| declares(own, service)));
            if services.iter().any(|service| self.selects(service)) {
                selected.push(job);
            } else if is_orphan && self.args.remove_orphans {
                orphans.push(job);
            } else if self.args.services.is_empty() {
                let why = if is_orphan { "the files do not have it; see --remove-orphans" } else { "its profile is not active" };
                message::note(&format!("the service {} stays, because {why}", services[0]));
            }
        }
        check_whole_pods(selected.iter().flat_map(|job| deployed::services(job)), &self.args.services)?;
        Ok((selected, orphans))
    }

    /// Returns the volumes to delete, unless something else uses them.
    async fn volumes(&self, jobs: &[&JobView]) -> Result<Vec<VolumeView>> {
        if !self.args.volumes {
            return Ok(Vec::new());
        }
        let name = self.project.as_ref().map(|own| own.model.name.as_str()).or(load::given_name(&self.session.options));
        let name = name.unwrap_or_default();
        let keys = names::fetch(&self.session.client, &self.stack.name).await?.own.keys;
        let reserved = keys.iter().filter(|(_, key)| self.selects(key)).filter_map(|(object, _)| object.strip_prefix("job/"));
        let mut owners: BTreeSet<&str> = jobs.iter().map(|job| job.spec.name.as_str()).chain(reserved).collect();
        let mut declared = BTreeSet::new();
        if let Some(project) = &self.project {
            for service in project.model.services.keys().filter(|service| self.selects(service)) {
                declared.extend(project.named_volumes(service).into_iter().chain(project.anonymous_volumes(service)));
                let translated = self.translation.iter().flat_map(|own| &own.jobs);
                owners.extend(translated.filter(|job| job.runs(service)).map(|job| job.name.as_str()));
            }
        }
        let is_selected = |volume: &VolumeView| match Slot::from_volume_name(&volume.name) {
            Some(slot) => owners.contains(slot.job),
            None if self.project.is_some() => declared.contains(&volume.name),
            None => {
                let is_mounted = jobs.iter().any(|job| volume.used_by.contains(&job.spec.name));
                self.is_of_stack(volume) && (is_mounted || self.args.services.is_empty())
            }
        };
        let is_directory = |volume: &str| {
            is_directory_volume(name, volume)
                && self.translation.as_ref().is_none_or(|own| own.places.iter().any(|place| place.source == volume))
        };
        let mut all: Vec<VolumeView> = self.session.client.get(path::VOLUMES).await?;
        all.retain(|volume| is_selected(volume) && !is_directory(&volume.name) && !self.external.contains(&volume.name));
        Ok(all)
    }

    fn owns(&self, volume: &VolumeView) -> bool {
        self.stack.objects.contains(&ObjectRef::new(ObjectKind::Volume, &volume.name))
    }

    fn is_of_stack(&self, volume: &VolumeView) -> bool {
        let label = volume.record.as_ref().and_then(|record| record.labels.get(PROJECT_LABEL));
        self.owns(volume) || label.is_some_and(|label| label == self.stack.name.as_str())
    }

    /// Returns the objects that go with these jobs and volumes. The manager keeps those that something still uses.
    fn removed(&self, jobs: &[&JobView], volumes: &[VolumeView]) -> BTreeSet<ObjectRef> {
        let mut all: BTreeSet<_> =
            jobs.iter().flat_map(|job| references(&job.spec.template).chain(objects_of(&job.spec.name))).collect();
        if self.args.services.is_empty() {
            all.extend(self.translation.iter().flat_map(|own| &own.resources).map(StackObject::reference));
            all.extend(self.stack.objects.iter().filter(|_| self.project.is_none()).cloned());
        }
        // Services that stay may use a database.
        let deletes_databases = self.args.volumes && jobs.len() == self.stack.jobs.len();
        all.retain(|object| match object.kind {
            ObjectKind::Other(Kind::Db) => deletes_databases,
            // A generated secret may be needed for data that stays.
            kind => !matches!(kind, ObjectKind::Volume | ObjectKind::Other(Kind::Secret)),
        });
        all.extend(volumes.iter().map(|volume| ObjectRef::new(ObjectKind::Volume, &volume.name)));
        all
    }

    fn options(&self, remove_data: bool) -> stack_client::Options {
        stack_client::Options { dry_run: self.session.dry_run, yes: true, remove_data, is_compose: true, ..Default::default() }
    }

    /// Removes the stack's objects for which `goes` holds.
    async fn remove(&self, goes: impl Fn(&ObjectRef) -> bool, remove_data: bool) -> Result<u8> {
        let keep: Vec<ObjectRef> = self.stack.objects.iter().filter(|object| !goes(object)).cloned().collect();
        if keep.len() == self.stack.objects.len() {
            return Ok(0);
        }
        let request = StackRequest { keep, ..StackRequest::default() };
        stack_client::submit(&self.session.client, &self.stack.name, request, &self.options(remove_data)).await
    }

    /// Deletes the stack, and of its data only what is in `removed`.
    async fn delete_stack(&self, removed: &BTreeSet<ObjectRef>) -> Result<u8> {
        let keeps_data = self.stack.objects.iter().any(|object| holds_data(object) && !removed.contains(object));
        if self.args.volumes && keeps_data {
            // A deletion removes all data or none, so a change removes that part first.
            let goes = |one: &ObjectRef| removed.contains(one) || !holds_data(one) && one.kind != ObjectKind::Other(Kind::Secret);
            let code = self.remove(goes, true).await?;
            if code != 0 {
                return Ok(code);
            }
        }
        stack_client::delete(&self.session.client, &self.stack.name, &self.options(self.args.volumes && !keeps_data)).await
    }

    /// Deletes the volumes that the removal of these jobs has not covered, such as those that an earlier `down` has kept.
    async fn delete_remaining(&self, volumes: &[VolumeView], jobs: &[Name]) -> Result<u8> {
        let mut code = 0;
        for volume in volumes {
            let VolumeView { name, server, used_by, metadata, .. } = volume;
            if let Some(user) = used_by.iter().find(|user| !jobs.contains(user)) {
                message::note(&format!("volume {name} stays, because {user} uses it"));
                continue;
            }
            // A volume without a record names its server as its owner.
            let owner = metadata.as_ref().and_then(|own| own.owner.as_ref());
            let has_owner = self.owns(volume) || owner.is_some_and(|owner| owner.kind != ObjectKind::Server);
            if has_owner || Slot::from_volume_name(name).is_some() && !used_by.is_empty() && !self.session.dry_run {
                continue;
            }
            if self.session.dry_run {
                code = print_planned_action(&format!("delete volume {name}"))?;
                continue;
            }
            let query = server.as_ref().map(|server| format!("?server={server}")).unwrap_or_default();
            let route = format!("{}/{}{query}", path::VOLUMES, path::segment(name));
            match self.session.client.delete::<_, ChangeSummary>(&route, &()).await {
                Err(error) if error.kind != api::Kind::NotFound => return Err(error),
                _ => message::done(&format!("deleted volume {name}")),
            }
        }
        Ok(code)
    }
}

pub async fn run(session: &Session, args: DownArgs) -> Result<u8> {
    refuse(&[(args.rmi.is_some(), "--rmi", "to delete the images that nothing uses, use: roost image prune")])?;
    let down = Down::load(session, &args).await?;
    let (mut jobs, orphans) = down.jobs()?;
    let of_runs = if args.remove_orphans {
        containers::remove_one_offs(session, &down.stack.name, args.services.is_empty()).await?
    } else {
        containers::note_one_offs(session, &down.stack.name).await.map(|()| 0)?
    };
    if !session.dry_run {
        containers::leftovers::delete_volumes(&session.client, &down.stack.name).await?;
    }
    let volumes = down.volumes(&jobs).await?;
    jobs.extend(orphans.iter().copied());
    let job_names: Vec<Name> = jobs.iter().map(|job| job.spec.name.clone()).collect();
    if args.timeout.is_some() && !jobs.is_empty() && !session.dry_run {
        state::stop_jobs(session, &down.stack.name, job_names.clone(), args.timeout).await?;
    }
    if args.volumes && !session.dry_run {
        // Orphans go first, so that they keep their anonymous volumes.
        down.remove(|object| orphans.iter().any(|job| objects_of(&job.spec.name).contains(object)), false).await?;
    }
    let removed = down.removed(&jobs, &volumes);
    let is_workload =
        |one: &&ObjectRef| matches!(one.kind, ObjectKind::Job | ObjectKind::Container | ObjectKind::Other(Kind::Manifest));
    let code = if !down.stack.exists {
        message::note(&format!("the project {} has no services in this cluster", down.stack.name));
        0
    } else if args.services.is_empty() && down.stack.objects.iter().filter(is_workload).all(|one| removed.contains(one)) {
        down.delete_stack(&removed).await?
    } else {
        down.remove(|object| removed.contains(object), args.volumes).await?
    };
    if code != 0 && !session.dry_run {
        return Ok(code);
    }
    Ok(code.max(of_runs).max(down.delete_remaining(&volumes, &job_names).await?))
}
