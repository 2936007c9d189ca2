//! Tests that the released ledger formats in `compat/` can still be read.

use super::{Ledger, stamps::Stamps};
use serde_json::Value;
use std::{fs, path::Path, process::Command};

fn unpack_ledger(fixture: &str) -> tempfile::TempDir {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../../compat/{fixture}.tar.zst"));
    let folder = tempfile::tempdir().unwrap();
    let members = ["state/agent/ledger"];
    assert!(Command::new("tar").arg("-xf").arg(archive).args(members).current_dir(&folder).status().unwrap().success());
    folder
}

#[test]
fn the_ledger_of_format_1_is_read_whole() {
    let folder = unpack_ledger("format-1");
    let ledger = Ledger::open(folder.path().join("state/agent/ledger")).unwrap();
    assert!(ledger.assignment().unwrap().is_some());
    assert_eq!(Ledger::open(&ledger.directory).unwrap().assignment().unwrap(), ledger.assignment().unwrap());
    let marker: Value = serde_json::from_slice(&fs::read(ledger.directory.join("assignment.json")).unwrap()).unwrap();
    assert_eq!(marker["version"], 2, "an agent of version 1 must refuse the migrated ledger");
    assert_pod_records_are_read_whole(&ledger);
}

#[test]
fn the_ledger_of_release_0_2_0_is_read_whole() {
    let folder = unpack_ledger("release-0.2.0");
    let ledger = Ledger::open(folder.path().join("state/agent/ledger")).unwrap();
    // Reading stops at a delta that cannot be decoded, so the generation shows whether all were applied.
    let journal = fs::read_to_string(ledger.directory.join("assignment.journal")).unwrap();
    let last: Value = serde_json::from_str(journal.lines().last().unwrap()).unwrap();
    assert_eq!(last.get("content").unwrap_or(&last)["generation"], ledger.assignment().unwrap().unwrap().generation);
    let stamps = Stamps::open(&ledger.directory).unwrap();
    assert!(stamps.disk().is_some() && stamps.seen().is_some());
    assert_pod_records_are_read_whole(&ledger);
}

fn assert_pod_records_are_read_whole(ledger: &Ledger) {
    let paths = fs::read_dir(ledger.pods_dir()).unwrap().map(|file| file.unwrap().path());
    let (records, files) = (ledger.records().unwrap(), paths.filter(|path| path.extension().unwrap() == "json").count());
    assert!(files >= 3 && records.len() == files, "{} of {files} records were read", records.len());
    for (id, record) in records {
        let stored: Value = serde_json::from_slice(&fs::read(ledger.pods_dir().join(format!("{id}.json"))).unwrap()).unwrap();
        let written = model::json::to_value(record).unwrap();
        for (field, value) in stored["content"].as_object().unwrap() {
            assert_eq!(written.get(field), Some(value), "the field {field} of pod {id}");
        }
    }
}

#[test]
fn the_journal_of_version_2_is_read_whole() {
    let text = include_str!("../../../../../../compat/ledger-2.journal").trim_end();
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("assignment.journal"), text).unwrap();
    let assignment = Ledger::open(folder.path()).unwrap().assignment().unwrap().unwrap();
    assert_eq!((assignment.generation, assignment.pods.len(), assignment.names.names["web"].len()), (3, 1, 2));
    for line in text.lines().skip(1) {
        let delta: model::assignment::delta::AssignmentDelta = model::json::from_str(line).unwrap();
        assert_eq!(model::json::to_value(delta).unwrap(), serde_json::from_str::<Value>(line).unwrap());
    }
}
