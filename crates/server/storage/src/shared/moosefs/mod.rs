//! Runs a MooseFS pool. Every part (one directory of the pool's storage) has a chunk server. One part also runs the master, and
//! each of the others runs a metalogger, which copies the master's metadata.
//!
//! *Invariant:* the master runs only while it can write, and never starts from older metadata than a metalogger has.

mod change_logs;
mod metadata;
mod protocol;

use super::{
    context::{Context, TOOLS_ADDRESS, create_private_dir, write_if_changed},
    daemon::Daemon,
    mount::MountMethod,
    part::{self, FailedDisks},
    subprocess::{is_installed, run},
};
use metadata::VersionServer;
use model::{
    Bytes, Name,
    resource::{
        Pool,
        pool::{Master, Part},
    },
    volume::shared_storage::{ChunkCount, PartReport},
};
use protocol::Connection;
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Write as _},
    net::SocketAddrV4,
    path::{Path, PathBuf},
    process::Command,
};

/// The metadata file that a master loads. The master renames it while running, so it is missing after a crash.
const METADATA: &str = "metadata.mfs";
/// The name of that file while the master runs, and after a crash.
const METADATA_IN_USE: &str = "metadata.mfs.back";
/// The file with a metalogger's copy of the master's metadata.
const METADATA_COPY: &str = "metadata_ml.mfs.back";
/// The file in a pool's run directory that holds its number of replicas.
const GOAL_FILE: &str = "goal";

/// The in-memory state of a MooseFS pool on this server.
#[derive(Default)]
pub struct Moosefs {
    versions: Option<VersionServer>,
}

/// One storage directory (part) of a MooseFS pool on this server.
struct Node<'a> {
    here: Context<'a>,
    pool: &'a Pool,
    part: &'a Part,
    master: Master,
    /// The server that runs the pool's master.
    leader: &'a Name,
}

fn master(pool: &Pool) -> io::Result<(Master, &Name)> {
    pool.master.zip(pool.master_part().map(|part| &part.server)).ok_or_else(|| io::Error::other("the pool has no master"))
}

fn metadata_dir(part: &Part) -> PathBuf {
    Path::new(&part.path).join("meta")
}

/// Returns the directories of the metaloggers on this server.
fn metalogger_dirs(here: Context<'_>, pool: &Pool) -> Vec<PathBuf> {
    let own = pool.parts.iter().filter(|part| part.server == *here.server && pool.master_part() != Some(*part));
    own.filter(|part| part::is_formatted(here, part)).map(metadata_dir).collect()
}

impl Moosefs {
    /// Runs the daemons of this server's parts. Returns their reports, and whether the master's counts in them are provisional.
    pub fn serve(&mut self, here: Context<'_>, pool: &Pool, failed: &FailedDisks) -> io::Result<(Vec<PartReport>, bool)> {
        let (master, leader) = master(pool)?;
        write_if_changed(&here.file(GOAL_FILE), &pool.replicas.to_string())?;
        if leader == here.server {
            // The master needs the port.
            self.versions = None;
        }
        let mut is_provisional = false;
        let mut reports = part::serve_all(here, pool, failed, |index| {
            let node = Node { here, pool, part: &pool.parts[index], master, leader };
            part::open(here, node.part, || node.format())?;
            // A chunk server gives up a disk on which it has had errors, and takes it again when it is reloaded.
            node.daemon("chunks").reload_with("space", if node.lacks_space() { "full" } else { "free" })?;
            let report = if node.is_master() { node.ensure_master(&mut is_provisional) } else { node.ensure_metalogger() }?;
            if report.orphaned.is_none() {
                node.ensure_chunk_server()?;
            }
            Ok(report)
        })?;
        if let Some((own, report)) = pool.master_part().zip(reports.iter_mut().find(|one| one.port == master.part)) {
            let is_stopped = ["master", "restore"].iter().all(|role| !part::daemon(here, role, own).is_running());
            if report.disk_unusable && is_stopped {
                report.orphaned = Some(metadata::version(&metadata_dir(own)));
            }
        } else if !reports.is_empty()
            && let Err(error) = self.serve_versions(here, pool, master.loggers)
        {
            tracing::debug!(pool = %here.name, %error, "cannot offer the version of the metadata");
        }
        if reports.is_empty() {
            self.versions = None;
        }
        Ok((reports, is_provisional))
    }

    fn serve_versions(&mut self, here: Context<'_>, pool: &Pool, port: u16) -> io::Result<()> {
        let (address, directories) = (SocketAddrV4::new(here.address(here.server)?, port), metalogger_dirs(here, pool));
        self.versions.take_if(|server| !server.serves(address, &directories));
        if self.versions.is_none() {
            self.versions = Some(VersionServer::start(address, directories)?);
        }
        Ok(())
    }
}

fn connect_to_master(here: Context<'_>, pool: &Pool) -> io::Result<Connection> {
    let (master, leader) = master(pool)?;
    here.connect(leader, master.clients).and_then(Connection::new)
}

/// Asks the master how many copies its chunks have, and on which parts.
pub fn count_chunks(here: Context<'_>, pool: &Pool) -> io::Result<ChunkCount> {
    query_master(here, pool).map(|(count, _)| count)
}

/// Returns the master's count, and the ports of the parts that offer it no storage. The chunk servers are listed before and after
/// the count, which is provisional if they have changed.
fn query_master(here: Context<'_>, pool: &Pool) -> io::Result<(ChunkCount, BTreeSet<u16>)> {
    let mut master = connect_to_master(here, pool)?;
    let (before, mut count, servers) = (master.chunk_servers()?, master.chunks()?, master.chunk_servers()?);
    let mut disconnected = BTreeSet::new();
    for part in &pool.parts {
        let address = here.address(&part.server).ok().map(|own| SocketAddrV4::new(own, part.port));
        let found = servers.iter().find(|server| Some(server.address) == address);
        count.counted.extend(found.map(|_| part.port));
        disconnected.extend(found.is_none_or(|server| !server.has_disk).then_some(part.port));
    }
    count.is_provisional |= before != servers || count.counted.len() != servers.len();
    Ok((count, disconnected))
}

pub fn client(here: Context<'_>, pool: &Pool) -> io::Result<Option<MountMethod>> {
    let (master, leader) = master(pool)?;
    let Some(own) = here.address(here.server).ok().filter(|_| is_installed("mfsmount")) else { return Ok(None) };
    let (address, port) = (here.address(leader)?, master.clients);
    let options =
        format!("mfsmaster={address},mfsport={port},mfsbind={own},mfsproxy={TOOLS_ADDRESS},mfsnice=0,mfserroronnospace");
    let arguments = ["-f", "-c", "/dev/null", "-o", &options].map(str::to_owned).into();
    Ok(Some(MountMethod::Fuse { program: "mfsmount", arguments, options: &[] }))
}

/// Sets a volume's number of copies and its quota. It also turns off the trash, so that deleted files free their space
/// immediately.
pub fn set_up_volume(home: &Path, directory: &Path, size: Option<Bytes>) -> io::Result<()> {
    set_copies(directory, &fs::read_to_string(home.join(GOAL_FILE))?)?;
    run(Command::new("mfssettrashtime").arg("0").arg(directory))?;
    size.map(|size| run(Command::new("mfssetquota").args(["-L", &size.0.to_string()]).arg(directory))).transpose().map(drop)
}

/// Assigns a directory the MooseFS storage class that is named after its number of copies.
///
/// MooseFS 3 predefines the classes `1` to `9`, which it also calls goals, and they survive an upgrade to MooseFS 4. A pool that
/// MooseFS 4 created lacks them, so the class is created with the first volume.
fn set_copies(directory: &Path, copies: &str) -> io::Result<()> {
    let set = || run(Command::new("mfssetsclass").arg(copies).arg(directory)).map(drop);
    match set() {
        Err(error) if error.kind() != io::ErrorKind::TimedOut => {
            // MooseFS 3 and 4 use different options to select the mount, but both default to the working directory. Set that
            // directory with `env -C`, because `Command::current_dir` would block this thread on a mount that hangs.
            let create = ["mfsscadmin", "create", "-K", &format!("{copies}*"), copies];
            let created = run(Command::new("env").arg("-C").arg(directory).args(create));
            // Another server may have created the class meanwhile.
            set().map_err(|error| created.err().unwrap_or(error))
        }
        result => result,
    }
}

impl Node<'_> {
    fn is_master(&self) -> bool {
        self.master.part == self.part.port
    }

    fn path(&self, name: &str) -> PathBuf {
        Path::new(&self.part.path).join(name)
    }

    fn daemon(&self, role: &str) -> Daemon {
        part::daemon(self.here, role, self.part)
    }

    fn format(&self) -> io::Result<()> {
        ["chunks", "state", "meta"].into_iter().try_for_each(|name| create_private_dir(&self.path(name)))?;
        if self.is_master() {
            // Metaloggers reject this minimal format for empty metadata. Write it under the file name that a crashed master
            // leaves, so that the master's crash recovery converts it to the full format before starting.
            let mut empty = File::create(self.path("meta").join(METADATA_IN_USE))?;
            empty.write_all(metadata::EMPTY).and_then(|()| empty.sync_all())?;
        }
        Ok(())
    }

    /// Writes a daemon's configuration, and returns the command that runs it.
    fn configure(&self, daemon: &Daemon, program: &str, data: &str, settings: &str) -> io::Result<Command> {
        let data = self.path(data);
        daemon.restart_with(
            "cfg",
            &format!("WORKING_USER = root\nWORKING_GROUP = root\nNICE_LEVEL = 0\nDATA_PATH = {}\n{settings}", data.display()),
        )?;
        let mut command = Command::new(program);
        command.args(["-f", "-n", "-c"]).arg(daemon.file("cfg"));
        Ok(command)
    }

    fn master_settings(&self, port: u16) -> io::Result<String> {
        let (master, own) = (self.here.address(self.leader)?, self.here.address(self.here.server)?);
        Ok(format!("MASTER_HOST = {master}\nMASTER_PORT = {port}\nBIND_HOST = {own}\nMASTER_RECONNECTION_DELAY = 1\n"))
    }

    /// Whether the part's master or metalogger must be stopped. Both would go on without logging their changes.
    fn lacks_space(&self) -> bool {
        part::lacks_space(self.part)
    }

    /// Kills the master of this part, if it has one. Its change log is flushed with each change, so it has nothing to save.
    fn kill_master(&self) -> io::Result<()> {
        ["master", "restore"].iter().try_for_each(|role| self.daemon(role).kill())
    }

    /// Returns why the master must not start from the metadata that it has. A server that has left the cluster is not asked.
    fn obstacle(&self) -> Option<String> {
        let (here, parts, meta) = (self.here, self.pool.parts.iter(), metadata_dir(self.part));
        // A master reads no change log if this file exists, so a recovery counts only for what it has put there.
        let saved = metadata::last_saved(&meta.join(METADATA));
        let servers: BTreeSet<_> = parts.map(|part| &part.server).filter(|server| here.address(server).is_ok()).collect();
        let ask = |server: &Name| match server == here.server {
            true => Some(metadata::newest(&metalogger_dirs(here, self.pool))),
            false => here.connect(server, self.master.loggers).and_then(metadata::read_version).ok(),
        };
        let others: Vec<_> = servers.into_iter().map(|server| (server, ask(server))).collect();
        metadata::obstacle(saved.unwrap_or_else(|| metadata::version(&meta)), saved.is_some(), &others)
    }

    /// Ensures that the master is running if it may, and returns its report.
    fn ensure_master(&self, is_provisional: &mut bool) -> io::Result<PartReport> {
        self.daemon("logger").stop()?;
        let (daemon, restore, meta) = (self.daemon("master"), self.daemon("restore"), metadata_dir(self.part));
        let stopped = |why: &str| PartReport {
            fault: Some(format!("the master is stopped: {why}")),
            orphaned: Some(metadata::version(&meta)),
            ..PartReport::default()
        };
        if self.lacks_space() {
            return self.kill_master().map(|()| PartReport { disk_unusable: true, ..stopped("its disk is full") });
        }
        let mut command = self.configure_master(&daemon)?;
        if !daemon.is_running() && !restore.is_running() {
            if let Some(why) = self.obstacle() {
                return Ok(stopped(&why));
            }
            metadata::drop_incomplete_lines(&meta)?;
            if let Some(why) = change_logs::close_gaps(&meta)? {
                return Ok(stopped(&why));
            }
        }
        if !daemon.is_running() && (restore.is_running() || !meta.join(METADATA).exists()) {
            restore.ensure(command.arg("restore"))?;
            return Err(restore.not_ready("the metadata"));
        }
        daemon.ensure(&mut command)?;
        let (count, disconnected) = query_master(self.here, self.pool).map_err(|_| daemon.not_ready("mfsmaster"))?;
        *is_provisional = count.is_provisional;
        Ok(PartReport { pending: count.pending, damaged: count.missing, disconnected, ..PartReport::default() })
    }

    /// Writes the master's configuration, and returns the command that runs it. It is configured to sync every change to its log,
    /// and to put the copies of a chunk on different servers.
    fn configure_master(&self, daemon: &Daemon) -> io::Result<Command> {
        let Master { loggers, chunks, clients, .. } = self.master;
        let exports: String =
            self.here.assigned.addresses.values().map(|client| format!("{client} / rw,alldirs,admin,maproot=0:0\n")).collect();
        daemon.reload_with("exports", &exports)?;
        let settings = format!(
            "EXPORTS_FILENAME = {}
TOPOLOGY_FILENAME = /dev/null
MATOML_LISTEN_PORT = {loggers}
MATOCS_LISTEN_PORT = {chunks}
MATOCL_LISTEN_PORT = {clients}
CHANGELOG_SAVE_MODE = 2
CHUNKS_UNIQUE_MODE = 1
CHUNKS_LOOP_MIN_TIME = 60
REPLICATIONS_DELAY_INIT = 10
CS_TEMP_MAINTENANCE_MODE_TIMEOUT = 10
",
            daemon.file("exports").display()
        );
        self.configure(daemon, "mfsmaster", "meta", &settings)
    }

    fn ensure_metalogger(&self) -> io::Result<PartReport> {
        self.kill_master()?;
        let (daemon, meta) = (self.daemon("logger"), metadata_dir(self.part));
        let Ok(followers) = connect_to_master(self.here, self.pool).and_then(|mut master| master.metaloggers()) else {
            return Ok(PartReport { orphaned: Some(metadata::version(&meta)), ..PartReport::default() });
        };
        if self.lacks_space() {
            let fault = Some("its metalogger is stopped: its disk is full".to_owned());
            return daemon.kill().map(|()| PartReport { fault, disk_unusable: true, ..PartReport::default() });
        }
        // If the master has changed, start with an empty directory, because the new master's change log does not continue the old
        // one's.
        let (follows, master) = (meta.join("master"), self.master.part.to_string());
        let was_master = [METADATA, METADATA_IN_USE].iter().any(|file| meta.join(file).exists());
        if was_master || fs::read_to_string(&follows).is_ok_and(|former| former != master) {
            daemon.stop()?;
            fs::rename(&meta, self.path(&format!("meta-{}", base::env::now_millis())))?;
        }
        write_if_changed(&follows, &master)?;
        let settings = self.master_settings(self.master.loggers)? + "META_DOWNLOAD_FREQ = 1\n";
        daemon.ensure(&mut self.configure(&daemon, "mfsmetalogger", "meta", &settings)?)?;
        let fault = if followers.contains(&self.here.address(self.here.server)?) {
            (!meta.join(METADATA_COPY).exists()).then(|| daemon.not_ready("mfsmetalogger").to_string())
        } else {
            Some(format!("its metalogger is not connected to TCP port {} of the master on {}", self.master.loggers, self.leader))
        };
        Ok(PartReport { fault, ..PartReport::default() })
    }

    fn ensure_chunk_server(&self) -> io::Result<()> {
        let (daemon, port) = (self.daemon("chunks"), self.part.port);
        write_if_changed(&daemon.file("disks"), &format!("{}\n", self.path("chunks").display()))?;
        let own = format!(
            "CSSERV_LISTEN_PORT = {port}\nHDD_CONF_FILENAME = {}\nHDD_FSYNC_BEFORE_CLOSE = 1\n",
            daemon.file("disks").display()
        );
        daemon.ensure(&mut self.configure(
            &daemon,
            "mfschunkserver",
            "state",
            &(self.master_settings(self.master.chunks)? + &own),
        )?)?;
        self.here.connect(self.here.server, port).map(drop).map_err(|_| daemon.not_ready("mfschunkserver"))
    }
}
