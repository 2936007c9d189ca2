//! Reads the newest data that a manager without a quorum has, without changing any of it.

use super::{
    convert::record,
    files::{self, Files, WAL, store_error},
    scratch::Scratch,
};
use crate::{
    config::{self, Member, cannot},
    processes::daemon::describe,
};
use api::{Error, Name, Result, Timestamp, cluster::store_key};
use serde::Deserialize;
use std::{fs, net::Ipv4Addr, path::Path};
use store::{
    Replica,
    dump::Dump,
    etcd::{DATABASE_FILE, Settings, Start},
};

/// The contents of the store, as one source has them.
pub struct Salvaged {
    pub dump: Dump,
    /// The source, as it is shown to the user.
    pub source: &'static str,
    /// When a leader last wrote to this data.
    pub written: Timestamp,
}

#[derive(Deserialize)]
struct Heartbeat {
    at: Timestamp,
}

/// Reads every source, and returns the one with the highest revision. Of equal ones, it prefers a copy of etcd's data, then the
/// running member, then the mirror, and then the data of an earlier member.
pub async fn newest(files: &Files, server: &Name, member: &Member, scratch: &Scratch) -> Result<Salvaged> {
    let copy = match read_data(&files.data(member), server, scratch).await {
        (true, dump) => ("a copy of etcd's data", dump),
        (false, dump) => ("a copy of etcd's database, without its log", dump),
    };
    let mut sources = Vec::new();
    // An earlier member's data is older than that of a successor that has caught up.
    if copy.1.is_err() || !files.is_complete(member) {
        for data in files.former_copies(member)? {
            sources.push(("the data of this server's previous member", read_data(&data, server, scratch).await.1));
        }
    }
    let running = ("the running etcd", read_local(&files.connect(member).await?).await);
    let mirror = ("the mirror, which lacks the latest changes", Dump::load(&files.mirror(member)).map_err(store_error("read")));
    sources.extend([mirror, running, copy]);
    let mut found = Vec::new();
    let mut failure = Error::failed(format!("{server} has no usable copy of the store"));
    for (source, dump) in sources {
        // A member that is still receiving the store has no heartbeat.
        match dump.and_then(|dump| Ok((record::<Heartbeat>(&dump, store_key::LEADER_HEARTBEAT)?.at, dump))) {
            Ok((written, dump)) => found.push(Salvaged { dump, source, written }),
            Err(error) => failure = failure.detail(format!("{source}: {}", describe(&error))),
        }
    }
    let newest = found.into_iter().max_by_key(|salvaged| salvaged.dump.revision);
    newest.ok_or_else(|| failure.hint("run this on another manager, or restore a backup of the cluster"))
}

/// Reads a data directory, and returns whether its log could be used.
async fn read_data(data: &Path, server: &Name, scratch: &Scratch) -> (bool, Result<Dump>) {
    match read_copy(data, server, scratch, Start::ForceNew).await {
        Ok(dump) => (true, Ok(dump)),
        // etcd cannot make a standby the only member, or open a damaged log, but a new member can read the database alone.
        Err(_) => (false, read_copy(data, server, scratch, Start::New).await),
    }
}

/// Starts etcd on a copy of a data directory, on loopback and with a certificate that the real members refuse.
async fn read_copy(data: &Path, server: &Name, scratch: &Scratch, start: Start) -> Result<Dump> {
    let member = scratch.create_founder(server, Ipv4Addr::LOCALHOST.into())?.member;
    files::remove(&scratch.files.copies())?;
    let target = scratch.files.data(&member);
    // The log is copied last, because it may be ahead of the database but not behind it.
    copy_files(data, &target, "member/snap", |file| file.ends_with(DATABASE_FILE) || start == Start::ForceNew)?;
    if start == Start::ForceNew {
        copy_files(data, &target, WAL, |file| file.extension().is_some_and(|extension| extension == "wal"))?;
    }
    let settings = Settings { start, listen: member.address, peer_port: 0, ..scratch.files.settings(server, &member) };
    let etcd = scratch.start_etcd(&member, settings).await?;
    read_local(&etcd.client).await
}

fn copy_files(from: &Path, to: &Path, dir: &str, is_wanted: impl Fn(&Path) -> bool) -> Result<()> {
    let (from, to) = (from.join(dir), to.join(dir));
    config::create_private_dir(&to)?;
    for entry in fs::read_dir(&from).map_err(cannot("read", &from))? {
        let entry = entry.map_err(cannot("read", &from))?;
        if is_wanted(&entry.path()) {
            fs::copy(entry.path(), to.join(entry.file_name())).map_err(cannot("copy", &entry.path()))?;
        }
    }
    Ok(())
}

async fn read_local(replica: &dyn Replica) -> Result<Dump> {
    let (revision, entries) = replica.read_local("").await.map_err(store_error("read"))?;
    Ok(Dump { revision, entries })
}
