//! Tests (proves) the newest restore point: checks the repository, restores everything, and runs each check in a throw-away
//! container.

use super::{
    BackupContext, Completion, SCHEDULER, damage,
    definitions::Definitions,
    instance, locks,
    replay::{self, Replay},
    session::Session,
};
use api::{
    ClusterState, Error, Name, Result,
    backup::{
        Point, Subject,
        contents::{Check, Contents, Workload},
        session::{Order, Task},
    },
    collections::Order as _,
    image::ImageRecord,
    network::connectivity::{ConnectivityProbe, Outcome, ProbeKind},
    path,
    plan::Placement,
    project::ProjectId,
    report::Phase,
    spec::{ContainerSpec, PodTemplate, Power, Source},
    stream::ExecRequest,
};
use cluster::{clock, recover::RecoveredStore};
use plan::backup::{maintenance, restored_container};
use std::{
    net::{Ipv4Addr, SocketAddrV4},
    time::Duration,
};

/// The delay between two attempts of a check.
const CHECK_RETRY_DELAY: Duration = Duration::from_millis(300);

pub async fn run(job: &BackupContext) -> Result<Completion> {
    let (point, damage_warning) = check_repository(job).await?;
    let (mut checked, mut warnings) = (Vec::new(), Vec::from_iter(damage_warning));
    let at = replay::latest(job, &point).await?;
    if job.spec.ships_log() && at.is_none() {
        warnings.push(format!("no saved log continues restore point {}, so none was replayed", point.id));
    }
    // Start with the part from the server that wrote the last restic snapshot, because that part has the images.
    let mut parts: Vec<_> = point.parts.clone().into_iter().collect();
    parts.order_by_key(|(server, _)| *server != point.lead);
    for (server, snapshot) in parts {
        let has_cluster = server == point.lead && job.spec.subject == Subject::Cluster;
        let mut session = Session::open(job, &job.first_alive([server])).await?;
        let contents: Contents = session.task(Task::Open(snapshot)).await?;
        warnings.extend(contents.omitted.iter().cloned());
        checked.extend(prove_part(&mut session, contents, has_cluster, at.map(|at| Replay { point: &point, at })).await?);
        session.close().await;
    }
    job.update_status(|status| (status.proven, status.proven_point) = (Some(clock::now()), Some(point.id.clone()))).await?;
    let checks = if checked.is_empty() { "no check to run".to_owned() } else { format!("checked {}", checked.join(", ")) };
    let replayed = at.filter(|_| !checked.is_empty()).map(|at| format!(" with the log up to {at}")).unwrap_or_default();
    let summary = format!("proved {}: restored and verified {}, {checks}{replayed}", point.id, point.size);
    Ok(Completion { summary, warnings })
}

/// Checks the repository's integrity. Returns the newest complete restore point, and a warning if older ones are damaged.
async fn check_repository(job: &BackupContext) -> Result<(Point, Option<String>)> {
    locks::remove_dead(job).await;
    let mut session = Session::open(job, &job.reader_server()).await?;
    let snapshots = session.list().await?;
    damage::check(&mut session).await?;
    let (point, damage) = (newest_point(job, Point::from_snapshots(&snapshots))?, job.damage());
    if damage.affects_point(&point) {
        return Err(Error::failed(format!("restore point {} is damaged", point.id))
            .hint(format!("save the data again: roost backup run {}", job.name)));
    }
    Ok((point, maintenance::damage_warning(&job.series(), &damage, &snapshots)))
}

fn newest_point(job: &BackupContext, points: Vec<Point>) -> Result<Point> {
    let series = job.series();
    // Skip restore points that a wrong clock dated in the future, unless one is the last that was saved. Such a point would
    // otherwise be tested instead of the last one saved.
    let (saved, now) = (job.status().saved, clock::now());
    let is_candidate =
        |point: &Point| point.series == series && point.complete && (point.time <= now || Some(point.time) == saved);
    match (points.into_iter().rfind(is_candidate), saved) {
        (Some(point), saved) if Some(point.time) >= saved => Ok(point),
        (_, Some(saved)) => Err(Error::failed(format!("the restore point of {saved} is missing from {}", job.spec.to))),
        (_, None) => Err(Error::not_found(format!("backup {} has no complete restore point yet", job.name))),
    }
}

/// Restores and verifies one server's part of a restore point. Returns the names of the instances that were checked.
async fn prove_part(
    session: &mut Session,
    contents: Contents,
    has_cluster: bool,
    log: Option<Replay<'_>>,
) -> Result<Vec<String>> {
    let job = &session.job.clone();
    let directory: String = session.task(Task::Fetch(None)).await?;
    if let Some((log, volume)) = log.zip(job.spec.subject.volume()) {
        log.stage(session, &volume).await?;
    }
    if has_cluster {
        RecoveredStore::read(&session.task(Task::State).await?)?;
    } else if contents.has_state {
        Definitions::read(&session.task(Task::State).await?)?.verify()?;
    }
    for digest in contents.images {
        session.order::<ImageRecord>(Order::Import(digest)).await?;
    }
    let checked: Vec<_> = contents.workloads.into_iter().filter(|workload| !workload.checks.is_empty()).collect();
    for workload in &checked {
        let tried = start_and_check(
            session,
            workload,
            restored_container::isolated_template(&workload.template, &job.name, &contents.volumes, &directory),
        )
        .await;
        job.backups.remove_proofs(|backup| backup == job.name.as_str()).await?;
        tried?;
    }
    Ok(checked.into_iter().map(|workload| workload.name).collect())
}

async fn start_and_check(session: &mut Session, original: &Workload, mut template: PodTemplate) -> Result<()> {
    let (job, ClusterState { rendered, records, .. }) = (&session.job.clone(), session.job.cluster_state());
    session.set_activity(&format!("checking a copy of {}", original.name));
    admit::worker::limit_files(&job.cluster_state(), &session.server, &mut template);
    // Skip files whose source no longer exists: a database user, config or secret may have been deleted since the backup.
    for member in &mut template.containers {
        member.files.retain(|file| !matches!(&file.from, Source::Rendered(key) if !rendered.contains_key(key)));
        member.files.retain(|file| file.from.resource().is_none_or(|(kind, name)| records.get(kind, name).is_some()));
        member.make_bundles_optional();
        if !api::spec::validate_secret_env(member).is_empty() {
            member.secret_env.clear();
        }
    }
    // The copy uses the original's secrets and image, so it is in the same project. Only a backup of the cluster has several.
    let prefix = if job.spec.subject == Subject::Cluster { ProjectId::of(&original.name) } else { job.name.project() }.prefix();
    let name = Name::parse("container", &format!("{prefix}proof-{}", hex::encode(base::env::random_bytes::<6>())))?;
    let spec = restored_container::stopped_spec(name, template, &session.server, clock::now());
    // The manager creates it, because it mounts the restored files from its server.
    job.cluster().transact(&SCHEDULER, false, |txn| txn.put(&spec)).await?;
    let at = instance::install_files(session, &spec, original).await?;
    let started = ContainerSpec { power: Power::On, ..spec };
    job.cluster().transact(&SCHEDULER, false, |txn| txn.put(&started)).await?;
    for check in &original.checks {
        retry_check(job, &at, check).await.map_err(|why| Error {
            details: why.details,
            ..Error::failed(format!("the restored copy of {} fails its check: {}", original.name, why.message))
        })?;
    }
    Ok(())
}

/// Retries a check until it passes or the hook timeout expires, because the program may need time to start.
async fn retry_check(job: &BackupContext, at: &Placement, check: &Check) -> Result<()> {
    let mut last = Error::failed(format!("it did not end within {}", job.spec.hook_timeout));
    let tries = async {
        while let Err(error) = run_check(job, at, check).await {
            last = error;
            tokio::time::sleep(CHECK_RETRY_DELAY).await;
            check_still_running(job, at)?;
        }
        Ok(())
    };
    let ended = tokio::time::timeout(job.spec.hook_timeout.duration(), tries).await;
    ended.unwrap_or(Err(last))
}

fn check_still_running(job: &BackupContext, at: &Placement) -> Result<()> {
    let report = job.cluster_state().report_of(at).cloned();
    let ended = report.filter(|report| report.phase == Phase::Failed || report.phase == Phase::Exited && report.has_run());
    let Some(report) = ended else { return Ok(()) };
    let why = report.message.unwrap_or_else(|| format!("its program exited with code {}", report.exit_code.unwrap_or_default()));
    Err(Error { details: report.last_lines, ..Error::failed(why) })
}

async fn run_check(job: &BackupContext, at: &Placement, check: &Check) -> Result<()> {
    let agent = job.backups.agents.of(&job.cluster_state(), &at.server)?;
    match check {
        Check::Command(command) => {
            let request = ExecRequest { container: None, stdin: true, ..ExecRequest::new(job.name.clone(), command.clone()) };
            let stream = agent.upgrade(&format!("{}/{}/exec", path::INSTANCES, at.id), &request).await?;
            let ended = wire::framing::exec::run(stream, tokio::io::empty(), tokio::io::sink()).await?;
            let failure = Error::failed(format!("the command exited with code {}", ended.code));
            ended.success_or(failure)
        }
        Check::Port(port) => {
            let attempt =
                ConnectivityProbe { from: Some(at.id), what: ProbeKind::Connect(SocketAddrV4::new(Ipv4Addr::LOCALHOST, *port)) };
            let outcomes: Vec<Outcome> = agent.post(path::REACH, &[attempt]).await?;
            (outcomes == [Outcome::Fine]).then_some(()).ok_or_else(|| Error::failed(format!("port {port} accepts no connection")))
        }
    }
}
