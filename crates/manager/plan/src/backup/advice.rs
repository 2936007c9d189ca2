//! Tells the user of a restore about data that the chosen restore point lacks and another one has.
//!
//! A newer point comes with the command that restores it. An older one comes with what it lacks, because restoring it discards
//! later writes.

use super::{
    choice::local_subject,
    consolidate::ServerContents,
    hold::{self, Inventory},
    job, lineage,
};
use api::{
    ClusterState, Name, Timestamp,
    backup::{BackupRestore, Hold, Loss, Point, ResticSnapshot, Series, Subject},
    error::sanitise_message,
    project::{ProjectId, local_name},
    resource::{Backup, Kind, Spec},
};
use std::collections::{BTreeMap, BTreeSet};

/// A chosen restore point and its surroundings.
#[derive(Clone, Copy)]
pub struct Advice<'a> {
    /// The cluster as it is after the restore.
    pub state: &'a ClusterState,
    /// The location of the repository.
    pub repository: &'a str,
    /// All snapshots of the repository.
    pub snapshots: &'a [ResticSnapshot],
    /// The restore point that is restored.
    pub point: &'a Point,
}

impl<'a> Advice<'a> {
    /// Names the newer backups of what a cluster's restore brings back. `servers` has the contents of the restored servers if
    /// others may have survived, whose data is newer than any backup.
    pub fn for_cluster(self, servers: Option<&ServerContents>) -> Vec<String> {
        let mut notes = Vec::new();
        for newer in self.newer_points() {
            let is_restored = servers.is_none_or(|servers| newer.parts.keys().any(|server| servers.contains_key(server)));
            if is_restored && newer.series.subject != self.point.series.subject {
                notes.push(self.newer_note(&newer, &newer.series.subject));
            }
        }
        for (name, backup) in self.backups().filter(|(_, backup)| backup.subject != Subject::Cluster && !self.is_here(backup)) {
            if servers.is_none_or(|servers| has_subject(servers, &backup.subject)) {
                let (roost, name, subject) = (self.program(name.as_str()), name.local(), backup.subject.to_string());
                notes.push(format!(
                    "{} may have a newer backup in {}; to see: {roost} backup points {name}; \
                     to restore it, stop what uses it and run: {roost} backup restore {name} --replace",
                    local_subject(&subject),
                    backup.to
                ));
            }
        }
        notes
    }

    /// Names the other backups that have a newer copy of `subject`, or of one of the `volumes` that are restored with it. `saved`
    /// returns when a backup of this cluster last saved a complete restore point.
    pub fn for_object(self, subject: &Subject, volumes: &[&str], saved: &dyn Fn(&Name) -> Option<Timestamp>) -> Vec<String> {
        let (wanted, project, mut notes) = (subject.to_string(), ProjectId::of(subject.name()), Vec::new());
        for newer in self.newer_points().iter().filter(|newer| project.owns(&newer.series.backup)) {
            let stats = lineage::volumes_of(newer, self.snapshots);
            let common: BTreeSet<_> =
                stats.iter().map(|(_, one)| one.name.as_str()).filter(|one| volumes.contains(one)).collect();
            let has_whole = subject.volume().is_some() || newer.series.subject == Subject::Cluster.to_string();
            if newer.series.subject == wanted || has_whole && !common.is_empty() {
                notes.push(self.newer_note(newer, &wanted));
            } else {
                notes.extend(common.iter().map(|volume| self.newer_note(newer, &self.subject_of(volume))));
            }
        }
        for (name, backup) in self.backups().filter(|(name, backup)| project.owns(name.as_str()) && !self.is_here(backup)) {
            let Some(time) = saved(name).filter(|time| *time > self.point.time) else { continue };
            let parts = match &backup.subject {
                own if own == subject || *own == Subject::Cluster => vec![wanted.clone()],
                own => volumes.iter().filter(|volume| self.saves(own, volume)).map(|volume| self.subject_of(volume)).collect(),
            };
            for part in parts {
                let command = self.replace_command(name.as_str(), &backup.subject.to_string(), &part);
                notes.push(format!(
                    "backup {} saved {} later, at {time}; to restore that instead: {command}",
                    name.local(),
                    local_subject(&part)
                ));
            }
        }
        notes
    }

    /// Describes the earlier restore points that have data which one of `volumes` had lost by the time of the chosen point.
    /// `held` has the holds of the point's backup, unless that belongs to another cluster or no longer exists.
    pub fn earlier_data(self, volumes: &[&str], held: Option<Vec<Hold>>) -> Vec<String> {
        let held = held.unwrap_or_else(|| {
            let points: Vec<_> = Point::from_snapshots(self.snapshots);
            let own = points.iter().filter(|point| point.series == self.point.series);
            let inventories: Vec<_> = own.map(|point| Inventory::new(point, self.snapshots)).collect();
            hold::find_losses(&inventories.iter().collect::<Vec<_>>()).into_iter().map(|finding| finding.hold).collect()
        });
        held.iter().filter(|hold| hold.time < self.point.time && volumes.contains(&hold.volume.as_str())).map(hold_note).collect()
    }

    /// Returns the newest complete point of each other backup of the same cluster, if it is newer than the chosen one.
    fn newer_points(self) -> Vec<Point> {
        let mut newest: BTreeMap<Series, Point> = BTreeMap::new();
        for point in Point::from_snapshots(self.snapshots) {
            let is_other = point.series.cluster == self.point.series.cluster && point.series != self.point.series;
            if is_other && point.complete && point.time > self.point.time {
                newest.insert(point.series.clone(), point);
            }
        }
        newest.into_values().collect()
    }

    fn backups(self) -> impl Iterator<Item = (&'a Name, &'a Backup)> {
        self.state.records.of_kind(Kind::Backup).filter_map(|record| match &record.spec {
            Spec::Backup(backup) => Some((&record.name, backup)),
            _ => None,
        })
    }

    fn is_here(self, backup: &Backup) -> bool {
        backup.to.trim_end_matches('/') == self.repository.trim_end_matches('/')
    }

    /// Whether a backup of `subject` saves this volume.
    fn saves(self, subject: &Subject, volume: &str) -> bool {
        match subject {
            Subject::Container(name) => {
                self.state.containers.get(name).is_some_and(|spec| spec.template.volumes().any(|own| own == volume))
            }
            Subject::Job(name) => job::named_volumes(self.state, name).any(|own| own == volume),
            other => other.volume().is_some_and(|own| own == volume),
        }
    }

    /// Returns the subject as which a volume is restored, so that a database is not restored beneath its replica.
    fn subject_of(self, volume: &str) -> String {
        let mut databases = self.state.records.of_kind(Kind::Db).map(|record| Subject::Db(record.name.clone()));
        databases.find(|db| self.saves(db, volume)).unwrap_or_else(|| Subject::Volume(volume.to_owned())).to_string()
    }

    /// Describes a newer restore point, with the commands that restore `part` from it. If the cluster has no backup that can read
    /// the point, the first command adds one.
    fn newer_note(self, newer: &Point, part: &str) -> String {
        let (Point { id, time, size, series, .. }, subject) = (newer, &newer.series.subject);
        let known = self.backups().find(|(_, backup)| self.is_here(backup) && backup.subject.to_string() == *subject);
        let (name, first) = match known {
            Some((name, _)) => (name.to_string(), String::new()),
            None => {
                let name = format!("{}point-{id}", ProjectId::of(&series.backup).prefix());
                let (roost, to) = (self.program(&name), quoted(self.repository));
                let add = format!("{roost} backup add {} --name point-{id} --paused --to {to} && ", local_subject(subject));
                (name, add)
            }
        };
        format!(
            "{} has a newer restore point, {id} of {time} ({size}); to restore it, stop what uses it and run: {first}{} --point {id}",
            local_subject(part),
            self.replace_command(&name, subject, part)
        )
    }

    fn replace_command(self, backup: &str, subject: &str, part: &str) -> String {
        let only = if part == subject { String::new() } else { format!(" --only {}", local_subject(part)) };
        format!("{} backup restore {}{only} --replace", self.program(backup), local_name(backup))
    }

    fn program(self, stored_name: &str) -> String {
        program(self.state, stored_name)
    }
}

/// Returns the start of a command that runs in the project of an object.
fn program(state: &ClusterState, stored_name: &str) -> String {
    let project = ProjectId::of(stored_name);
    let name = state.projects.name_of(project).filter(|_| !project.is_default());
    name.map_or_else(|| "roost".to_owned(), |name| ["roost", "--project", name].join(" "))
}

/// Returns the command line of a restore, without its `--point`.
pub fn command(state: &ClusterState, backup: &Name, asked: &BackupRestore) -> String {
    let values = [
        ("only", asked.only.as_ref().map(|only| local_subject(&only.to_string()))),
        ("from", asked.from.as_ref().map(Name::to_string)),
        ("as", asked.name.as_ref().map(|name| name.local().to_owned())),
        ("server", asked.server.as_ref().map(Name::to_string)),
        ("path", asked.path.clone()),
        ("to", asked.to.clone()),
    ];
    let mut words = vec![format!("{} backup restore {}", program(state, backup.as_str()), backup.local())];
    words.extend(values.into_iter().filter_map(|(flag, value)| Some(format!("--{flag} {}", quoted(&value?)))));
    words.extend(asked.keep_volumes.then(|| "--keep-volumes".to_owned()));
    words.extend(asked.replace.then(|| "--replace".to_owned()));
    words.join(" ")
}

/// Returns text as one printable word of a shell command.
pub fn quoted(text: &str) -> String {
    let is_plain = !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-:@".contains(c));
    sanitise_message(if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', "'\\''")) })
}

fn has_subject(servers: &ServerContents, subject: &Subject) -> bool {
    servers.values().any(|contents| match subject.volume() {
        Some(volume) => contents.volumes.contains(&volume),
        None => contents.workloads.iter().any(|workload| workload.name.split('/').next() == Some(subject.name())),
    })
}

/// Describes a held restore point. A volume also counts as replaced when its data was carried over, so that case claims no loss.
fn hold_note(Hold { point, time, volume, server, size, loss, .. }: &Hold) -> String {
    match loss {
        Loss::Emptied | Loss::Gone => format!(
            "volume {volume} lost data after {time}; the restore point of that time has it ({size}), \
             but nothing that was written later: to get that back, use --point {point}"
        ),
        Loss::Replaced => format!(
            "volume {volume} on {server} was replaced after {time}, as by a restore, a move or a promotion; the restore point of \
             that time lacks everything that was written later: only if older data is missing, use --point {point} with --as"
        ),
    }
}
