//! Runs a backup, which creates a restore point.

use super::{BackupContext, Backups, Completion, damage, definitions, lineage, locks, session::Session};
use crate::storage::volumes::share_mounts;
use api::{
    ClusterState, Error, Name, Result,
    backup::{
        Point, ResticSnapshot, Subject,
        contents::{Contents, ManagerState, describe},
        session::{CaptureFailures, Order, Task},
    },
    cluster::{managers::Membership, store_key},
    collections::CollectMap as _,
    error::sanitise_message,
    object::{ObjectKind, ObjectRef},
};
use cluster::{clock, keyring};
use futures_util::future::join_all;
use plan::backup::{
    contents::{self, Part},
    omitted,
};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of servers that write to the repository at the same time.
const MAX_PARALLEL_SERVERS: usize = 4;

/// One server's part of a run, copied into a session's scratch directory.
struct Captured {
    session: Session,
    /// The snapshots that the repository had before.
    earlier: Vec<ResticSnapshot>,
    contents: Contents,
    failures: CaptureFailures,
}

/// What a run could not save, and the after hooks that failed.
#[derive(Default)]
struct Missing {
    errors: Vec<Error>,
    /// The number of images and items that are missing from snapshots which were saved.
    items: usize,
    /// A warning for each of those items, without its reason. The restore point stores them.
    warnings: Vec<String>,
    /// The failures of after hooks. They fail the run, but leave the restore point complete.
    hooks: Vec<String>,
}

impl Missing {
    fn add(&mut self, server: &Name, contents: &Contents, failures: CaptureFailures) {
        let CaptureFailures { skipped, after_hooks } = failures;
        self.hooks.extend(after_hooks.iter().map(|error| format!("on {server}, {error}")));
        self.items += skipped.len();
        self.warnings.extend(omitted::skipped(server, contents));
        for (item, error) in skipped {
            self.errors.push(Error { message: format!("{} on {server} is not saved: {error}", describe(&item)), ..error });
        }
    }
}

/// Creates a restore point. A server, volume, container or image that cannot be saved fails the run, but everything else is still
/// saved. `has_written` is set once a restore point, complete or not, is in the repository.
pub async fn run(job: &BackupContext, has_written: &mut bool) -> Result<Completion> {
    locks::remove_dead(job).await;
    let repairs = Box::pin(damage::repair_if_due(job)).await;
    // The log restores only the points that were started after its first shipment.
    job.ship_log().await;
    match save(job, has_written).await {
        Ok(Completion { summary, warnings }) => Ok(Completion { summary, warnings: [repairs, warnings].concat() }),
        Err(error) => Err(Error { details: [error.details, repairs].concat(), ..error }),
    }
}

async fn save(job: &BackupContext, has_written: &mut bool) -> Result<Completion> {
    let (subject, time) = (&job.spec.subject, clock::now());
    let state = if *subject == Subject::Cluster { Some(export_store(&job.backups).await?) } else { None };
    let cluster = state_unless_moving(job)?;
    let servers = contents::servers(&cluster, subject)?;
    let mut parts: BTreeMap<_, _> =
        servers.iter().map(|server| (server.clone(), contents::part(&cluster, &job.spec, server))).collect_map();
    let (lead, images, mut tags) =
        (job.lead_server(&servers), contents::images(&cluster, subject, &parts), job.series().tags(time));
    let (records, unreadable) = definitions::export(&cluster, subject, job.cluster().keys())?;
    let inner_mounts = inner_mount_warnings(job, &cluster, &parts).await;
    let (state, warnings) =
        (state.or(records), [unreadable, inner_mounts, omitted::warnings(&cluster, subject, &parts)].concat());
    let own = parts.remove(&lead).ok_or_else(|| Error::unreachable(format!("no server of {subject} answers")))?;
    let Captured { mut session, earlier, contents, failures } = capture(job, &lead, &own).await?;
    tags.extend(job.spec.continuous.then(|| api::backup::log::copied_tag(clock::now())));
    let has_more = *subject == Subject::Cluster || !parts.is_empty() || contents.has_data();
    if let Some(error) = failures.skipped.values().next().filter(|_| !has_more) {
        let details = error.details.iter().cloned().chain(failures.after_hooks.iter().map(ToString::to_string)).collect();
        return Err(Error { message: format!("on {lead}: {error}"), details, ..error.clone() });
    }
    let (images, errors) = export_images(&mut session, images).await;
    let mut missing = Missing { items: errors.len(), errors, ..Missing::default() };
    missing.add(&lead, &contents, failures);
    save_other_servers(job, parts.into_iter().collect(), &tags, &mut missing).await;
    // Count each missing item as a missing part, so that every release sees that the restore point is incomplete.
    tags.push(Point::closing_tag(servers.len() + missing.items));
    tags.extend(lineage::tags(job, &earlier));
    let omitted = [omitted::truncate(missing.warnings), warnings.clone()].concat();
    let contents = Box::new(Contents { images, has_state: state.is_some(), omitted, ..contents });
    let damaged = job.damage().snapshots;
    let id: String = session.task(Task::Save { host: lead.to_string(), tags, contents, state, damaged }).await?;
    *has_written = true;
    let listed = session.list().await?;
    let point = Point::find(&Point::from_snapshots(&listed), &id)?;
    job.backups.last_listing.set(job, listed);
    session.close().await;
    if !point.complete || !missing.errors.is_empty() {
        return Err(incomplete_error(&id, missing.errors, [missing.hooks, warnings].concat()));
    }
    job.update_status(|status| (status.saved, status.size, status.server) = (Some(time), Some(point.size), Some(lead.clone())))
        .await?;
    if let Some((first, others)) = missing.hooks.split_first() {
        let details = omitted::truncate([others.to_vec(), warnings].concat());
        return Err(Error { details, ..Error::failed(format!("restore point {id} is complete, but {first}")) });
    }
    Ok(Completion { summary: format!("saved {subject} as {id} ({})", point.size), warnings })
}

/// Names the file systems that are mounted inside the saved volumes of shares. Only a share's own server sees them.
async fn inner_mount_warnings(job: &BackupContext, cluster: &ClusterState, parts: &BTreeMap<Name, Part>) -> Vec<String> {
    let volumes: BTreeSet<String> = parts.values().flat_map(|part| part.contents.volumes.iter().cloned()).collect();
    let mut all = Vec::new();
    for (name, share) in omitted::shares(cluster, &volumes) {
        let (server, path) = (&share.server, &share.path);
        let Some(points) = share_mounts::list(&job.backups.agents, cluster, share).await else {
            all.push(format!(
                "{server} does not say whether other file systems are mounted in share {name}, which are not saved"
            ));
            continue;
        };
        for point in points.iter().filter(|point| omitted::hides_data(name, point, &volumes)) {
            all.push(sanitise_message(format!(
                "the file system at {server}:{path}/{point} is not saved, because share {name} does not export the mounts inside it"
            )));
        }
    }
    omitted::truncate(all)
}

/// Returns the cluster state, or an error if the object to back up is being moved. Its data would then be on two servers and
/// complete on neither.
fn state_unless_moving(job: &BackupContext) -> Result<ClusterState> {
    let state = job.cluster_state();
    match &job.spec.subject {
        Subject::Cluster if !state.transfers.is_empty() || state.volumes.values().any(|volume| volume.moving.is_some()) => {
            Err(Error::conflict("a container or volume is being moved: try again afterwards"))
        }
        Subject::Container(name) => admit::transfer::check_not_transferring(&state, name.as_str()).map(|()| state),
        Subject::Job(name) if is_moving(&state, name) => {
            Err(Error::conflict(format!("a volume of job {name} is being moved: try again afterwards")))
        }
        _ => Ok(state),
    }
}

fn is_moving(state: &ClusterState, job: &Name) -> bool {
    let mut volumes = plan::backup::job::named_volumes(state, job);
    volumes.any(|name| state.volumes.get(name).is_some_and(|volume| volume.moving.is_some()))
}

/// Returns the error of a run that lacks data. A failed run has no warnings of its own, so they end the details.
fn incomplete_error(id: &str, missing: Vec<Error>, warnings: Vec<String>) -> Error {
    let mut lines = missing.into_iter().flat_map(|error| [error.message].into_iter().chain(error.details));
    let why = lines.next().unwrap_or_else(|| "the servers do not all see the same repository".to_owned());
    let details = omitted::truncate(lines.chain(warnings).collect());
    Error { details, ..Error::failed(format!("restore point {id} is incomplete: {why}")) }
}

pub(super) async fn export_store(Backups { cluster, authority, .. }: &Backups) -> Result<ManagerState> {
    keyring::current_key(cluster)?;
    // A key rotation may add or delete an encryption key while the store is read.
    let keys = || cluster.keys().export(&cluster.keys().ids());
    let (before, mut entries) = (keys(), cluster.read("").await?);
    entries.retain(|entry| !is_operation(&entry.key) && !is_for_other_managers(&entry.key));
    // The CA must be the one that these entries name, even if a rotation has just moved on.
    let membership = entries.iter().find(|entry| entry.key == store_key::MEMBERSHIP);
    let membership = membership.map(|entry| cluster::codec::decode::<Membership>(&entry.key, &entry.value)).transpose()?;
    let rotation = membership.and_then(|membership| membership.rotation);
    let named = authority.keys().into_iter().find(|one| rotation.as_ref().is_none_or(|it| it.issuer() == one.certificate_pem()));
    let authority = named.ok_or_else(|| Error::conflict("the cluster's CA has just changed").hint("repeat the backup"))?;
    let text = |entry: cluster::Entry| String::from_utf8(entry.value.into()).map(|value| (entry.key, value));
    let store =
        entries.into_iter().map(text).collect::<Result<_, _>>().map_err(|_| Error::failed("a stored value is not JSON"))?;
    Ok(ManagerState {
        store,
        keys: before + &keys(),
        authority: authority.certificate_pem().to_owned(),
        authority_key: authority.key_pem(),
    })
}

/// Whether a store key exists only to pass something to the other managers. A backup has its own copy of the keys, and no events.
fn is_for_other_managers(key: &str) -> bool {
    key == store_key::LEADER_HEARTBEAT || key == store_key::SHARED_KEYS || key.starts_with(store_key::EVENTS)
}

/// Whether a store key holds an operation or its metadata. A recovered cluster could not continue that work.
fn is_operation(key: &str) -> bool {
    let object = key.strip_prefix(store_key::METADATA).map_or_else(|| ObjectRef::of_store_key(key), ObjectRef::of_path);
    object.is_some_and(|object| object.kind == ObjectKind::Operation)
}

/// Copies a server's part into a new session, as far as it can be read.
async fn capture(job: &BackupContext, server: &Name, part: &Part) -> Result<Captured> {
    let mut session = Session::open(job, server).await?;
    // Each server has its own default repository, which is no mount point and so can be created when data first arrives there.
    if job.spec.to.starts_with(api::resource::Backup::LOCAL_PREFIX) && job.status().server.as_ref() != Some(server) {
        session.quick_task::<()>(Task::Create).await?;
    }
    let (earlier, mut failures) = (session.list().await?, CaptureFailures::default());
    for capture in &part.captures {
        let names: Vec<_> =
            capture.writers.iter().filter(|one| one.files).map(|one| &one.name).chain(&capture.volumes).cloned().collect();
        session.set_activity(&format!("copying {}", names.join(", ")));
        let failed: Option<CaptureFailures> = session.order(Order::Capture(capture.clone())).await?;
        let CaptureFailures { skipped, after_hooks } = failed.unwrap_or_default();
        failures.skipped.extend(skipped);
        failures.after_hooks.extend(after_hooks);
    }
    if job.spec.subject == Subject::Cluster {
        session.order::<()>(Order::Identity).await?;
    }
    let mut contents = part.contents.clone();
    failures.skipped.keys().for_each(|item| contents.skip(item));
    Ok(Captured { session, earlier, contents, failures })
}

async fn export_images(session: &mut Session, images: BTreeSet<String>) -> (BTreeSet<String>, Vec<Error>) {
    let (mut exported, mut missing) = (BTreeSet::new(), Vec::new());
    let _grant = session.job.backups.agents.images.grant(&session.server, images.clone());
    for digest in images {
        session.set_activity("copying images");
        match session.order(Order::Export(digest.clone())).await {
            Ok(()) => exported.extend([digest]),
            Err(error) => missing.push(error),
        }
    }
    (exported, missing)
}

async fn save_other_servers(job: &BackupContext, parts: Vec<(Name, Part)>, tags: &[String], missing: &mut Missing) {
    for some in parts.chunks(MAX_PARALLEL_SERVERS) {
        let saved = join_all(some.iter().map(|(server, part)| save_server(job, server, part, tags.to_vec()))).await;
        for ((server, _), result) in some.iter().zip(saved) {
            match result {
                Ok((contents, failures)) => missing.add(server, &contents, failures),
                Err(error) => missing.errors.push(error),
            }
        }
    }
}

async fn save_server(job: &BackupContext, server: &Name, part: &Part, tags: Vec<String>) -> Result<(Contents, CaptureFailures)> {
    let Captured { mut session, contents, failures, .. } = capture(job, server, part).await?;
    let damaged = job.damage().snapshots;
    let task = Task::Save { host: server.to_string(), tags, contents: Box::new(contents.clone()), state: None, damaged };
    session.task::<String>(task).await?;
    session.close().await;
    Ok((contents, failures))
}
