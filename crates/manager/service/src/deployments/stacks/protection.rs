//! Keeps a change of a stack from reducing the protection of data: replicas, copies, backups and their destinations.
//!
//! Going back never reduces protection. Files reduce it only by changing a value, and not by leaving it out or by repeating a
//! value that a command has replaced since. To tell these apart, a stack stores what its files last declared.

use super::{
    Stacks,
    basis::Basis,
    change::{Change, Owner, Purpose},
    history::Content,
    item::{self, Item, ItemSpec},
    passwords, removal, site_protection,
};
use api::{
    ClusterState, Name, Result,
    backup::Subject,
    object::{ObjectKind, ObjectRef},
    resource::{Backup, Db, Kind, Secret, Spec, db::Failover},
    stack::StackObject,
    volume::{Volume, request::VolumeSettings},
};
use cluster::Transaction;

/// The annotation of the backups that Autopilot generates. It leaves one out only for `--backup-to none`.
const GENERATED_BACKUP: &str = "autopilot/backup";

/// Whether an object has values that protect data or a site.
fn is_protective(object: &StackObject) -> bool {
    match object.kind {
        ObjectKind::Volume => !object.spec["settings"]["copies"].is_null(),
        ObjectKind::Site | ObjectKind::Other(Kind::Webserver) => site_protection::has_options(&object.spec),
        kind => matches!(kind, ObjectKind::Other(Kind::Db | Kind::Backup)),
    }
}

/// Keeps a database's replica, and the primary that a promotion has chosen. Returns the warnings.
fn keep_replica(name: &Name, wanted: &mut Db, present: &Db, basis: &Basis<'_, Db>) -> Vec<String> {
    let mut warnings = Vec::new();
    if wanted.server != present.server {
        // `resource::keep_data_in_place` keeps both servers when a stack goes back.
        if basis.is_revision() || !basis.is_stale(|old| old.server == wanted.server) {
            return warnings;
        }
        warnings.push(format!("db {name} stays on {}, where it was promoted; write that into the files", present.server));
        wanted.server = present.server.clone();
        if wanted.replica.as_ref() == Some(&present.server) {
            wanted.replica.clone_from(&present.replica);
        }
    }
    if wanted.replica.is_none() && wanted.failover.is_automatic() {
        // The files leave the replica's server to the manager.
        wanted.replica.clone_from(&present.replica);
    }
    let is_unasked = wanted.replica.is_none() || basis.is_stale(|old| old.replica == wanted.replica);
    if let Some(replica) = present.replica.as_ref().filter(|_| is_unasked && wanted.replica != present.replica) {
        warnings.push(format!("db {name} keeps its replica on {replica}; to remove it: roost db replica {name} none"));
        wanted.replica = Some(replica.clone());
    }
    warnings
}

/// Keeps a database's automatic fail-over. Returns a warning if the spec asks for a weaker mode.
fn keep_failover(name: &Name, wanted: &mut Db, present: &Db, basis: &Basis<'_, Db>) -> Option<String> {
    let strength = |db: &Db| [db.failover.is_automatic(), db.failover == Failover::Strict];
    let is_reduced = strength(wanted) < strength(present);
    (is_reduced && basis.is_stale(|old| old.failover == wanted.failover)).then(|| {
        wanted.failover = present.failover;
        format!("db {name} keeps its fail-over mode {}", present.failover.as_str())
    })
}

/// Keeps the default allow list of a database with automatic fail-over. A new one would follow the servers that it has moved to.
fn keep_default_clients(wanted: &mut Db, present: &Db, basis: &Basis<'_, Db>) {
    let is_default = |db: &Db| db.allow.is_empty() && db.clients.is_empty();
    if present.failover.is_automatic() && is_default(wanted) && !basis.is_revision() && basis.is_stale(is_default) {
        wanted.allow.clone_from(&present.allow);
    }
}

/// Keeps a volume's copies, and on the way back also its snapshots. Returns a warning if the settings ask for fewer copies.
fn keep_copies(wanted: &mut VolumeSettings, present: &Volume, basis: &Basis<'_, VolumeSettings>) -> Option<String> {
    if let Some(schedule) = present.schedule.filter(|_| basis.is_revision()) {
        wanted.snapshot_expire = wanted.snapshot_expire.map(|expire| expire.max(schedule.expire));
    }
    let (name, copies) = (&present.name, present.replication?.copies);
    let fewer = wanted.copies.filter(|own| *own < copies && basis.is_stale(|old| old.copies == Some(*own)))?;
    (wanted.copies, wanted.rpo, wanted.lease) = (None, None, None);
    wanted.copy_on.clear();
    Some(format!("volume {name} keeps its {copies} copies; to reduce them: roost volume set {name} --copies {fewer}"))
}

/// Keeps a backup's destination, its restore points and its frequency. Returns a warning if the spec asks for less.
fn keep_backup(name: &Name, wanted: &mut Backup, present: &Backup, basis: &Basis<'_, Backup>) -> Option<String> {
    let mut kept = Vec::<&str>::new();
    let keeps_destination = wanted.to != present.to && basis.is_stale(|old| old.to == wanted.to);
    if keeps_destination || basis.is_revision() {
        // A secret without a value stands for the stored one.
        (wanted.passphrase, wanted.credentials) = (Secret::default(), present.credentials.as_ref().map(|_| Secret::default()));
        (wanted.to, wanted.known_hosts) = (present.to.clone(), present.known_hosts.clone());
        (wanted.s3_region, wanted.s3_lookup) = (present.s3_region.clone(), present.s3_lookup);
        kept.extend(keeps_destination.then_some("destination"));
    }
    let counts = |own: &Backup| [own.keep, own.keep_daily, own.keep_weekly, own.keep_monthly];
    let (asked, stored) = (counts(wanted), counts(present));
    let chosen = [0_usize, 1, 2, 3].map(|at| match basis.is_stale(|old| counts(old)[at] == asked[at]) {
        true => asked[at].max(stored[at]),
        false => asked[at],
    });
    [wanted.keep, wanted.keep_daily, wanted.keep_weekly, wanted.keep_monthly] = chosen;
    kept.extend((chosen != asked).then_some("retention"));
    if wanted.every > present.every && basis.is_stale(|old| old.every == wanted.every) {
        wanted.every = present.every;
        kept.push("interval");
    }
    if present.continuous && !wanted.continuous && basis.is_stale(|old| !old.continuous) {
        wanted.continuous = true;
        kept.push("continuous log");
    }
    (!kept.is_empty())
        .then(|| format!("backup {name} keeps its {}; to change that: roost backup set {name} --help", kept.join(" and ")))
}

/// Adapts one item to the protection that its object has now, and returns the warnings.
fn keep_protection(state: &ClusterState, item: &mut Item, declared: Option<&ItemSpec>, purpose: Purpose) -> Vec<String> {
    match &mut item.spec {
        ItemSpec::Volume(wanted) => {
            let declared = if let Some(ItemSpec::Volume(old)) = declared { Some(&old.settings) } else { None };
            let Some(present) = state.volumes.get(&wanted.name) else { return Vec::new() };
            Vec::from_iter(keep_copies(&mut wanted.settings, present, &Basis::new(purpose, declared)))
        }
        ItemSpec::Site(wanted) => {
            let declared = if let Some(ItemSpec::Site(old)) = declared { Some(&old.visitors) } else { None };
            let entries = state.site_entries(&item.object.name);
            let Some((_, present)) = entries.into_iter().find(|(_, site)| site.owner.is_some()) else { return Vec::new() };
            let (host, basis) = (api::project::local_name(&item.object.name), Basis::new(purpose, declared));
            site_protection::clear_stale(host, &mut wanted.visitors, &present.visitors, &basis)
        }
        ItemSpec::Resource(id, spec) => {
            let declared = declared.and_then(ItemSpec::resource);
            match (spec.as_mut(), state.records.get(id.kind, &id.name).map(|record| &record.spec)) {
                (Spec::Db(wanted), Some(Spec::Db(present))) => {
                    let basis = Basis::new(purpose, declared.and_then(super::resource::as_db));
                    let mut warnings = keep_replica(&id.name, wanted, present, &basis);
                    warnings.extend(keep_failover(&id.name, wanted, present, &basis));
                    keep_default_clients(wanted, present, &basis);
                    warnings
                }
                (Spec::Backup(wanted), Some(Spec::Backup(present))) => {
                    // Files that adopt a backup do not ask for the defaults of the values that they leave out.
                    let defaults = Backup::new(wanted.subject.clone(), String::new());
                    let declared = declared.and_then(as_backup).unwrap_or(&defaults);
                    Vec::from_iter(keep_backup(&id.name, wanted, present, &Basis::new(purpose, Some(declared))))
                }
                (Spec::Webserver(wanted), Some(Spec::Webserver(present))) => {
                    let declared = if let Some(Spec::Webserver(old)) = declared { Some(old) } else { None };
                    site_protection::keep_all(wanted, present, declared, purpose)
                }
                _ => Vec::new(),
            }
        }
        _ => Vec::new(),
    }
}

const fn as_backup(spec: &Spec) -> Option<&Backup> {
    if let Spec::Backup(backup) = spec { Some(backup) } else { None }
}

/// Returns the stack's backups that a change does not list, although their subjects stay and no listed backup takes their place.
fn needed_backups(state: &ClusterState, change: &Change<'_>, items: &[Item]) -> Vec<ObjectRef> {
    let request = change.request;
    // A change without objects takes the stack down.
    if change.purpose == Purpose::Apply && (request.remove_data || items.is_empty()) {
        return Vec::new();
    }
    let members = change.owner.members(state);
    let is_needed = |object: &ObjectRef| {
        let backup = as_backup(&state.records.get(Kind::Backup, &object.parsed_name()?)?.spec)?;
        let kind = match &backup.subject {
            Subject::Volume(_) => Some(ObjectKind::Volume),
            Subject::Container(_) => Some(ObjectKind::Container),
            Subject::Job(_) => Some(ObjectKind::Job),
            Subject::Db(_) => Some(ObjectKind::Other(Kind::Db)),
            Subject::Config(_) | Subject::Secret(_) | Subject::Cluster => None,
        };
        let subject = kind.map(|kind| ObjectRef::new(kind, backup.subject.name()));
        let goes = subject
            .is_some_and(|own| members.contains(&own) && !change.listed.contains(&own) && !removal::holds_data(state, &own));
        let mut listed = items.iter().filter_map(|item| as_backup(item.spec.resource()?));
        let is_renamed = listed.any(|other| other.subject == backup.subject && other.to == backup.to);
        let is_declined =
            request.origin.is_some() && state.metadata.get(&object.path())?.annotations.contains_key(GENERATED_BACKUP);
        Some(!goes && !is_renamed && !is_declined)
    };
    let departed =
        members.iter().filter(|object| object.kind == ObjectKind::Other(Kind::Backup) && !change.listed.contains(*object));
    departed.filter(|object| is_needed(object) == Some(true)).cloned().collect()
}

/// Deletes the declarations of a deleted stack, unless a database or a volume with copies is among the objects that stay. The same
/// files may adopt those again.
pub(super) fn stage_deletion(txn: &mut Transaction, stack: &Name, kept: &[ObjectRef]) -> Result<()> {
    let state = txn.state();
    let is_protected = |object: &ObjectRef| match object.kind {
        ObjectKind::Volume => state.volumes.get(&object.name).is_some_and(|volume| volume.replication.is_some()),
        kind => kind == ObjectKind::Other(Kind::Db),
    };
    if kept.iter().any(is_protected) { Ok(()) } else { txn.delete(Content::Declarations.key(stack)) }
}

impl Stacks {
    /// Adapts the items of a stack's change so that it reduces no protection, and brings back no password, unless it asks for that.
    pub(super) async fn protect(&self, change: &mut Change<'_>, items: &mut [Item]) -> Result<()> {
        let Owner::Stack(stack) = change.owner else { return Ok(()) };
        let earlier = self.exchange_declarations(stack, change).await?;
        let (state, declared) = (self.cluster.state(), item::parse_all(&earlier).unwrap_or_default());
        for item in items.iter_mut() {
            let old = declared.iter().find(|old| old.object == item.object).map(|old| &old.spec);
            change.warnings.extend(keep_protection(&state, item, old, change.purpose));
        }
        let context =
            passwords::Context { state: &state, keys: self.cluster.keys(), purpose: change.purpose, declared: &declared };
        change.warnings.extend(context.keep_passwords(stack, items));
        // A backup first runs after its change has succeeded, so the rollback of a first revision removes one that is unused.
        let removes_all = change.listed.is_empty();
        for backup in needed_backups(&state, change, items) {
            if removes_all {
                change.warnings.push(format!("{backup} is removed with the stack's first revision, but its subject stays"));
                continue;
            }
            change.warnings.push(format!("{backup} stays with its data; to remove it: roost backup delete {}", backup.name));
            change.listed.insert(backup);
        }
        Ok(())
    }

    /// Returns what the files last declared, and gives the change the declarations to store if they differ.
    async fn exchange_declarations(&self, stack: &Name, change: &mut Change<'_>) -> Result<Vec<StackObject>> {
        let request = change.request;
        if change.purpose != Purpose::Apply || !request.objects.iter().any(is_protective) {
            return Ok(Vec::new());
        }
        // An earlier release has stored no declarations, and their key may be lost. The revision is the closest thing to them.
        let is_stored = matches!(self.decrypt(stack, Content::Declarations).await, Ok(Some(_)));
        let revision = self.cluster.cached().stacks.get(stack).map_or(0, |own| own.revision);
        let content = if is_stored { Content::Declarations } else { Content::Revision(revision) };
        let mut earlier = self.read_content(stack, content).await.unwrap_or_default();
        earlier.retain(is_protective);
        let state = self.cluster.state();
        let is_listed = |old: &StackObject| request.objects.iter().any(|one| one.reference() == old.reference());
        let others = earlier.iter().filter(|old| !is_listed(old) && state.metadata.contains_key(&old.reference().path()));
        let all = request.objects.iter().filter(|one| is_protective(one)).chain(others);
        let next: Vec<StackObject> = all.map(|one| StackObject::new(one.kind, one.name.as_str(), one.spec.clone())).collect();
        change.declarations = (!is_stored || next != earlier).then_some(next);
        Ok(earlier)
    }

    /// Stages what the files of a change declare, unless that is stored already.
    pub(super) fn stage_declarations(&self, txn: &mut Transaction, change: &Change<'_>) -> Result<()> {
        match (change.owner, &change.declarations) {
            (Owner::Stack(stack), Some(objects)) => self.stage_content(txn, stack, Content::Declarations, objects),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{Span, volume::Replication};
    use serde_json::json;

    type Servers = (&'static str, Option<&'static str>);

    fn name() -> Name {
        Name::parse("test", "shop").unwrap()
    }

    fn db((server, replica): Servers) -> Db {
        api::json::from_value(json!({"engine": "mysql", "server": server, "replica": replica})).unwrap()
    }

    #[test]
    fn a_replica_and_a_promotion_outlast_what_does_not_ask_for_a_change() {
        // Each row has the wanted servers, the last declaration (none for a revision), the present servers and the result.
        let rows: [(Servers, Option<Servers>, Servers, Servers); 8] = [
            (("s1", None), None, ("s1", Some("s2")), ("s1", Some("s2"))),
            (("s1", Some("s3")), None, ("s1", Some("s2")), ("s1", Some("s2"))),
            (("s1", None), Some(("s1", Some("s2"))), ("s1", Some("s2")), ("s1", Some("s2"))),
            (("s1", Some("s3")), Some(("s1", Some("s3"))), ("s1", Some("s2")), ("s1", Some("s2"))),
            (("s1", Some("s3")), Some(("s1", Some("s2"))), ("s1", Some("s2")), ("s1", Some("s3"))),
            (("s1", Some("s2")), Some(("s1", Some("s2"))), ("s2", Some("s1")), ("s2", Some("s1"))),
            (("s1", Some("s2")), Some(("s1", Some("s2"))), ("s2", None), ("s2", None)),
            (("s2", None), Some(("s1", Some("s2"))), ("s1", Some("s2")), ("s2", None)),
        ];
        for (asked, declared, present, expected) in rows {
            let (mut wanted, declared) = (db(asked), declared.map(db));
            let basis = if declared.is_some() { Basis::Files(declared.as_ref()) } else { Basis::Revision };
            let warnings = keep_replica(&name(), &mut wanted, &db(present), &basis);
            assert_eq!((wanted, warnings.is_empty()), (db(expected), asked == expected), "{asked:?} with {present:?}");
        }
    }

    #[test]
    fn only_a_changed_value_ends_automatic_fail_over() {
        let manual = db(("s1", Some("s2")));
        let auto = Db { failover: Failover::Auto, ..manual.clone() };
        for (basis, expected) in
            [(Basis::Revision, &auto), (Basis::Files(Some(&manual)), &auto), (Basis::Files(Some(&auto)), &manual)]
        {
            let mut wanted = manual.clone();
            let warning = keep_failover(&name(), &mut wanted, &auto, &basis);
            assert_eq!((&wanted, warning.is_some()), (expected, *expected == auto));
        }
        let (mut wanted, strict) = (auto.clone(), Db { failover: Failover::Strict, ..auto.clone() });
        assert!(keep_failover(&name(), &mut wanted, &strict, &Basis::Files(Some(&auto))).is_some() && wanted == strict);
    }

    #[test]
    fn the_default_allow_list_outlasts_a_fail_over_but_a_declared_one_can_be_removed() {
        let default = Db { failover: Failover::Auto, ..db(("s1", None)) };
        let present = Db { allow: vec!["10.0.1.0/24".parse().unwrap()], ..default.clone() };
        for (declared, expected) in [(&default, &present), (&present, &default)] {
            let mut wanted = default.clone();
            keep_default_clients(&mut wanted, &present, &Basis::Files(Some(declared)));
            assert_eq!(&wanted, expected);
        }
    }

    #[test]
    fn only_a_changed_number_reduces_copies() {
        let replication = Some(Replication { copies: 3, rpo: Span::seconds(60), lease: Span::seconds(15) });
        let present = Volume { replication, ..Volume::default() };
        let settings = |copies| VolumeSettings { copies: Some(copies), ..VolumeSettings::default() };
        let (two, three) = (settings(2), settings(3));
        for (basis, expected) in
            [(Basis::Revision, None), (Basis::Files(Some(&two)), None), (Basis::Files(Some(&three)), Some(2))]
        {
            let mut wanted = settings(2);
            let warning = keep_copies(&mut wanted, &present, &basis);
            assert_eq!((wanted.copies, warning.is_some()), (expected, expected.is_none()));
        }
    }

    #[test]
    fn only_changed_values_move_or_shorten_a_backup() {
        let old = Backup::new(Subject::Cluster, "/old".to_owned());
        let present = Backup { to: "/new".to_owned(), keep: 30, every: Span::seconds(60), ..old.clone() };
        for (basis, expected) in
            [(Basis::Revision, &present), (Basis::Files(Some(&old)), &present), (Basis::Files(Some(&present)), &old)]
        {
            let mut wanted = old.clone();
            let warning = keep_backup(&name(), &mut wanted, &present, &basis);
            assert_eq!((&wanted, warning.is_some()), (expected, *expected == present));
        }
    }
}
