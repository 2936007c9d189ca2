//! Sends a dump to the manager, which loads it into its instance.

use super::{Database, RestoreArgs};
use crate::{
    client::operation,
    command::db::{action_path, cancel},
    input::read_error,
    output::message,
    terminal::interrupt::Interrupt,
};
use api::{
    Bytes, Error, Kind, Result,
    operation::{OperationResult, OperationView},
    path,
};
use http::Method;
use std::{
    convert::Infallible,
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{fs::File, io::AsyncRead};

/// The time between two progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

/// A dump that is being read.
pub type Input = Box<dyn AsyncRead + Send + Unpin>;

/// Opens a file, or standard input for `-`.
pub fn open(file: &str) -> Result<Input> {
    if file == "-" {
        return Ok(Box::new(tokio::io::stdin()));
    }
    if std::path::Path::new(file).is_dir() {
        return Err(Error::usage(format!("{file} is a directory"))
            .hint("turn a directory of pg_dump into SQL with pg_restore --create --file dump.sql, and restore that file"));
    }
    Ok(Box::new(File::from_std(std::fs::File::open(file).map_err(|error| read_error(file, &error))?)))
}

/// What the manager has said about a load so far.
#[derive(Default)]
struct Seen {
    /// The id of the operation.
    id: OnceLock<String>,
    /// The number of bytes that the manager has read.
    count: AtomicU64,
}

impl Database<'_> {
    pub(super) async fn restore(&self, input: Input, args: &RestoreArgs) -> Result<()> {
        message::note("  loading the backup into a scratch database first");
        let RestoreArgs { from, keep_locale, allow_incomplete, trusted } = args;
        let from = from.as_ref().map(|from| format!("&from={}", path::segment(from))).unwrap_or_default();
        let options = format!("keep_locale={keep_locale}&allow_incomplete={allow_incomplete}&trusted={trusted}{from}");
        let OperationResult { summary, warnings, .. } = self.load(input, &options).await?;
        summary.iter().for_each(|note| message::note(&format!("  {note}")));
        warnings.iter().for_each(|warning| message::note(warning));
        message::done(&format!("{} of {} is restored", self.name, self.instance));
        Ok(())
    }

    /// Verifies a backup that was just created by loading it into a scratch database.
    pub(super) async fn verify(&self, backup: File) -> Result<()> {
        let unusable = Error::failed("the backup could not be restored, and was not kept").hint("--no-check keeps it anyway");
        match self.load(Box::new(backup), "verify_only=true&trusted=true").await {
            Ok(_) => Ok(()),
            Err(error) if error.kind != Kind::Failed => Err(error),
            Err(error) if error.details.is_empty() => Err(unusable.detail(error.message)),
            Err(error) => Err(Error { details: error.details, ..unusable }),
        }
    }

    /// Has the manager load a dump with these query parameters, and shows the progress. Ctrl-C cancels the operation.
    async fn load(&self, input: Input, options: &str) -> Result<OperationResult> {
        let path = format!("{}?database={}&{options}", action_path(self.instance, "restore"), path::segment(&self.name));
        let (seen, mut interrupt) = (Seen::default(), Interrupt::listen()?);
        tokio::select! {
            ended = self.upload(&path, input, &seen) => return operation::result_of(&ended?),
            never = show_progress(&seen.count) => match never {},
            () = interrupt.wait() => {}
        }
        if let Some(id) = seen.id.get() {
            // The operation may have ended already, because its upload has stopped.
            let _ = cancel(self.client, id).await;
        }
        Err(Error::new(Kind::Interrupted, "interrupted"))
    }

    /// Sends a dump, and returns its operation once that has ended.
    async fn upload(&self, path: &str, input: Input, seen: &Seen) -> Result<OperationView> {
        let mut lines = self.client.upload::<OperationView>(Method::POST, path, input).await?;
        while let Some(Ok(view)) = lines.next().await {
            if view.state.is_finished() {
                return Ok(view);
            }
            if let Some(done) = view.progress.and_then(|progress| progress.done) {
                seen.count.store(done.0, Ordering::Relaxed);
            }
            seen.id.get_or_init(|| view.id);
        }
        drop(lines);
        let broken = || Error::unreachable("the connection to the manager broke off").hint("see: roost operation list");
        operation::follow(self.client, seen.id.get().ok_or_else(broken)?, |_| {}).await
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
