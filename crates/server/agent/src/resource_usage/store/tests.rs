//! Tests of the history's files: restarts, damage, clock jumps and the size limit.

use super::*;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const START: u64 = 480_000 * HOUR;
const WEB: &str = "job/web";

fn row(value: f32) -> Row {
    Row { cells: vec![(value * 15.0, value); 6], ..Row::default() }
}

fn record(store: &Store, after: u64, value: f32) {
    store.record(Timestamp(START + after), 15.0, &[(WEB.to_owned(), row(value))].into());
}

fn read(store: &Store, after: u64) -> ServerHistory {
    let query = StepQuery { resolution: Resolution::Hour, last: None, count: u64::MAX, keys: [WEB.to_owned()].into() };
    store.read(&query, Timestamp(START + after))
}

/// Returns the mean and the peak of each hour that a new agent finds.
fn hours(directory: &Path, after: u64) -> Vec<(f32, f32)> {
    let steps = read(&Store::new(directory), after).steps;
    steps.iter().filter_map(|step| step.rows.get(WEB).map(|row| (row.total(0) / step.seconds, row.cells[0].1))).collect()
}

#[test]
fn a_new_agent_continues_the_hour() {
    let directory = tempfile::tempdir().unwrap();
    record(&Store::new(directory.path()), 0, 6.0);
    record(&Store::new(directory.path()), MINUTE, 2.0);
    assert_eq!(hours(directory.path(), HOUR), [(4.0, 6.0)]);
    assert_eq!(hours(directory.path(), 721 * HOUR), [], "the ring's file is not taken for a later hour");
}

#[test]
fn a_wrong_clock_neither_deletes_the_past_nor_stops_the_recording() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::new(directory.path());
    for (after, value) in [(0, 1.0), (HOUR, 2.0), (90_000 * HOUR, 9.0), (HOUR, 4.0), (2 * HOUR, 5.0)] {
        record(&store, after, value);
    }
    assert_eq!(hours(directory.path(), 2 * HOUR), [(1.0, 1.0), (3.0, 4.0), (5.0, 5.0)]);
}

#[test]
fn a_torn_file_loses_at_most_its_own_step() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::new(directory.path());
    record(&store, 0, 1.0);
    record(&store, HOUR, 25.0);
    let path = store.path(Resolution::Hour, START / HOUR + 1);
    let whole = fs::read(&path).unwrap();
    for length in 0..whole.len() {
        let found = file::decode(&whole[..length], &|_| true);
        assert!(found.is_none_or(|step| step.is_incomplete && step.rows.values().all(|own| own.cells == row(25.0).cells)));
    }
    for damaged in [&[][..], &[0; 200], &[0xff; 200]] {
        fs::write(&path, damaged).unwrap();
        record(&Store::new(directory.path()), HOUR, 3.0);
        assert_eq!(hours(directory.path(), HOUR), [(1.0, 1.0), (3.0, 3.0)]);
    }
}

#[test]
fn a_limited_number_of_steps_waits_for_the_disk() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::new(directory.path());
    fs::write(&store.directory, "").unwrap();
    (0..40).for_each(|hour| record(&store, hour * HOUR, 1.0));
    assert!(read(&store, 40 * HOUR).is_unsaved);
    fs::remove_file(&store.directory).unwrap();
    store.save();
    assert_eq!(hours(directory.path(), 40 * HOUR).len(), UNSAVED_STEPS_MAX);
}

#[test]
fn short_lived_containers_give_way_when_a_step_is_full() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::new(directory.path());
    record(&store, 0, 1.0);
    store.record(Timestamp(START), 0.0, &(0..5_000).map(|number| (format!("container/c{number}"), row(1.0))).collect());
    record(&store, MINUTE, 1.0);
    assert!(fs::read_dir(&store.directory).unwrap().all(|one| one.unwrap().metadata().unwrap().len() <= file::BYTES_MAX as u64));
    assert_eq!(hours(directory.path(), 0), [(1.0, 1.0)]);
    assert!(read(&Store::new(directory.path()), 0).steps[0].is_incomplete);
}

#[test]
fn the_rings_stay_within_the_documented_size() {
    let store = Store::new(Path::new("/"));
    let steps = Resolution::ALL.into_iter().flat_map(|resolution| (0..2_000).map(move |number| (resolution, number)));
    let files: std::collections::BTreeSet<_> = steps.map(|(resolution, number)| store.path(resolution, number)).collect();
    assert_eq!(((files.len() + 1) * file::BYTES_MAX).div_ceil(1 << 20), 208);
}

#[test]
fn the_history_of_release_0_2_0_is_read_whole() {
    let (archive, folder) =
        (concat!(env!("CARGO_MANIFEST_DIR"), "/../../../compat/release-0.2.0.tar.zst"), tempfile::tempdir().unwrap());
    let arguments = ["--strip-components=2", "-xf", archive, "state/agent/history"];
    assert!(std::process::Command::new("tar").args(arguments).current_dir(&folder).status().unwrap().success());
    let (store, mut resolutions) = (Store::new(folder.path()), Vec::new());
    for path in fs::read_dir(&store.directory).unwrap().map(|file| file.unwrap().path()) {
        let text = fs::read_to_string(&path).unwrap();
        let step = file::decode(text.as_bytes(), &|_| true).unwrap();
        assert_eq!(file::encode(&step).unwrap(), text);
        resolutions.extend(Resolution::ALL.into_iter().filter(|resolution| store.path(*resolution, step.number) == path));
    }
    assert!(Resolution::ALL.iter().all(|resolution| resolutions.contains(resolution)));
}
