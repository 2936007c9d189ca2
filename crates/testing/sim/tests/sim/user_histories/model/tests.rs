//! Tests that the model notices each broken rule, with worlds that no product has made.

use super::{Change, Model, Rule};
use crate::user_histories::{
    step::{Intent, Outcome},
    world::{Marks, Mount, Place, TrashEntry, World},
};
use std::time::Duration;

fn place(server: &str) -> Place {
    Place { server: server.to_owned(), directory: "data".to_owned(), path: server.into() }
}

/// Returns a world without a workload, in which `s1` has the volume `data` with the mark 0 if `has_data` is set.
/// Otherwise that volume is in the trash.
fn idle(has_data: bool) -> World {
    let [kind, name, server] = ["volume", "data", "s1"].map(str::to_owned);
    let entry = TrashEntry { kind, name, server, marks: Marks::from([0]), lasting: Marks::from([0]), ..TrashEntry::default() };
    let trash = Vec::from_iter((!has_data).then_some(entry));
    World {
        disks: Vec::from_iter(has_data.then(|| (place("s1"), Marks::from([0])))),
        trash,
        is_at_rest: true,
        ..World::default()
    }
}

/// Returns a world in which a container runs with the volume `data` of a server.
fn running(reader: &str, server: &str) -> World {
    let (mut world, marks) = (idle(true), Marks::from_iter((server == "s1").then_some(0)));
    let (reader, data) = (reader.to_owned(), "volume/data".to_owned());
    world.listed.instances.insert(reader.clone());
    world.processes.insert((server.to_owned(), 1), reader.clone());
    world.mounts.push(Mount { reader, data, place: place(server), is_running: true, may_start_empty: false, marks });
    world
}

/// Returns a model in which the container `app` has written the mark 0 on `s1`.
fn model() -> Model {
    let mut model = Model::default();
    let mark = model.new_mark(Duration::ZERO);
    model.wrote(&running("app", "s1").mounts[0], mark);
    model
}

fn done<'a>(intents: &'a [Intent], before: &'a World, after: &'a World) -> Change<'a> {
    Change { intents, outcome: Outcome::Done, has_lost_manager: false, plan: None, before, after }
}

fn broken(model: &mut Model, change: &Change) -> Vec<Rule> {
    model.check(change).violations.iter().map(|violation| violation.rule).collect()
}

#[test]
fn only_a_new_reader_may_start_empty() {
    let before = running("app", "s1");
    for (reader, server, is_allowed, is_broken) in
        [("app", "s1", false, false), ("app", "s2", true, true), ("new", "s2", false, true), ("new", "s2", true, false)]
    {
        let mut after = running(reader, server);
        after.mounts[0].may_start_empty = is_allowed;
        let expected = Vec::from_iter(is_broken.then_some(Rule::ReadsWhatItWrote));
        assert_eq!(broken(&mut model(), &done(&[], &before, &after)), expected, "{reader} on {server}");
    }
}

#[test]
fn a_prune_covers_only_what_nothing_needs() {
    let (prune, mut before, after) = ([Intent::PrunesVolumes { named: true }], idle(true), idle(false));
    let verdict = model().check(&done(&prune, &before, &after));
    assert!(verdict.violations.is_empty());
    assert_eq!(verdict.removed[0].marks, Marks::from([0]));
    assert_eq!(broken(&mut model(), &done(&[Intent::PrunesVolumes { named: false }], &before, &after)), [Rule::RemovalIsCovered]);
    before.listed.needed.push(("volume/data".to_owned(), "job web".to_owned()));
    assert_eq!(broken(&mut model(), &done(&prune, &before, &after)), [Rule::RemovalIsCovered]);
}

#[test]
fn a_refused_command_may_only_leave_everything_as_it_was() {
    let (deletes, before) = ([Intent::DeletesVolume("data".to_owned())], running("app", "s1"));
    let refused = |after: &World| broken(&mut model(), &Change { outcome: Outcome::Refused, ..done(&deletes, &before, after) });
    assert_eq!(refused(&before), []);
    assert_eq!(refused(&idle(true)), [Rule::RefusalChangesNothing]);
    assert_eq!(refused(&idle(false)), [Rule::RefusalChangesNothing; 2]);
}

#[test]
fn a_claim_does_not_cover_a_volume_that_was_there_before_it() {
    let (deletes, mut claimed) = ([Intent::DeletesClaim("data".to_owned())], idle(true));
    claimed.listed.claims.insert("data".to_owned(), ("pv/new".to_owned(), false));
    claimed.listed.persistent_volumes.insert("data".to_owned(), "pv/new".to_owned());
    assert_eq!(broken(&mut model(), &done(&deletes, &claimed, &idle(false))), []);
    let mut earlier = model();
    assert_eq!(broken(&mut earlier, &done(&[], &idle(true), &claimed)), []);
    assert_eq!(broken(&mut earlier, &done(&deletes, &claimed, &idle(false))), [Rule::RemovalIsCovered]);
}

#[test]
fn a_dry_run_must_name_the_whole_name() {
    let (deletes, before, after) = ([Intent::DeletesVolume("data".to_owned())], idle(true), idle(false));
    let with_plan = |plan| broken(&mut model(), &Change { plan: Some(plan), ..done(&deletes, &before, &after) });
    assert_eq!(with_plan("delete volume data\n"), []);
    assert_eq!(with_plan("delete volume shop_data\n"), [Rule::DryRunNamesRemovals]);
}

#[test]
fn files_remove_only_the_protection_that_they_have_declared() {
    let deploys =
        |protection: &[String]| [Intent::Deploys { owner: "shop".to_owned(), data: Vec::new(), protection: protection.to_vec() }];
    let (replica, mut plain) = ("replica/main".to_owned(), World::default());
    plain.listed.databases.insert("main".to_owned(), "s1".to_owned());
    let mut protected = plain.clone();
    protected.listed.protection.insert(replica.clone(), String::new());
    let (declares, by_hand, rollback) =
        (deploys(std::slice::from_ref(&replica)), [Intent::Protects(replica)], [Intent::RollsBack("shop".to_owned())]);
    for (first, second, is_broken) in
        [(&declares, &deploys(&[]), false), (&by_hand, &deploys(&[]), true), (&declares, &rollback, true)]
    {
        let mut model = Model::default();
        assert_eq!(broken(&mut model, &done(first, &plain, &protected)), []);
        assert_eq!(
            broken(&mut model, &done(second, &protected, &plain)),
            Vec::from_iter(is_broken.then_some(Rule::ProtectionStays))
        );
    }
}

/// Returns a world that has the volume nowhere.
fn empty() -> World {
    World { is_at_rest: true, ..World::default() }
}

#[test]
fn deleted_data_enters_the_trash_unless_it_bypasses_it() {
    let deletes = |also: Option<Intent>, after: World| {
        let intents = Vec::from_iter(also.into_iter().chain([Intent::DeletesVolume("data".to_owned())]));
        broken(&mut model(), &done(&intents, &idle(true), &after))
    };
    assert_eq!(deletes(None, empty()), [Rule::TrashRestores]);
    assert_eq!(deletes(Some(Intent::SetsTrash { enabled: false }), empty()), []);
    assert_eq!(deletes(Some(Intent::BypassesTrash), empty()), []);
    assert_eq!(deletes(Some(Intent::BypassesTrash), idle(false)), [Rule::TrashRestores]);
}

#[test]
fn an_entry_stays_until_a_command_deletes_it() {
    let vanishes =
        |key: &str| broken(&mut Model::default(), &done(&[Intent::DeletesEntry(key.to_owned())], &idle(false), &empty()));
    assert_eq!(vanishes("volume/data"), []);
    assert_eq!(vanishes("volume/logs"), [Rule::TrashRestores]);
}

#[test]
fn a_restore_brings_back_data_that_workloads_must_find() {
    let (mut model, live, trashed) = (model(), idle(true), idle(false));
    let [in_place, renamed] =
        [None, Some("saved".to_owned())].map(|volume| [Intent::RestoresEntry { entry: "volume/data".to_owned(), volume }]);
    let refused = |intents| Change { outcome: Outcome::Refused, ..done(intents, &trashed, &trashed) };
    assert_eq!(broken(&mut model, &done(&[Intent::DeletesVolume("data".to_owned())], &live, &trashed)), []);
    assert_eq!(broken(&mut model, &refused(&in_place)), []);
    assert_eq!(broken(&mut model, &refused(&renamed)), [Rule::TrashRestores]);
    assert_eq!(broken(&mut model, &done(&in_place, &trashed, &trashed)), [Rule::TrashRestores]);
    assert_eq!(broken(&mut model, &done(&in_place, &trashed, &live)), []);
    assert_eq!(broken(&mut model, &done(&[], &live, &running("new", "s2"))), [Rule::ReadsWhatItWrote]);
}

#[test]
fn a_backup_may_go_with_its_subject_although_an_object_of_another_kind_has_that_name() {
    let mut after = World::default();
    after.listed.jobs.push("shop".to_owned());
    for (subject, is_broken) in [("job/shop", true), ("db/shop", false), ("container/shop", false)] {
        let mut before = after.clone();
        before.listed.backups.insert("shop".to_owned(), subject.to_owned());
        before.listed.protection.insert("backup/shop".to_owned(), "/backups".to_owned());
        let expected = Vec::from_iter(is_broken.then_some(Rule::ProtectionStays));
        assert_eq!(broken(&mut Model::default(), &done(&[], &before, &after)), expected, "{subject}");
    }
}
