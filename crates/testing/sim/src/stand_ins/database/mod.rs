//! Stands in for MariaDB and its control script. An instance has one table, whose rows are in a file in its volume.
//!
//! The stand-in reads its role and the phase of an upgrade from the files that the agent projects, as the real script does. It
//! has no process of its own: it acts when its pod starts or stops, and when a command is run in it.

mod commands;
mod failover;
mod log;
mod runtime;
mod settings;
mod upgrade;

pub use commands::{COMMAND_TIME, dump_of};
pub use runtime::DatabaseRuntime;
pub use settings::{CRASHING_SETTING, FIXED_SETTING, REFUSED_SETTING};

use crate::os;
use api::{InstanceId, network::request_chain::SERVICE_CONFIG_DIR, resource::db::DATA};
use driver::{fake::FakeRuntime, runtime::PodRun};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    fs, io,
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

/// The engine's directory in the volume.
const DATA_DIR: &str = "mysql";
/// The file in the engine's directory with the [`Data`].
const TABLE_FILE: &str = "table.json";
/// The file in which a replica keeps the [`Data`] that it has received and has yet to apply.
const RECEIVED_FILE: &str = "received.json";
/// The file in which a primary records its position when it stops cleanly.
const POSITION_FILE: &str = "changes.state";
/// The file in the volume that keeps a replica from receiving.
const DISCONNECTED_FILE: &str = "disconnected";
/// The file in the volume that makes a primary fail the test of a commit.
const READ_ONLY_FILE: &str = "read-only";
/// The file in the volume that keeps a primary from answering probes, while its clients still commit.
const BUSY_FILE: &str = "busy";
/// The file that shows that a session has locked the table.
const LOCKED_FILE: &str = "locked";
/// The file in the volume with the term of the replica that the data belongs to.
const TERM_FILE: &str = "replica";

/// The engine in an image.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Engine {
    /// The major version. The engine reads only data of this version.
    pub version: u32,
    /// Whether the server exits at once, although it passes the checks of an upgrade.
    pub crashes: bool,
}

/// The content of an instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Data {
    pub version: u32,
    /// The number of transactions so far.
    pub position: u64,
    pub rows: Vec<String>,
}

impl Engine {
    /// Puts the engine into the image with this digest.
    pub fn install(self, digest: &str) -> io::Result<()> {
        write_json(&engine_file(Path::new(digest.trim_start_matches("sha256:"))), &self)
    }
}

/// Returns the file that describes the engine in a layer of the fake image store.
fn engine_file(layer: &Path) -> PathBuf {
    os::directory().join("engines").join(layer.file_name().unwrap_or_default())
}

/// Returns the rows in a volume, including those that a replica has yet to apply. A volume without a database has none.
pub fn rows_in(volume: &Path) -> Vec<String> {
    let read = |file: &str| read_json::<Data>(&volume.join(DATA_DIR).join(file));
    read(RECEIVED_FILE).or_else(|_| read(TABLE_FILE)).map(|data| data.rows).unwrap_or_default()
}

/// Returns the rows that a primary would have after starting on a volume. It loses those that a replica has yet to apply.
pub fn applied_rows_in(volume: &Path) -> Vec<String> {
    read_json::<Data>(&volume.join(DATA_DIR).join(TABLE_FILE)).map(|data| data.rows).unwrap_or_default()
}

fn read_json<T: DeserializeOwned>(file: &Path) -> io::Result<T> {
    Ok(serde_json::from_slice(&fs::read(file)?)?)
}

fn write_json(file: &Path, value: &impl Serialize) -> io::Result<()> {
    fs::create_dir_all(file.parent().unwrap_or(file))?;
    fs::write(file, serde_json::to_vec(value)?)
}

/// A container of a database: the primary, the replica, or the helper of an upgrade.
#[derive(Clone)]
pub struct Instance {
    id: InstanceId,
    address: Ipv4Addr,
    /// The host's path of the volume.
    volume: PathBuf,
    /// The host's path of the projected files.
    config: PathBuf,
    engine: Engine,
}

impl Instance {
    /// Returns the primary or the replica that runs in a server's runtime.
    pub fn in_runtime(runtime: &FakeRuntime) -> Option<Self> {
        Self::running(runtime).find(|one| one.role() != "upgrade")
    }

    fn running(runtime: &FakeRuntime) -> impl Iterator<Item = Self> + use<> {
        runtime.pods().into_values().filter(|(_, status)| status.pid.is_some()).filter_map(|(pod, _)| Self::of(&pod))
    }

    /// Returns `None` unless the pod is a database's, and has an [`Engine`] in its image.
    pub fn of(pod: &PodRun) -> Option<Self> {
        let main = pod.containers.first()?;
        let source = |target: &str| main.mounts.iter().find(|mount| mount.target == target).map(|mount| mount.source.clone());
        let (volume, config) = (source(DATA)?, source(SERVICE_CONFIG_DIR)?);
        let engine = read_json(&engine_file(main.layers.first()?)).ok()?;
        Some(Self { id: pod.id, address: pod.address, volume, config, engine })
    }

    /// Returns `primary`, `replica` or `upgrade`.
    pub fn role(&self) -> String {
        self.word("role", 0)
    }

    /// Returns the host's path of the volume.
    pub fn volume(&self) -> &Path {
        &self.volume
    }

    /// Returns the data that clients see.
    pub fn data(&self) -> io::Result<Data> {
        read_json(&self.file(TABLE_FILE))
    }

    /// Commits a transaction that adds a row. Replicas receive it at once.
    pub fn insert(&self, row: &str) -> io::Result<()> {
        self.commit(|rows| rows.push(row.to_owned()))
    }

    /// Makes every dump wait for ever, as a session that has locked a table does.
    pub fn lock_table(&self) -> io::Result<()> {
        fs::write(self.volume.join(LOCKED_FILE), "")
    }

    /// Makes a primary answer no probe from now on. Its clients can still commit.
    pub fn ignore_probes(&self) -> io::Result<()> {
        fs::write(self.volume.join(BUSY_FILE), "")
    }

    /// Makes a primary report that it is read-only, or ends that.
    pub fn set_read_only(&self, is_read_only: bool) -> io::Result<()> {
        let file = self.volume.join(READ_ONLY_FILE);
        if is_read_only { fs::write(file, "") } else { fs::remove_file(file) }
    }

    /// Makes a replica receive nothing from now on.
    pub fn disconnect(&self) -> io::Result<()> {
        fs::write(self.volume.join(DISCONNECTED_FILE), "")
    }

    /// Undoes [`Self::disconnect`].
    pub fn reconnect(&self) -> io::Result<()> {
        fs::remove_file(self.volume.join(DISCONNECTED_FILE))
    }

    fn commit(&self, change: impl FnOnce(&mut Vec<String>)) -> io::Result<()> {
        if self.role() != "primary" || self.is_frozen() {
            return Err(io::Error::other("the instance accepts no writes"));
        }
        let mut data = self.data()?;
        change(&mut data.rows);
        data.position += 1;
        write_json(&self.file(TABLE_FILE), &data)?;
        if self.is_automatic() {
            return self.acknowledge();
        }
        let mut replicas = self.peers("replica").filter(|replica| !replica.volume.join(DISCONNECTED_FILE).exists());
        replicas.try_for_each(|replica| write_json(&replica.file(RECEIVED_FILE), &data))
    }

    /// Returns the running containers of this database on other servers that have a role.
    fn peers(&self, role: &str) -> impl Iterator<Item = Self> {
        let is_peer = move |other: &Self| other.volume != self.volume && other.volume.file_name() == self.volume.file_name();
        runtime::all()
            .into_iter()
            .flat_map(|runtime| Self::running(&runtime))
            .filter(is_peer)
            .filter(move |one| one.role() == role)
    }

    /// Returns a word of a projected file.
    fn word(&self, file: &str, index: usize) -> String {
        let text = fs::read_to_string(self.config.join(file)).unwrap_or_default();
        text.split_whitespace().nth(index).unwrap_or_default().to_owned()
    }

    fn file(&self, name: &str) -> PathBuf {
        self.volume.join(DATA_DIR).join(name)
    }

    /// Does what `control start` does. An error ends the container.
    fn start(&self) -> io::Result<()> {
        // The real runtime does not start a container if the source of a mount is missing.
        fs::metadata(&self.volume)?;
        if self.is_automatic() {
            self.start_failover()?;
        }
        match self.role().as_str() {
            "primary" => self.start_primary()?,
            "replica" => self.set_aside_foreign_data()?,
            _ => return Ok(()),
        }
        match self.data() {
            _ if self.engine.crashes => Err(io::Error::other("the engine crashes")),
            Ok(data) if data.version != self.engine.version => Err(io::Error::other("the data is of another version")),
            _ => self.load_files(),
        }
    }

    fn start_primary(&self) -> io::Result<()> {
        self.follow_upgrade()?;
        self.replay_pending()?;
        // What a promoted replica has received but not applied is lost.
        for file in [self.volume.join(TERM_FILE), self.file(RECEIVED_FILE), self.file(POSITION_FILE)] {
            fs::remove_file(file).ok();
        }
        if self.file(TABLE_FILE).exists() {
            return Ok(());
        }
        write_json(&self.file(TABLE_FILE), &Data { version: self.engine.version, ..Data::default() })
    }

    /// Makes a new replica begin without data.
    fn set_aside_foreign_data(&self) -> io::Result<()> {
        let (term, data) = (self.word("role", 1), self.volume.join(DATA_DIR));
        if fs::read_to_string(self.volume.join(TERM_FILE)).ok().as_ref() != Some(&term) && data.exists() {
            fs::rename(data, self.volume.join(format!("{DATA_DIR}.before-{term}")))?;
        }
        fs::write(self.volume.join(TERM_FILE), term)
    }

    /// Records the position of a primary that stops cleanly.
    fn stop(&self) -> io::Result<()> {
        if self.role() != "primary" {
            return Ok(());
        }
        fs::write(self.file(POSITION_FILE), format!("position={}\n", self.data()?.position))
    }
}
