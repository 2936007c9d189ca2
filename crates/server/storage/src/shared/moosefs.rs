//! Runs a MooseFS pool. Every part (one directory of the pool's storage) has a chunk server. One part also runs the master, and
//! each of the others runs a metalogger, which copies the master's metadata.

use super::{
    context::{CONNECT_TIMEOUT, Context, TOOLS_ADDRESS, create_private_dir, entries, write_if_changed},
    daemon::Daemon,
    mount::MountMethod,
    part,
    subprocess::{is_installed, run},
};
use model::{
    Bytes, Name,
    resource::{
        Pool,
        pool::{Master, Part},
    },
    volume::shared_storage::PartReport,
};
use std::{
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
};

/// The metadata file that a master loads. The master renames it while running, so it is missing after a crash.
const METADATA: &str = "metadata.mfs";
/// The file with a metalogger's copy of the master's metadata.
const METADATA_COPY: &str = "metadata_ml.mfs.back";
/// The file in a pool's run directory that holds its number of replicas.
const GOAL_FILE: &str = "goal";
/// The number of bytes read from the end of a change log to find its last line.
const CHANGELOG_TAIL_BYTES: u64 = 256 << 10;

/// One storage directory (part) of a MooseFS pool on this server.
struct Node<'a> {
    here: Context<'a>,
    part: &'a Part,
    master: Master,
    /// The server that runs the pool's master.
    leader: &'a Name,
}

fn master(pool: &Pool) -> io::Result<(Master, &Name)> {
    pool.master.zip(pool.master_part().map(|part| &part.server)).ok_or_else(|| io::Error::other("the pool has no master"))
}

pub fn serve(here: Context<'_>, pool: &Pool) -> io::Result<Vec<PartReport>> {
    let (master, leader) = master(pool)?;
    write_if_changed(&here.file(GOAL_FILE), &pool.replicas.to_string())?;
    part::serve_all(here, pool, |index| {
        let node = Node { here, part: &pool.parts[index], master, leader };
        part::open(here, node.part, || node.format())?;
        let report = if node.is_master() { node.ensure_master() } else { node.ensure_metalogger() }?;
        if report.orphaned.is_none() {
            node.ensure_chunk_server()?;
        }
        Ok(report)
    })
}

pub fn client(here: Context<'_>, pool: &Pool) -> io::Result<Option<MountMethod>> {
    let (master, leader) = master(pool)?;
    let Some(own) = here.address(here.server).ok().filter(|_| is_installed("mfsmount")) else { return Ok(None) };
    let (address, port) = (here.address(leader)?, master.clients);
    let options =
        format!("mfsmaster={address},mfsport={port},mfsbind={own},mfsproxy={TOOLS_ADDRESS},mfsnice=0,mfserroronnospace");
    Ok(Some(MountMethod::Fuse("mfsmount", ["-f", "-c", "/dev/null", "-o", &options].map(str::to_owned).into())))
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
            let mut empty = File::create(self.path("meta").join(format!("{METADATA}.back")))?;
            empty.write_all(b"MFSM NEW").and_then(|()| empty.sync_all())?;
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

    /// Ensures that the master is running, and returns its report. It is configured to sync every change to its log, and to put
    /// the copies of a chunk on different servers.
    fn ensure_master(&self) -> io::Result<PartReport> {
        self.daemon("logger").stop()?;
        let (daemon, restore, Master { loggers, chunks, clients, .. }) =
            (self.daemon("master"), self.daemon("restore"), self.master);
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
        let mut command = self.configure(&daemon, "mfsmaster", "meta", &settings)?;
        if !daemon.is_running() && (restore.is_running() || !self.path("meta").join(METADATA).exists()) {
            restore.ensure(command.arg("restore"))?;
            return Err(restore.not_ready("the metadata"));
        }
        daemon.ensure(&mut command)?;
        self.query_master().map_err(|_| daemon.not_ready("mfsmaster"))
    }

    fn query_master(&self) -> io::Result<PartReport> {
        self.here.connect(self.leader, self.master.clients).and_then(count_chunks)
    }

    fn ensure_metalogger(&self) -> io::Result<PartReport> {
        let (daemon, meta) = (self.daemon("logger"), self.path("meta"));
        if self.query_master().is_err() {
            return Ok(PartReport { orphaned: Some(metadata_version(&meta)), ..PartReport::default() });
        }
        // If the master has changed, start with an empty directory, because the new master's change log does not continue the old
        // one's.
        let (follows, master) = (meta.join("master"), self.master.part.to_string());
        if fs::read_to_string(&follows).is_ok_and(|former| former != master) {
            daemon.stop()?;
            fs::rename(&meta, self.path(&format!("meta-{}", base::env::now_millis())))?;
        }
        write_if_changed(&follows, &master)?;
        let settings = self.master_settings(self.master.loggers)? + "META_DOWNLOAD_FREQ = 1\n";
        daemon.ensure(&mut self.configure(&daemon, "mfsmetalogger", "meta", &settings)?)?;
        let fault = (!meta.join(METADATA_COPY).exists()).then(|| daemon.not_ready("mfsmetalogger").to_string());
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

/// Counts the missing and under-replicated chunks by querying the master. Its reply is a header of type and length, then an 11 by
/// 11 matrix of chunk counts, by desired and actual number of copies.
fn count_chunks(mut master: TcpStream) -> io::Result<PartReport> {
    const CLTOMA_CHUNKS_MATRIX: u32 = 516;
    const SIDE: usize = 11;
    master.set_read_timeout(Some(CONNECT_TIMEOUT))?;
    master.write_all(&[&CLTOMA_CHUNKS_MATRIX.to_be_bytes()[..], &1_u32.to_be_bytes(), &[0]].concat())?;
    let mut answer = [[0; 4]; 2 + SIDE * SIDE];
    master.read_exact(answer.as_flattened_mut())?;
    let [kind, _length, matrix @ ..] = answer.map(u32::from_be_bytes);
    if kind != CLTOMA_CHUNKS_MATRIX + 1 {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut report = PartReport::default();
    for (goal, by_copies) in matrix.chunks(SIDE).enumerate().skip(1) {
        report.damaged += u64::from(by_copies[0]);
        report.pending += by_copies[1..goal].iter().copied().map(u64::from).sum::<u64>();
    }
    Ok(report)
}

/// Returns the number of the last change that a metalogger has, or 0 if it has no metadata to apply changes to.
fn metadata_version(meta: &Path) -> u64 {
    let last = |name: String| {
        let (mut log, mut tail) = (File::open(meta.join(name)).ok()?, Vec::new());
        log.seek(SeekFrom::Start(log.metadata().ok()?.len().saturating_sub(CHANGELOG_TAIL_BYTES)))
            .and_then(|_| log.read_to_end(&mut tail))
            .ok()?;
        String::from_utf8_lossy(&tail).lines().rev().find_map(|line| line.split_once(": ")?.0.parse::<u64>().ok())
    };
    if meta.join(METADATA_COPY).exists() {
        entries(meta).filter(|name| name.starts_with("changelog_ml")).filter_map(last).fold(1, u64::max)
    } else {
        0
    }
}
