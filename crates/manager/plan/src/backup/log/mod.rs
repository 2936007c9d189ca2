//! Decisions about the transaction log of a continuous backup: what it can restore, where it continues, and when it expires.

use api::{
    Error, Result, Span, Timestamp,
    backup::{
        Point, RepositoryDamage, ResticSnapshot, Series, Status, Window,
        log::{self, LogBatch, LogExport, LogStatus},
    },
};
use std::{collections::BTreeMap, ops::RangeInclusive};

/// How much the clocks of a manager and a database may differ. The log of this time before a restore point counts as needed.
const CLOCK_MARGIN: Span = Span::seconds(60);
/// A chain that has lasted this long resets the count of gaps.
const LASTING_CHAIN: Span = Span::seconds(86_400);
/// The most gaps in a row that bring a run forward. Each run makes an older restore point expire.
const GAPS_MAX: u32 = 3;
/// The most windows that a refusal lists. The newest are listed.
const WINDOWS_MAX: usize = 20;

/// A batch, and the snapshot that has it.
struct Saved<'a> {
    snapshot: &'a ResticSnapshot,
    batch: LogBatch,
}

/// The shipments that a replay takes from one snapshot.
#[derive(Debug, PartialEq, Eq)]
pub struct Download {
    pub snapshot: String,
    pub shipments: RangeInclusive<u64>,
}

/// The logs in a repository.
pub struct Archive<'a> {
    snapshots: &'a [ResticSnapshot],
    damage: &'a RepositoryDamage,
    /// The newest intact snapshot of each batch, ordered by series, chain and first shipment.
    batches: Vec<Saved<'a>>,
}

impl<'a> Archive<'a> {
    pub fn new(snapshots: &'a [ResticSnapshot], damage: &'a RepositoryDamage) -> Self {
        let mut newest: BTreeMap<_, Saved<'a>> = BTreeMap::new();
        for snapshot in snapshots.iter().filter(|saved| !damage.affects(&saved.id)) {
            let Some(batch) = LogBatch::from_snapshot(snapshot) else { continue };
            let key = (batch.series.clone(), batch.chain, batch.first);
            if newest.get(&key).is_none_or(|known| (known.batch.last, known.batch.until) < (batch.last, batch.until)) {
                newest.insert(key, Saved { snapshot, batch });
            }
        }
        Self { snapshots, damage, batches: newest.into_values().collect() }
    }

    /// Returns the batches without a gap that continue a restore point, and the times that they restore.
    fn continuation(&self, point: &Point) -> Option<(&[Saved<'a>], Window)> {
        let id = point.parts.get(&point.lead).filter(|_| point.complete && !self.damage.affects_point(point))?;
        let copied = log::copied(self.snapshots.iter().find(|saved| saved.id == *id)?)?;
        let from = Timestamp(copied.0.div_ceil(1000).saturating_mul(1000));
        self.batches.chunk_by(|one, next| follows(&one.batch, &next.batch)).find_map(|run| {
            let (first, last) = (&run.first()?.batch, &run.last()?.batch);
            // A point may have commits that a promotion has lost, unless its own server has shipped the log beyond it.
            let witness = run.iter().find(|one| one.batch.until >= from)?;
            let fits =
                first.series == point.series && first.from <= point.time && witness.snapshot.hostname == point.lead.as_str();
            fits.then_some((run, Window { from, until: last.until }))
        })
    }

    /// Returns the times to which the log can bring a restore point.
    pub fn window(&self, point: &Point) -> Option<Window> {
        self.continuation(point).map(|(_, window)| window)
    }

    /// Chooses the restore point of `subject` for a restore to `at`, or to the end of the log. `id` is the point that the user has
    /// named. Also returns the second at which the replay stops.
    pub fn choose(&self, subject: &str, at: Option<Timestamp>, id: Option<&str>) -> Result<(Point, Timestamp)> {
        let mut points = Point::from_snapshots(self.snapshots);
        points.retain(|point| point.series.subject == subject);
        if let Some(id) = id {
            points = vec![Point::find(&points, id)?];
        }
        let all: Vec<_> = points.into_iter().filter_map(|point| Some((self.window(&point)?, point))).collect();
        let at = at.map(|at| Timestamp(at.0 / 1000 * 1000));
        let covering = all.iter().filter(|(window, _)| at.is_none_or(|at| window.from <= at && at <= window.until));
        let mut by_cluster = BTreeMap::new();
        for (window, point) in covering {
            let known = by_cluster.entry(point.series.cluster).or_insert((window, point));
            if at.is_some() || window.until >= known.0.until {
                *known = (window, point);
            }
        }
        let found: Vec<_> = by_cluster.into_values().collect();
        match found[..] {
            [(window, point)] => Ok((point.clone(), at.unwrap_or(window.until))),
            [] => Err(outside(all.iter().map(|(window, _)| *window).collect(), at)),
            _ => Err(Error {
                details: found.iter().map(|(window, point)| format!("{}: restores {window}", point.summary())).collect(),
                ..Error::usage("the repository has logs of several clusters: choose a restore point with --point")
            }),
        }
    }

    /// Returns what a replay from a restore point up to `at` needs, in order.
    pub fn downloads(&self, point: &Point, at: Timestamp) -> Result<Vec<Download>> {
        let found = self.continuation(point).filter(|(_, window)| window.from <= at && at <= window.until);
        let lacking = || Error::not_found(format!("the repository lacks the log from restore point {} to {at}", point.id));
        let mut needed = found.ok_or_else(lacking)?.0.iter().filter(|one| is_needed(&one.batch, point.time)).peekable();
        let mut all = Vec::new();
        while let Some(Saved { snapshot, batch }) = needed.next() {
            // A shipment that was saved but not recorded is repeated by the next batch.
            let next = needed.peek().filter(|_| batch.until < at);
            let last = next.map_or(batch.last, |next| next.batch.first - 1);
            all.push(Download { snapshot: snapshot.id.clone(), shipments: batch.first..=last });
            if next.is_none() {
                break;
            }
        }
        Ok(all)
    }

    /// Whether the repository's chain ends where the status says, or one unrecorded shipment later.
    pub fn continues(&self, series: &Series, status: &LogStatus) -> bool {
        let end = self.batches.iter().rfind(|one| one.batch.series == *series && one.batch.chain == status.since);
        end.is_some_and(|end| (status.shipments..=status.shipments + 1).contains(&end.batch.last))
    }

    /// Returns the ids of a backup's snapshots that a later one of the same batch contains, and of those that end before
    /// `oldest`, which is the time of the oldest restore point that keeps its log.
    pub fn expired(&self, series: &Series, oldest: Option<Timestamp>) -> Vec<String> {
        let is_superseded = |id: &str, batch: &LogBatch| {
            self.batches.iter().any(|Saved { snapshot, batch: newest }| {
                (newest.chain, newest.first) == (batch.chain, batch.first)
                    && newest.series == *series
                    && newest.last >= batch.last
                    && snapshot.id != id
            })
        };
        let is_expired = |saved: &&ResticSnapshot| {
            LogBatch::from_snapshot(saved).is_some_and(|batch| {
                batch.series == *series
                    && (oldest.is_some_and(|oldest| !is_needed(&batch, oldest)) || is_superseded(&saved.id, &batch))
            })
        };
        self.snapshots.iter().filter(is_expired).map(|saved| saved.id.clone()).collect()
    }
}

fn follows(one: &LogBatch, next: &LogBatch) -> bool {
    one.chain == next.chain && one.series == next.series && next.first <= one.last.saturating_add(1)
}

/// Whether a batch may have commits that the restore point of this time lacks.
fn is_needed(batch: &LogBatch, point: Timestamp) -> bool {
    batch.until.after(CLOCK_MARGIN) >= point
}

/// Returns the error for a time that no window contains.
fn outside(windows: Vec<Window>, at: Option<Timestamp>) -> Error {
    let windows = Window::merge(windows);
    let (Some(last), Some(at)) = (windows.last(), at) else {
        return Error::not_found("the repository has no log that continues a restore point")
            .hint("only a backup with --continuous saves it; leave out --at to restore the newest point");
    };
    let details = windows.iter().rev().take(WINDOWS_MAX).map(|window| format!("it can restore {window}")).collect();
    let error = Error { details, ..Error::not_found(format!("the saved log does not cover {at}")) };
    if at > last.until {
        error.hint("use --at latest; a stopped database saves the rest of its log when it starts")
    } else {
        error
    }
}

/// Returns the status after a shipment. `now` is a time after the export, at which a new chain starts.
pub fn after_shipment(before: &LogStatus, export: &LogExport, now: Timestamp) -> LogStatus {
    let (cursor, until) = (Some(export.cursor.clone()), export.until);
    if export.continues {
        return LogStatus { cursor, until, shipments: before.shipments + 1, error: None, ..before.clone() };
    }
    let gaps = match before.cursor {
        None => 0,
        Some(_) if before.until.since(before.since) >= LASTING_CHAIN => 1,
        Some(_) => before.gaps.saturating_add(1),
    };
    LogStatus { since: now, until, shipments: 1, cursor, gaps, error: None }
}

/// Returns the log's status if no restore point has been saved since its chain started.
fn without_point(status: &Status) -> Option<&LogStatus> {
    status.log.as_ref().filter(|log| log.cursor.is_some() && Some(log.since) > status.saved)
}

/// Returns when a run is due because a new chain needs a restore point. `last_run` is when the last run started.
pub(super) fn run_due(status: &Status, last_run: Timestamp) -> Option<Timestamp> {
    without_point(status).filter(|log| log.gaps <= GAPS_MAX && log.since > last_run).map(|log| log.since)
}

/// Returns an error if the log restores nothing until the next scheduled run.
pub fn unusable(status: &Status) -> Option<Error> {
    let log = without_point(status).filter(|log| log.gaps > GAPS_MAX)?;
    let message =
        format!("the log has had {} gaps in a row, and restores nothing after {} until the next run", log.gaps, log.since);
    Some(Error::failed(message).hint("if the repository was reachable, have the database keep more of its log"))
}

#[cfg(test)]
mod tests;
