//! Adapts the objects of an earlier revision to what has happened to the cluster since, such as its restore from a backup.

use super::item::{Item, ItemSpec};
use api::{ClusterState, Name, resource::Spec};

/// Keeps an object's present servers if the revision names one that has left. Returns a warning if it does.
pub(super) fn keep_servers(state: &ClusterState, item: &mut Item) -> Option<String> {
    let missing = |servers: &[Name]| servers.iter().find(|name| !state.servers.contains_key(*name)).cloned();
    let gone = match &mut item.spec {
        ItemSpec::Job(name, job) => {
            let present = &state.jobs.get(&*name)?.placement.servers;
            missing(&job.placement.servers).inspect(|_| job.placement.servers.clone_from(present))
        }
        ItemSpec::Container(name, old) => {
            let present = state.containers.get(&*name)?;
            missing(old.server.as_slice()).inspect(|_| (old.server, old.address) = (present.server.clone(), present.address))
        }
        ItemSpec::Resource(id, spec) => match (spec.as_mut(), &state.records.get(id.kind, &id.name)?.spec) {
            (Spec::Db(old), Spec::Db(present)) => {
                missing(old.replica.as_slice()).inspect(|_| old.replica.clone_from(&present.replica))
            }
            (Spec::Network(old), Spec::Network(present)) => {
                missing(&old.servers).inspect(|_| old.servers.clone_from(&present.servers))
            }
            (Spec::Lb(old), Spec::Lb(present)) => {
                missing(&old.servers).inspect(|_| (old.servers, old.vip) = (present.servers.clone(), present.vip.clone()))
            }
            (Spec::Endpoint(old), Spec::Endpoint(present)) => missing(std::slice::from_ref(&old.server))
                .inspect(|_| (old.server, old.address) = (present.server.clone(), present.address)),
            (Spec::Webserver(old), Spec::Webserver(present)) => {
                missing(std::slice::from_ref(&old.server)).or_else(|| missing(&old.servers)).inspect(|_| {
                    (old.server, old.servers, old.vip) = (present.server.clone(), present.servers.clone(), present.vip.clone());
                })
            }
            _ => None,
        },
        _ => None,
    };
    Some(format!("{} keeps its servers, because {} has left the cluster", item.object, gone?))
}

/// Keeps a backup or a fleet paused or running. Going back must neither stop the backups, nor let a trial restore act on the
/// repositories and machines of the real cluster. Returns a warning if the revision differs.
pub(super) fn keep_pause(state: &ClusterState, item: &mut Item) -> Option<String> {
    let ItemSpec::Resource(id, spec) = &mut item.spec else { return None };
    let (paused, present) = match (spec.as_mut(), &state.records.get(id.kind, &id.name)?.spec) {
        (Spec::Backup(old), Spec::Backup(present)) => (&mut old.paused, present.paused),
        (Spec::Fleet(old), Spec::Fleet(present)) => (&mut old.paused, present.paused),
        _ => return None,
    };
    let outcome = if present { "stays paused" } else { "is not paused again" };
    (std::mem::replace(paused, present) != present).then(|| format!("{} {outcome}", item.object))
}
