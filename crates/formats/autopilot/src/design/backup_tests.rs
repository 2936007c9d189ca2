//! Tests of the backups of applications that come by git or the console, whose requests have no keys.

use super::{
    Design, design,
    tests::{exposing, facts_after, spec},
};
use crate::{BackupKeys, Facts};
use api::{
    resource::Kind,
    stack::{StackObject, generated::GENERATE},
};
use serde_json::{Value, json};

const SECRET: &str = "shop-backup-passphrase";

fn push(before: &[StackObject], flags: &str) -> Facts {
    Facts { keys: None, ..facts_after(before, exposing(&[]), flags) }
}

/// Returns the objects as an export has them, without passphrases.
fn exported(design: &Design) -> Vec<StackObject> {
    let mut all = design.objects.clone();
    all.iter_mut().filter_map(|object| object.spec.get_mut("passphrase")).for_each(|passphrase| *passphrase = json!({}));
    all
}

fn repository(design: &Design, name: &str) -> Value {
    spec(design, Kind::Backup, name)["to"].clone()
}

#[test]
fn a_push_adds_backups_whose_passphrase_the_cluster_keeps() {
    let first = design(&push(&[], "")).unwrap();
    assert_eq!(spec(&first, Kind::Backup, "shop")["passphrase"]["value"], "a2VwdA==");
    assert_eq!(spec(&first, Kind::Secret, SECRET)["value"], "a2VwdA==");
    let mut other = push(&[], "");
    "other".clone_into(&mut other.cluster.kept_passphrase);
    assert_ne!(repository(&design(&other).unwrap(), "shop"), repository(&first, "shop"));

    // The command line must not put a passphrase of its own into that repository.
    let second = design(&facts_after(&exported(&first), exposing(&[]), "--database mysql")).unwrap();
    assert_eq!(repository(&second, "shop-db"), repository(&first, "shop"));
    assert_eq!(spec(&second, Kind::Backup, "shop-db")["passphrase"]["value"], "a2VwdA==");
    assert!(second.objects.iter().all(|one| one.kind != Kind::Backup.into() || !one.annotations.contains_key(GENERATE)));
}

#[test]
fn a_deployer_keeps_the_backups_and_neither_adds_one_nor_sees_the_passphrase() {
    let first = design(&push(&[], "")).unwrap();
    let mut facts = push(&exported(&first), "--database mysql");
    facts.cluster.may_back_up = false;
    let second = design(&facts).unwrap();
    assert_eq!((repository(&second, "shop"), repository(&second, "shop-db")), (repository(&first, "shop"), Value::Null));
    assert_eq!(spec(&second, Kind::Secret, SECRET), json!({}));
    assert!(second.explanation.contains("an administrator adds it"), "{}", second.explanation);
}

#[test]
fn a_repository_elsewhere_never_gets_the_kept_passphrase() {
    let mut facts = facts_after(&exported(&design(&push(&[], "")).unwrap()), exposing(&[]), "--backup-to sftp:a@nas:/shop");
    assert!(design(&facts).err().unwrap().message.starts_with("only the cluster has the passphrase"));
    facts.keys = Some(BackupKeys { passphrase: Some("mine".to_owned()), ..BackupKeys::default() });
    let moved = design(&facts).unwrap();
    assert_eq!(spec(&moved, Kind::Backup, "shop")["passphrase"]["value"], "bWluZQ==");
    let pushed = design(&push(&exported(&moved), "--database mysql")).unwrap();
    assert_eq!(repository(&pushed, "shop"), "sftp:a@nas:/shop");
    assert!(repository(&pushed, "shop-db").as_str().unwrap().starts_with("/var/lib/roost-backup-shop."));
}

#[test]
fn a_new_database_backup_is_continuous_and_an_earlier_one_only_with_ha() {
    let is_continuous = |design: &Design, name: &str| spec(design, Kind::Backup, name)["continuous"] == true;
    let first = design(&push(&[], "--database mysql")).unwrap();
    assert!(is_continuous(&first, "shop-db") && !is_continuous(&first, "shop"));
    assert!(is_continuous(&design(&push(&exported(&first), "")).unwrap(), "shop-db"));
    let mut earlier = exported(&first);
    earlier.iter_mut().filter_map(|object| object.spec.get_mut("continuous")).for_each(|value| *value = json!(false));
    assert_eq!(["", "--ha"].map(|flags| is_continuous(&design(&push(&earlier, flags)).unwrap(), "shop-db")), [false, true]);
}
