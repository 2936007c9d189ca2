//! Converts a dump on this machine, and streams the resulting script into its instance.

use super::Database;
use crate::{command::exec_attach, input::read_error, output::message, resource};
use api::{
    Bytes, Error, Result,
    network::request_chain::control_command,
    resource::{Db, Kind, db::Engine},
};
use base::supervise::Scope;
use sqldump::{InstanceFacts, Options, Target};
use std::{
    convert::Infallible,
    fs::File,
    io::{BufWriter, Read},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::io;
use tokio_util::io::SyncIoBridge;
use wire::framing::exec::{self, CommandExit};

/// The size of the buffer between the dump conversion and the connection.
const BUFFER_BYTES: usize = 256 << 10;
/// The time between two progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);
/// Fragments of engine errors which mean that the dump needs privileges beyond its own database.
const PERMISSION_ERRORS: [&str; 5] =
    ["permission denied", "must be superuser", "Access denied", "command denied", "only superuser"];

/// A dump that is being read.
pub struct Input {
    reader: Box<dyn Read + Send>,
    /// The number of bytes that have been read.
    count: Arc<AtomicU64>,
}

impl Input {
    fn new(reader: impl Read + Send + 'static) -> Self {
        Self { reader: Box::new(reader), count: Arc::default() }
    }

    /// Opens a file, or standard input for `-`.
    pub fn open(file: &str) -> Result<Self> {
        if file == "-" {
            return Ok(Self::new(std::io::stdin()));
        }
        if std::path::Path::new(file).is_dir() {
            return Err(Error::usage(format!("{file} is a directory"))
                .hint("turn a directory of pg_dump into SQL with pg_restore --create --file dump.sql, and restore that file"));
        }
        File::open(file).map(Self::new).map_err(|error| read_error(file, &error))
    }
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let length = self.reader.read(buffer)?;
        self.count.fetch_add(length as u64, Ordering::Relaxed);
        Ok(length)
    }
}

/// The exit status of a load in the instance, and the conversion's notes for the user.
struct LoadResult {
    ended: CommandExit,
    notes: Vec<String>,
}

impl Database<'_> {
    /// Runs SQL as the administrator, outside any database, and returns its rows. `failure` is the message if it fails.
    pub async fn query(&self, sql: &str, failure: &str) -> Result<String> {
        let bare_rows = if self.engine == Engine::Mysql { "--skip-column-names" } else { "-XqAt" };
        let (stream, mut rows) = (
            exec_attach::open_exec_stream(self.client, self.instance, control_command(&["shell", bare_rows])).await?,
            Vec::new(),
        );
        exec::run(stream, sql.as_bytes(), &mut rows).await?.success_or(Error::failed(failure))?;
        Ok(String::from_utf8_lossy(&rows).into_owned())
    }

    /// Queries the instance's capabilities and the database's locale.
    pub async fn facts(&self) -> Result<InstanceFacts> {
        let failure = format!("{} does not answer", self.instance);
        Ok(InstanceFacts::parse(&self.query(&InstanceFacts::query(self.engine, &self.name), &failure).await?))
    }

    pub(super) async fn restore(&self, input: Input, options: Options) -> Result<()> {
        message::note("  loading the backup into a scratch database first");
        let is_trusted = options.trusted;
        let LoadResult { ended, notes } = self.load("restore", input, options).await?;
        let mut failure = Error::failed("the backup cannot be restored");
        if !is_trusted && PERMISSION_ERRORS.iter().any(|words| ended.stderr.contains(words)) {
            failure = failure.hint(format!("a dump has rights only in {}; if you trust the file, add --trusted", self.name));
        }
        let warnings = ended.stderr.clone();
        ended.success_or(failure)?;
        notes.iter().for_each(|note| message::note(&format!("  {note}")));
        warnings.lines().for_each(message::note);
        message::done(&format!("{} of {} is restored", self.name, self.instance));
        Ok(())
    }

    /// Verifies a backup that was just created by loading it into a scratch database.
    pub(super) async fn verify(&self, backup: File) -> Result<()> {
        let unusable = Error::failed("the backup could not be restored, and was not kept").hint("--no-check keeps it anyway");
        match self.load("verify", Input::new(backup), Options { trusted: true, ..Options::default() }).await {
            Ok(loaded) => loaded.ended.success_or(unusable),
            Err(error) if error.kind == api::Kind::Failed => Err(unusable.detail(error.message)),
            Err(error) => Err(error),
        }
    }

    async fn target(&self, options: Options) -> Result<Target> {
        let (_, spec): (_, Db) = resource::get(self.client, Kind::Db, self.instance).await?;
        let users = spec.users.into_iter().filter(|(_, account)| account.databases.contains(&self.name));
        Ok(Target {
            engine: self.engine,
            database: self.name.clone(),
            users: users.map(|(user, _)| user).collect(),
            facts: self.facts().await?,
            nonce: hex::encode(base::env::random_bytes::<12>()),
            options,
        })
    }

    /// Converts a dump to an SQL script and loads it into the instance. The instance receives the whole script before it runs any
    /// of it, so a conversion error changes nothing.
    async fn load(&self, verb: &str, input: Input, options: Options) -> Result<LoadResult> {
        let target = self.target(options).await?;
        let stream =
            exec_attach::open_exec_stream(self.client, self.instance, control_command(&[verb, &self.name, &target.nonce]))
                .await?;
        let ((reader, writer), count) = (io::duplex(BUFFER_BYTES), Arc::clone(&input.count));
        let mut script = BufWriter::with_capacity(BUFFER_BYTES, SyncIoBridge::new(writer));
        let converting = Scope::blocking(move || sqldump::convert(input, &mut script, &target));
        let running = exec::run(stream, reader, io::sink());
        let progress = show_progress(&count);
        tokio::pin!(converting, running, progress);
        let mut notes = None;
        loop {
            tokio::select! {
                converted = &mut converting, if notes.is_none() => notes = Some(converted.map_err(Error::failed)??),
                ended = &mut running => {
                    let unknown = "the restore may be unfinished: repeat it, especially after a promotion";
                    let ended = ended.map_err(|error| if verb == "restore" { error.detail(unknown) } else { error })?;
                    // A failed conversion truncates the script, and the instance may reject it before the conversion's error
                    // arrives here.
                    if notes.is_none() && ended.stderr.contains("did not arrive whole") {
                        (&mut converting).await.map_err(Error::failed)??;
                    }
                    return Ok(LoadResult { ended, notes: notes.unwrap_or_default() });
                }
                never = &mut progress => match never {},
            }
        }
    }
}

async fn show_progress(count: &AtomicU64) -> Infallible {
    let started = base::env::timer();
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        message::note(&format!(
            "  {} read, still working after {} s",
            Bytes(count.load(Ordering::Relaxed)),
            started.elapsed().as_secs()
        ));
    }
}
