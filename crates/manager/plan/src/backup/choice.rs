//! Chooses the restore point of a restore, for an object and for a whole cluster alike.
//!
//! Without an id, a restore takes the newest point only if there is no doubt about which data the user means. Otherwise it is
//! refused, and the error has the command for each candidate.

use super::lineage;
use api::{
    Error, Result, Span, Timestamp,
    backup::{Loss, Point, ResticSnapshot, Series, Status},
    collections::Order as _,
    project::local_name,
};
use std::collections::BTreeSet;

/// The maximum number of candidates that a refusal lists. The newest are listed.
const CANDIDATES_MAX: usize = 20;
/// How long after a backup was added its subject may still be an empty successor of one that was saved earlier. Afterwards its own
/// data is meant, so that scripts are not refused for ever.
const NEW_BACKUP_AGE: Span = Span::seconds(30 * 86_400);

/// The backup through which a running cluster reads a repository.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    pub series: &'a Series,
    pub status: &'a Status,
    /// When the backup was added. Earlier points of its series are from a deleted backup of the same name.
    pub created: Timestamp,
}

/// The inputs of the choice.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// All snapshots of the repository.
    pub snapshots: &'a [ResticSnapshot],
    /// The subject of the wanted backup, as in [`Series::subject`].
    pub subject: &'a str,
    /// The restore point that the user has named.
    pub id: Option<&'a str>,
    /// The backup that the restore uses. A bare machine has none.
    pub backup: Option<Reader<'a>>,
    /// The current time. The backup's own points with a later time were dated by a wrong clock, and do not count as the newest.
    pub now: Timestamp,
    /// The user's command without `--point`.
    pub command: &'a str,
}

impl Request<'_> {
    /// Returns the restore point to restore.
    pub fn choose(self) -> Result<Point> {
        let all = self.related_points();
        let mut points: Vec<_> = all.iter().filter(|point| point.series.subject == self.subject).cloned().collect();
        if self.id.is_none() && points.iter().any(|point| self.is_own(point)) {
            points.retain(|point| self.is_own(point));
            points.order_by_key(|point| point.time <= self.now);
        }
        let newest = points.last().ok_or_else(|| Error::not_found("the repository has no matching restore point"))?;
        if let Some(id) = self.id {
            return Point::find(&points, id);
        }
        let is_new = self.backup.is_some_and(|backup| self.now < backup.created.after(NEW_BACKUP_AGE));
        let may_be_empty = is_new && self.is_unsettled(newest);
        let has_several = points.iter().any(|point| point.series.cluster != newest.series.cluster)
            || may_be_empty && all.iter().any(|point| self.is_foreign(point));
        let last_of_deleted = all.iter().rfind(|point| self.is_of_deleted_backup(point));
        let saved = self.backup.and_then(|backup| backup.status.saved);
        let missing = saved.filter(|time| *time > newest.time && points.iter().all(|point| point.time != *time));
        let doubt = match missing {
            _ if has_several => "the repository has restore points of several clusters".to_owned(),
            _ if may_be_empty && last_of_deleted.is_some_and(|point| self.is_held(point)) => {
                "this backup was deleted and added again, and its earlier restore points have other data".to_owned()
            }
            Some(time) => format!("the newest restore point, of {time}, is not in the repository that this server sees"),
            None if newest.damaged => "the newest restore point is damaged".to_owned(),
            None if !newest.complete => "the newest restore point is incomplete".to_owned(),
            None => return Ok(newest.clone()),
        };
        Err(Error { details: self.candidates(&all), ..Error::usage(format!("{doubt}: choose one with --point")) })
    }

    /// Returns a warning if the backup's own point was `chosen` by default, and the user has never chosen between it and the data
    /// of another cluster.
    pub fn warning(self, chosen: &Point) -> Option<String> {
        if self.id.is_some() || !self.is_unsettled(chosen) {
            return None;
        }
        let is_other = |point: &Point| point.complete && point.series.subject == self.subject && self.is_foreign(point);
        let Point { id, time, size, .. } = self.related_points().into_iter().rfind(is_other)?;
        Some(format!(
            "another cluster saved {} too, at {time} ({size}); that restore point lacks everything that was written in this \
             cluster: only if you want the other cluster's data, use --point {id}",
            local_subject(self.subject)
        ))
    }

    fn is_own(self, point: &Point) -> bool {
        self.backup.is_some_and(|backup| point.series == *backup.series)
    }

    fn is_foreign(self, point: &Point) -> bool {
        self.backup.is_some_and(|backup| point.series.cluster != backup.series.cluster)
    }

    fn is_of_deleted_backup(self, point: &Point) -> bool {
        self.is_own(point) && self.backup.is_some_and(|backup| point.time < backup.created)
    }

    /// Whether a volume of this point has since been emptied or replaced, and the user has not released the point.
    fn is_held(self, point: &Point) -> bool {
        self.backup.is_some_and(|backup| backup.status.held.iter().any(|hold| hold.point == point.id && hold.loss != Loss::Gone))
    }

    /// Whether this is the backup's own point, from before any restore in place.
    fn is_unsettled(self, point: &Point) -> bool {
        let tags = lineage::tags_of(point, self.snapshots);
        self.is_own(point) && self.backup.is_some_and(|backup| !tags.contains(&lineage::settled_tag(backup.created)))
    }

    /// Returns the restore points that the user may mean, oldest first. A project has another prefix in each cluster, so the
    /// subjects of other clusters are compared without it.
    fn related_points(self) -> Vec<Point> {
        let (mut all, wanted) = (Point::from_snapshots(self.snapshots), local_subject(self.subject));
        all.retain(|point| {
            point.series.subject == self.subject || self.is_foreign(point) && local_subject(&point.series.subject) == wanted
        });
        if let Some(damage) = self.backup.and_then(|backup| backup.status.damage.as_ref()) {
            all.iter_mut().for_each(|point| point.damaged = damage.affects_point(point));
        }
        all
    }

    /// Describes the newest intact point of each backup, any other one that is its very newest, and the held points of a
    /// deleted backup of the same name.
    fn candidates(self, points: &[Point]) -> Vec<String> {
        let mut seen: BTreeSet<(&Series, bool)> = BTreeSet::new();
        let mut lines = Vec::new();
        for point in points.iter().rev() {
            let is_former = self.is_of_deleted_backup(point) && self.is_held(point);
            let is_newest = !seen.contains(&(&point.series, true)) && seen.insert((&point.series, point.is_intact()));
            if !is_former && !is_newest {
                continue;
            }
            let whose = match self.backup {
                Some(_) if is_former => " (before the backup was added again)",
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
