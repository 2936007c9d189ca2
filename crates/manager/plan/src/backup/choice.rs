//! Chooses the restore point of a restore, for an object and for a whole cluster alike.
//!
//! Without an id, a restore takes the newest point only if there is no doubt about which data the user means. Otherwise it is
//! refused, and the error has the command for each candidate.

use super::lineage;
use api::{
    Error, Result, Timestamp,
    backup::{Point, ResticSnapshot, Series, Status},
    collections::Order as _,
    project::local_name,
};
use std::collections::BTreeSet;

/// The maximum number of candidates that a refusal lists. The newest are listed.
const CANDIDATES_MAX: usize = 20;

/// The inputs of the choice.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// All snapshots of the repository.
    pub snapshots: &'a [ResticSnapshot],
    /// The subject of the wanted backup, as in [`Series::subject`].
    pub subject: &'a str,
    /// The restore point that the user has named.
    pub id: Option<&'a str>,
    /// The series and the status of the backup that the restore uses. A bare machine has none.
    pub backup: Option<(&'a Series, &'a Status)>,
    /// The current time. The backup's own points with a later time were dated by a wrong clock, and do not count as the newest.
    pub now: Timestamp,
    /// The user's command without `--point`.
    pub command: &'a str,
}

impl Request<'_> {
    /// Returns the restore point to restore.
    pub fn choose(self) -> Result<Point> {
        let all = self.related_points();
        let (mut points, others): (Vec<_>, Vec<_>) = all.iter().cloned().partition(|point| point.series.subject == self.subject);
        if self.id.is_some() {
            return Point::choose(&points, self.id);
        }
        let has_several = !others.is_empty() || points.windows(2).any(|pair| pair[0].series.cluster != pair[1].series.cluster);
        if points.iter().any(|point| self.is_own(point)) {
            points.retain(|point| self.is_own(point));
            points.order_by_key(|point| point.time <= self.now);
        }
        let Some(newest) = points.last() else { return Point::choose(&[], None) };
        let is_settled = self.is_own(newest) && lineage::tags_of(newest, self.snapshots).contains(&lineage::settled_tag());
        let saved = self.backup.and_then(|(_, status)| status.saved);
        let missing = saved.filter(|time| *time > newest.time && points.iter().all(|point| point.time != *time));
        let doubt = match missing {
            _ if has_several && !is_settled => "the repository has restore points of several clusters".to_owned(),
            Some(time) => format!("the newest restore point, of {time}, is not in the repository that this server sees"),
            None if !newest.complete => "the newest restore point is incomplete".to_owned(),
            None => return Ok(newest.clone()),
        };
        Err(Error { details: self.candidates(&all), ..Error::usage(format!("{doubt}: choose one with --point")) })
    }

    /// Whether the repository has restore points of the subject from another cluster than the backup's.
    pub fn has_other_clusters(self) -> bool {
        self.related_points().iter().any(|point| self.is_foreign(point))
    }

    fn is_own(self, point: &Point) -> bool {
        self.backup.is_some_and(|(series, _)| point.series == *series)
    }

    fn is_foreign(self, point: &Point) -> bool {
        self.backup.is_some_and(|(series, _)| point.series.cluster != series.cluster)
    }

    /// Returns the restore points that the user may mean, oldest first. A project has another prefix in each cluster, so the
    /// subjects of other clusters are compared without it.
    fn related_points(self) -> Vec<Point> {
        let (mut all, wanted) = (Point::from_snapshots(self.snapshots), local_subject(self.subject));
        all.retain(|point| {
            point.series.subject == self.subject || self.is_foreign(point) && local_subject(&point.series.subject) == wanted
        });
        all
    }

    /// Describes the newest complete point of each backup, and any incomplete one that is its very newest.
    fn candidates(self, points: &[Point]) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let mut lines = Vec::new();
        for point in points.iter().rev() {
            if seen.contains(&(&point.series, true)) || !seen.insert((&point.series, point.complete)) {
                continue;
            }
            let whose = match self.backup {
                Some(_) if self.is_foreign(point) => " (another cluster)",
                Some(_) => " (this cluster)",
                None => "",
            };
            let action = if point.series.subject == self.subject {
                format!("{} --point {}", self.command, point.id)
            } else {
                "it was saved in another project, so only restic can restore its files".to_owned()
            };
            lines.push(format!("{}{whose}: {action}", point.summary()));
        }
        lines.truncate(CANDIDATES_MAX);
        lines
    }
}

/// Returns a subject such as `db/shop` without the prefix of its project.
pub(super) fn local_subject(subject: &str) -> String {
    subject.split_once('/').map_or_else(|| subject.to_owned(), |(kind, name)| format!("{kind}/{}", local_name(name)))
}
