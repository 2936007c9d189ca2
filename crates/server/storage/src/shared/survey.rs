//! Observes which parts of a pool this server reaches, and which copies its own parts have.

use super::{
    context::Context,
    gluster, moosefs, part,
    subprocess::is_installed,
    worker::{self, Operation, WriteFault},
};
use model::{
    resource::{
        Pool,
        pool::{Part, PoolType},
    },
    volume::shared_storage::Survey,
};
use std::{collections::BTreeSet, thread};

/// Returns the ports of the parts on other servers that accept no connection from this one. It is empty on a server that cannot
/// mount the pool. The parts are tried at the same time, because each may take until the timeout.
pub fn unreachable_parts(here: Context<'_>, pool: &Pool) -> BTreeSet<u16> {
    let client = if pool.kind == PoolType::Gluster { "glusterfs" } else { "mfsmount" };
    if here.address(here.server).is_err() || !is_installed(client) {
        return BTreeSet::new();
    }
    thread::scope(|scope| {
        let mut attempts = Vec::new();
        for part in pool.parts.iter().filter(|part| part.server != *here.server) {
            let connect = move || here.connect(&part.server, part.port).is_ok();
            attempts.push((part.port, thread::Builder::new().spawn_scoped(scope, connect)));
        }
        let mut failed = BTreeSet::new();
        for (port, attempt) in attempts {
            if !attempt.is_ok_and(|running| running.join().unwrap_or(false)) {
                failed.insert(port);
            }
        }
        failed
    })
}

/// Examines this server's parts of a pool.
///
/// A new GlusterFS brick accepts connections only after the others have recorded that it is empty. The connections are therefore
/// tried first, so that a brick which is neither unreachable nor outdated is complete.
pub fn take(here: Context<'_>, pool: &Pool) -> Survey {
    let mut survey = Survey { changed: here.assigned.changed, unreachable: unreachable_parts(here, pool), ..Survey::default() };
    for (index, part) in pool.parts.iter().enumerate().filter(|(_, part)| is_served(here, pool, part)) {
        if pool.kind == PoolType::Gluster {
            let Ok(outdated) = gluster::outdated_peers(pool, index) else { continue };
            survey.outdated.extend(outdated);
        }
        survey.served.insert(part.port);
    }
    if pool.master_part().is_some_and(|master| master.server == *here.server) {
        survey.chunks = moosefs::count_chunks(here, pool).ok();
    }
    survey
}

fn is_served(here: Context<'_>, pool: &Pool, part: &Part) -> bool {
    let test = Operation::TestDisk { directory: part.path.as_str().into(), driver: pool.kind.driver() };
    part.server == *here.server
        && matches!(worker::call::<Option<WriteFault>>(&test), Ok(None | Some(WriteFault::Full)))
        && part::is_formatted(here, part)
        && here.connect(here.server, part.port).is_ok()
}
