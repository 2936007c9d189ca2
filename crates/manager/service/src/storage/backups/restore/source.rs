//! Reads the contents of a restore point.

use super::moment;
use crate::storage::backups::{BackupContext, definitions::Definitions, session::Session};
use api::{
    Error, Name, Result, Timestamp,
    backup::{
        BackupRestore, Point, ResticSnapshot, Subject,
        contents::{Contents, STATE, Workload},
        session::Task,
    },
    resource::{Kind, Spec},
    spec::ContainerSpec,
};
use plan::backup::{
    advice,
    choice::{Reader, Request},
    consolidate::ServerContents,
};

/// A restore point and the object to restore from it.
pub struct Source {
    pub point: Point,
    /// The time at which the replay of a database's transaction log stops.
    pub at: Option<Timestamp>,
    pub subject: Subject,
    /// The contents of each server's restic snapshot. With `--from`, only those of the server that it names.
    pub parts: ServerContents,
    /// The saved configs, secrets and jobs. Empty for a volume or database.
    pub definitions: Definitions,
    /// All snapshots of the repository.
    pub snapshots: Vec<ResticSnapshot>,
    /// A warning that another cluster has saved the backup's subject too.
    pub warning: Option<String>,
}

impl Source {
    pub async fn read(job: &BackupContext, subject: &Subject, asked: &BackupRestore) -> Result<Self> {
        let mut session = Session::open(job, &asked.server.clone().unwrap_or_else(|| job.reader_server())).await?;
        let wanted = match asked.at {
            Some(named) => Some(moment::resolve(job, named).await?),
            None => None,
        };
        let snapshots = session.list().await?;
        let (point, at, warning) = match wanted {
            Some(at) => moment::choose(job, &snapshots, at, asked.point.as_deref()).map(|(point, at)| (point, Some(at), None))?,
            None => choose_point(job, asked, &snapshots).map(|(point, warning)| (point, None, warning))?,
        };
        let (mut parts, mut definitions) = (ServerContents::new(), Definitions::default());
        for (server, snapshot) in &point.parts {
            let is_wanted = asked.from.as_ref().is_none_or(|from| from == server);
            let needs_state = *server == point.lead && subject.volume().is_none();
            if !is_wanted && !needs_state {
                continue;
            }
            let contents: Contents = session.quick_task(Task::Open(snapshot.clone())).await?;
            if needs_state && (contents.has_state || job.spec.subject == Subject::Cluster) {
                session.quick_task::<String>(Task::Fetch(Some(vec![STATE.to_owned()]))).await?;
                definitions = Definitions::read(&session.quick_task(Task::State).await?)?;
            }
            parts.extend(is_wanted.then(|| (server.clone(), contents)));
        }
        session.close().await;
        Ok(Self { point, at, subject: subject.clone(), parts, definitions, snapshots, warning })
    }

    /// Returns the error for an object to restore that is not in the restore point.
    pub fn missing_subject_error(&self) -> Error {
        Error::not_found(format!("restore point {} has no {}", self.point.id, self.subject))
    }

    /// Returns the saved spec of a config or secret, or an error if the restore point lacks it.
    pub fn record(&self, kind: Kind, name: &Name) -> Result<Spec> {
        self.definitions.spec(kind, name)?.ok_or_else(|| self.missing_subject_error())
    }

    /// Returns the one server whose snapshot contains `what`. Fails if none or several do.
    pub fn origin(&self, what: &Subject, has: impl Fn(&Name, &Contents) -> bool) -> Result<(&Name, &Contents)> {
        let mut found = self.parts.iter().filter(|(server, contents)| has(server, contents));
        match (found.next(), found.next()) {
            (Some((one, _)), Some((other, _))) => {
                Err(Error::usage(format!("{one} and {other} both had a {what}: choose one with --from")))
            }
            (found, _) => found.ok_or_else(|| Error::not_found(format!("restore point {} has no {what}", self.point.id))),
        }
    }

    /// Returns the saved workload and spec of the object to restore, if it is a container in `contents`.
    pub fn container<'a>(&self, contents: &'a Contents) -> Option<(&'a Workload, &'a ContainerSpec)> {
        let mut saved = contents.workloads.iter().filter_map(|workload| Some((workload, workload.spec.as_ref()?)));
        saved.find(|(_, spec)| matches!(&self.subject, Subject::Container(name) if *name == spec.name))
    }
}

/// Chooses the restore point. Also returns the warning about that choice, if there is one.
fn choose_point(job: &BackupContext, asked: &BackupRestore, snapshots: &[ResticSnapshot]) -> Result<(Point, Option<String>)> {
    let (series, status, command) =
        (job.series(), job.status_with_damage(), advice::command(&job.cluster_state(), &job.name, asked));
    let backup = Some(Reader { series: &series, status: &status, created: job.created });
    let (id, now) = (asked.point.as_deref(), cluster::clock::now());
    let request = Request { snapshots, subject: &series.subject, id, backup, now, command: &command };
    let point = request.choose()?;
    let warning = request.warning(&point);
    Ok((point, warning))
}

/// Returns the id of a server's restic snapshot in a restore point.
pub fn snapshot_of(point: &Point, server: &Name) -> Result<String> {
    point.parts.get(server).cloned().ok_or_else(|| Error::not_found(format!("restore point {} lacks {server}", point.id)))
}

/// Restores and verifies items in a session's scratch directory.
pub async fn fetch(session: &mut Session, snapshot: String, items: Vec<String>) -> Result<()> {
    session.task::<Contents>(Task::Open(snapshot)).await?;
    session.task::<String>(Task::Fetch(Some(items))).await.map(drop)
}
