//! Restores a volume, container or database in a running cluster. Nothing is replaced before all data is fetched and verified.

use super::{Job, instance, session::Session};
use crate::{
    admit, clock,
    http::write::{Decision, change},
};
use api::{
    Error, Name, Result, Snapshot,
    backup::{
        BackupRestore, Point, Subject,
        contents::{self, Contents, Workload},
        session::{Order, Task},
    },
    image::ImageRecord,
    key,
    plan::Owner,
    report::Phase,
    spec::{ContainerSpec, Power},
};
use plan::backup::{copy, survey};
use std::collections::BTreeMap;

/// A restore that nothing stands against.
pub struct Restore {
    point: Point,
    /// The restic snapshot that has the data.
    snapshot: String,
    target: Subject,
    server: Name,
    /// The new name of each volume, by its name in the snapshot.
    volumes: BTreeMap<String, String>,
    /// The saved container, and what it becomes.
    container: Option<(Workload, ContainerSpec)>,
    replace: bool,
}

impl Restore {
    /// Reads the repository, and changes nothing.
    pub async fn prepare(job: &Job, asked: &BackupRestore) -> Result<Self> {
        let subject = asked.only.as_ref().unwrap_or(&job.spec.subject);
        let target = target(subject, asked.name.clone())?;
        let point = point(job, asked).await?;
        let (origin, snapshot, contents) = find(job, &point, subject, asked).await?;
        let mut holders = survey::servers(&job.snapshot(), &target).unwrap_or_default();
        holders.sort_by_key(|holder| *holder != origin);
        let server = asked.server.clone().or(holders.first().cloned()).unwrap_or_else(|| job.living([origin.clone()]));
        let volumes = subject.volume().zip(target.volume()).into_iter().collect();
        let mut restore = Self { point, snapshot, target, server, volumes, container: None, replace: asked.replace };
        if let Some((workload, spec)) = saved_container(&contents, subject) {
            let address = spec.address.filter(|_| restore.server == origin);
            restore.add_container(&contents, workload, ContainerSpec { address, ..spec.clone() }, asked.name.as_ref());
        }
        restore.check(&job.snapshot()).map(|()| restore)
    }

    fn add_container(&mut self, contents: &Contents, workload: &Workload, spec: ContainerSpec, name: Option<&Name>) {
        let name = name.filter(|name| **name != spec.name);
        let saved = workload.template.volumes().filter(|volume| contents.volumes.contains(*volume));
        self.volumes =
            saved.map(|old| (old.to_owned(), name.map_or(old.to_owned(), |name| copy::volume_beside(name, old)))).collect();
        let spec = match name {
            Some(name) => copy::stopped(name.clone(), copy::beside(&spec.template, name), &self.server, clock::now()),
            None => ContainerSpec { power: Power::Off, server: Some(self.server.clone()), remove_on_exit: false, ..spec },
        };
        self.container = Some((workload.clone(), spec));
    }

    /// What it restores, where, and from when.
    pub fn summary(&self) -> String {
        format!("{} on {} from {} of {}", self.target, self.server, self.point.id, self.point.time)
    }

    fn check(&self, snapshot: &Snapshot) -> Result<()> {
        admit::container::present(snapshot, &self.server)?;
        for subject in [self.target.clone()].into_iter().chain(self.volumes.values().cloned().map(Subject::Volume)) {
            self.may_replace(snapshot, &subject)?;
        }
        if let Subject::Db(name) = &self.target
            && survey::database(snapshot, name).is_some_and(|db| db.replica.is_some())
        {
            return Err(Error::conflict(format!(
                "the replica of {name} cannot follow it back in time: remove the replica first"
            )));
        }
        self.running_user(snapshot).map_or(Ok(()), |user| Err(Error::conflict(format!("{user} is running: stop it first"))))
    }

    fn may_replace(&self, snapshot: &Snapshot, subject: &Subject) -> Result<()> {
        subject.check()?;
        let record = subject.volume().and_then(|name| snapshot.volumes.get(&name));
        let is_shared = record.is_some_and(|volume| volume.capabilities().shared);
        if record.is_some_and(|volume| volume.moving.is_some() || volume.deleting || volume.holder.is_none() && !is_shared) {
            return Err(Error::conflict(format!("{subject} has no server yet, or is being moved or deleted")));
        }
        if let Some(holder) = record.and_then(|volume| volume.holder.as_ref()).filter(|holder| **holder != self.server) {
            return Err(Error::conflict(format!("{subject} belongs to server {holder}: restore beside it with --as")));
        }
        let share =
            record.filter(|volume| volume.storage.is_whole_share(&volume.name)).and_then(|own| own.storage.source.as_ref());
        if let Some(inner) = share.and_then(|share| plan::shared::volumes(snapshot, share).find(|one| one.name != share.as_str()))
        {
            let error = format!("{subject} is a share that also holds volume {}, which would be overwritten", inner.name);
            return Err(Error::conflict(error).hint("restore beside it with --as, and copy back what you need"));
        }
        match survey::servers(snapshot, subject) {
            Err(error) if error.kind != api::Kind::NotFound => Err(error),
            Ok(_) if !self.replace => {
                Err(Error::conflict(format!("{subject} exists: overwrite it with --replace, or restore beside it with --as")))
            }
            Ok(holders) if !is_shared && !holders.contains(&self.server) => {
                Err(Error::conflict(format!("{subject} is on another server than {}: restore beside it with --as", self.server)))
            }
            _ => Ok(()),
        }
    }

    fn running_user(&self, snapshot: &Snapshot) -> Option<String> {
        let user = snapshot.placements().find(|(owner, at)| {
            let runs = snapshot.report_of(at).is_some_and(|report| !matches!(report.phase, Phase::Exited | Phase::Failed));
            let mut mounted = survey::template(snapshot, *owner, at).into_iter().flat_map(|template| template.volumes());
            let is_target = self.container.as_ref().is_some_and(|(_, spec)| *owner == Owner::Container(&spec.name));
            let is_same = |name| at.server == self.server || plan::volume::is_shared(snapshot, name);
            runs && (is_target || mounted.any(|name| is_same(name) && self.volumes.values().any(|own| own == name)))
        });
        user.map(|(owner, at)| owner.instance(at))
    }

    pub(super) async fn run(&self, job: &Job) -> Result<String> {
        let mut session = Session::open(job, &self.server).await?;
        self.fetch_images(&mut session).await?;
        let files = self.container.as_ref().map(|(workload, _)| contents::container(&workload.name));
        let items = self.volumes.keys().map(|name| contents::volume(name)).chain(files).collect();
        fetch(&mut session, self.snapshot.clone(), items).await?;
        // The cluster may have changed during the download.
        let container = self.admitted(job.snapshot())?;
        for (from, to) in self.volumes.clone() {
            let storage = job.snapshot().volumes.get(&to).map(|volume| volume.storage.clone());
            session.order::<()>(Order::InstallVolume { from, to: to.clone(), storage }).await?;
            instance::until(&job.control, |snapshot| survey::servers(snapshot, &Subject::Volume(to.clone())).is_ok()).await;
        }
        if let Some((workload, spec)) = &container {
            instance::create(&mut session, spec, workload).await?;
        }
        session.close().await;
        Ok(format!("restored {}{}", self.summary(), if container.is_some() { "; it is stopped" } else { "" }))
    }

    fn admitted(&self, mut snapshot: Snapshot) -> Result<Option<(&Workload, ContainerSpec)>> {
        self.check(&snapshot)?;
        let Some((workload, spec)) = &self.container else { return Ok(None) };
        if self.replace {
            snapshot.containers.remove(&spec.name);
            snapshot.container_plans.remove(&spec.name);
        }
        Ok(Some((workload, admit::container::create(&snapshot, spec.clone(), clock::now())?)))
    }

    /// Brings back the images that the cluster has lost, as `restored/<container>:<digits>`.
    async fn fetch_images(&self, session: &mut Session<'_>) -> Result<()> {
        let Some(((_, spec), lead)) = self.container.as_ref().zip(self.point.parts.get(&self.point.lead)) else { return Ok(()) };
        for digest in survey::digests(&spec.template).collect::<Vec<_>>() {
            let snapshot = session.job.snapshot();
            let is_named = snapshot.images.values().any(|image| image.digest == digest);
            let is_alive = |server| admit::container::present(&snapshot, server).is_ok();
            if is_named && snapshot.reports.values().any(|report| report.images.contains(&digest) && is_alive(&report.server)) {
                continue;
            }
            fetch(session, lead.clone(), vec![contents::image(&digest)]).await?;
            let name = format!("restored/{}:{:.12}", spec.name, digest.trim_start_matches("sha256:"));
            let image = ImageRecord { name, ..session.order(Order::Import(digest)).await? };
            let key = format!("{}{}", key::IMAGES, image.name);
            change(&session.job.control, false, |world| Decision::default().put(world, key.clone(), &image)).await?;
        }
        Ok(())
    }
}

async fn fetch(session: &mut Session<'_>, snapshot: String, items: Vec<String>) -> Result<()> {
    session.task::<Contents>(Task::Open(snapshot)).await?;
    session.task::<String>(Task::Fetch(Some(items))).await.map(drop)
}

fn target(subject: &Subject, name: Option<Name>) -> Result<Subject> {
    match (subject, name) {
        (Subject::Cluster, _) => Err(Error::usage("name what to take from the cluster's backup, as in --only volume/data")
            .hint("for the whole cluster, on a bare server: roost restore <repository>")),
        (_, None) => Ok(subject.clone()),
        (Subject::Volume(_), Some(name)) => Ok(Subject::Volume(name.to_string())),
        (Subject::Container(_), Some(name)) => Ok(Subject::Container(name)),
        (Subject::Db(_), Some(name)) => Ok(Subject::Db(name)),
    }
}

/// Without an id, the backup's own restore points come before those of others.
async fn point(job: &Job, asked: &BackupRestore) -> Result<Point> {
    let (mut points, series) = (job.points(asked.server.clone()).await?, job.series());
    if asked.point.is_none() && points.iter().any(|point| point.series == series) {
        points.retain(|point| point.series == series);
    }
    Point::choose(&points, asked.point.as_deref())
}

fn saved_container<'a>(contents: &'a Contents, subject: &Subject) -> Option<(&'a Workload, &'a ContainerSpec)> {
    let mut saved = contents.workloads.iter().filter_map(|workload| Some((workload, workload.spec.as_ref()?)));
    saved.find(|(_, spec)| matches!(subject, Subject::Container(name) if *name == spec.name))
}

/// The server that saved the subject, its restic snapshot, and the contents of that.
async fn find(job: &Job, point: &Point, subject: &Subject, asked: &BackupRestore) -> Result<(Name, String, Contents)> {
    let mut session = Session::open(job, &asked.server.clone().unwrap_or_else(|| job.reader())).await?;
    let (mut parts, mut found) = (point.parts.clone(), None);
    parts.retain(|server, _| asked.from.as_ref().is_none_or(|from| from == server));
    for (server, snapshot) in parts {
        let contents: Contents = session.promptly(Task::Open(snapshot.clone())).await?;
        let has = subject.volume().is_some_and(|name| contents.volumes.contains(&name))
            || saved_container(&contents, subject).is_some();
        if has && let Some((other, ..)) = found.replace((server.clone(), snapshot, contents)) {
            return Err(Error::usage(format!("{other} and {server} both had a {subject}: choose one with --from")));
        }
    }
    found.ok_or_else(|| Error::not_found(format!("restore point {} has no {subject}", point.id)))
}
