//! Adds a database's log to its fetched volume. The database replays the log when it starts on that volume.

use super::{BackupContext, session::Session};
use api::{
    Result, Timestamp,
    backup::{
        Point,
        contents::{self, Contents},
        log,
        session::Task,
    },
};
use plan::backup::log::{Archive, Download};
use std::{path::Path, time::Duration};

/// The log from a restore point up to a time.
#[derive(Clone, Copy)]
pub struct Replay<'a> {
    pub point: &'a Point,
    pub at: Timestamp,
}

impl Replay<'_> {
    /// Fetches the log, and moves it into `volume` in the session's scratch directory.
    pub async fn stage(self, session: &mut Session, volume: &str) -> Result<()> {
        let Self { point, at } = self;
        // The snapshots are chosen only now, because each shipment supersedes the previous one's.
        let (snapshots, damage) = (session.list().await?, session.job.damage());
        let (downloads, mut directory) = (Archive::new(&snapshots, &damage).downloads(point, at)?, String::new());
        for Download { snapshot, shipments } in downloads {
            session.task::<Contents>(Task::Open(snapshot)).await?;
            directory = session.task(Task::Fetch(Some(shipments.map(log::item).collect()))).await?;
        }
        let replay = format!("{}/{}", contents::volume(volume), log::REPLAY_DIRECTORY);
        let to = Path::new(&directory).join(&replay).join((at.0 / 1000).to_string());
        // The saved volume may have a log of its own, or a link of that name.
        session.task::<()>(Task::Discard(vec![replay])).await?;
        session.task(Task::Install { item: log::DIRECTORY.to_owned(), to, replace: false }).await
    }
}

/// Ships the log of a continuous backup, and returns the latest time to which it brings a restore point.
pub async fn latest(job: &BackupContext, point: &Point) -> Result<Option<Timestamp>> {
    if !job.spec.continuous {
        return Ok(None);
    }
    // A point's window starts with the second after its copy.
    tokio::time::sleep(Duration::from_secs(1)).await;
    job.ship_log().await;
    let snapshots = Session::open(job, &job.reader_server()).await?.list().await?;
    let damage = job.damage();
    Ok(Archive::new(&snapshots, &damage).window(point).map(|window| window.until))
}
