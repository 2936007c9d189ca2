//! Runs a backup, which creates a restore point.

use super::{BackupContext, Backups, Completion, definitions, lineage, session::Session};
use api::{
    ClusterState, Error, Name, Result,
    backup::{
        Point, ResticSnapshot, Subject,
        contents::{Contents, ManagerState},
        session::{Order, Task},
    },
    cluster::{managers::Membership, store_key},
    collections::CollectMap as _,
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

/// Creates a restore point. A server or image that cannot be saved fails the run, but everything else is still saved.
/// `has_written` is set once a restore point, complete or not, is in the repository.
pub async fn run(job: &BackupContext, has_written: &mut bool) -> Result<Completion> {
    let (subject, time) = (&job.spec.subject, clock::now());
    let state = if *subject == Subject::Cluster { Some(export_store(&job.backups).await?) } else { None };
    let cluster = state_unless_moving(job)?;
    let servers = contents::servers(&cluster, subject)?;
    let mut parts: BTreeMap<_, _> =
        servers.iter().map(|server| (server.clone(), contents::part(&cluster, &job.spec, server))).collect_map();
    let (lead, images, mut tags) =
        (job.lead_server(&servers), contents::images(&cluster, subject, &parts), job.series().tags(time));
    let (records, unreadable) = definitions::export(&cluster, subject, job.cluster().keys())?;
    let (state, warnings) = (state.or(records), [unreadable, omitted::warnings(&cluster, subject, &parts)].concat());
    let own = parts.remove(&lead).ok_or_else(|| Error::unreachable(format!("no server of {subject} answers")))?;
    let (mut session, earlier) = capture(job, &lead, &own).await?;
    let (images, mut missing) = export_images(&mut session, images).await;
    // Count each image that could not be exported as a missing part of the restore point.
    let closing = Point::closing_tag(servers.len() + missing.len());
    missing.extend(save_other_servers(job, parts.into_iter().collect(), &tags).await);
    tags.push(closing);
    tags.extend(lineage::tags(job, &earlier));
    let contents = Contents { images, has_state: state.is_some(), omitted: warnings.clone(), ..own.contents };
    let id: String = session.task(Task::Save { host: lead.to_string(), tags, contents, state }).await?;
    *has_written = true;
    let listed = session.list().await?;
    let point = Point::find(&Point::from_snapshots(&listed), &id)?;
    job.backups.last_listing.set(job, listed);
    session.close().await;
    if !point.complete || !missing.is_empty() {
        return Err(incomplete_error(&id, missing));
    }
    job.update_status(|status| (status.saved, status.size, status.server) = (Some(time), Some(point.size), Some(lead.clone())))
        .await?;
    Ok(Completion { summary: format!("saved {subject} as {id} ({})", point.size), warnings })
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

fn incomplete_error(id: &str, missing: Vec<Error>) -> Error {
    let mut lines = missing.into_iter().flat_map(|error| [error.message].into_iter().chain(error.details));
    let why = lines.next().unwrap_or_else(|| "the servers do not all see the same repository".to_owned());
    Error { details: lines.collect(), ..Error::failed(format!("restore point {id} is incomplete: {why}")) }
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

/// Copies a server's part into a new session. Returns the session, and the snapshots that the repository had before.
async fn capture(job: &BackupContext, server: &Name, part: &Part) -> Result<(Session, Vec<ResticSnapshot>)> {
    let mut session = Session::open(job, server).await?;
    // Each server has its own default repository, which is no mount point and so can be created when data first arrives there.
    if job.spec.to.starts_with(api::resource::Backup::LOCAL_PREFIX) && job.status().server.as_ref() != Some(server) {
        session.quick_task::<()>(Task::Create).await?;
    }
    let earlier = session.list().await?;
    for capture in &part.captures {
        let names: Vec<_> =
            capture.writers.iter().filter(|one| one.files).map(|one| &one.name).chain(&capture.volumes).cloned().collect();
        session.set_activity(&format!("copying {}", names.join(", ")));
        session.order::<()>(Order::Capture(capture.clone())).await?;
    }
    if job.spec.subject == Subject::Cluster {
        session.order::<()>(Order::Identity).await?;
    }
    Ok((session, earlier))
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

async fn save_other_servers(job: &BackupContext, parts: Vec<(Name, Part)>, tags: &[String]) -> Vec<Error> {
    let mut missing = Vec::new();
    for some in parts.chunks(MAX_PARALLEL_SERVERS) {
        let saved = join_all(some.iter().map(|(server, part)| save_server(job, server, part, tags.to_vec()))).await;
        missing.extend(saved.into_iter().filter_map(Result::err));
    }
    missing
}

async fn save_server(job: &BackupContext, server: &Name, part: &Part, tags: Vec<String>) -> Result<()> {
    let (mut session, _) = capture(job, server, part).await?;
    session.task::<String>(Task::Save { host: server.to_string(), tags, contents: part.contents.clone(), state: None }).await?;
    session.close().await;
    Ok(())
}
