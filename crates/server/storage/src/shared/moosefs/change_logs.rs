//! Prepares MooseFS's change logs for the recovery of its metadata.
//!
//! A metalogger that has been stopped appends to its old log. That log then lacks the changes in between, and after a power cut or a
//! full disk, the first new change continues an incomplete line. MooseFS's recovery fails on both, even if it has all changes.

use super::metadata::{change_number, last_logged, newest_saved};
use crate::shared::context::{entries, joined};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, BufRead as _, BufReader, BufWriter, Seek as _, SeekFrom, Write as _},
    ops::RangeInclusive,
    path::Path,
};

/// The name of the joined log. MooseFS's recovery reads it, and none of its programs writes it.
const JOINED: &str = "changelog_ml_back.2.mfs";

/// Consecutive changes in one log.
struct Run<'a> {
    log: &'a str,
    /// The position of the first change in the log.
    offset: u64,
    changes: RangeInclusive<u64>,
}

/// If a log has a gap, replaces the logs with one that has all changes after the newest metadata file. The originals stay under names
/// that MooseFS ignores. If no log has one of those changes, it returns why the master must not start.
pub fn close_gaps(directory: &Path) -> io::Result<Option<String>> {
    let Some(saved) = newest_saved(directory) else { return Ok(None) };
    let is_needed = |name: &String| {
        name.starts_with("changelog") && name.ends_with(".mfs") && last_logged(&directory.join(name)) > Some(saved)
    };
    let (logs, mut runs) = (Vec::from_iter(entries(directory).filter(is_needed)), Vec::new());
    for log in &logs {
        runs.extend(read_runs(directory, log)?);
    }
    let (mut chain, mut next) = (Vec::new(), saved + 1);
    while let Some(run) = runs.iter().filter(|run| run.changes.contains(&next)).max_by_key(|run| run.changes.end()) {
        chain.push((run, next));
        next = run.changes.end() + 1;
    }
    let later = BTreeSet::from_iter(runs.iter().filter(|run| *run.changes.start() > next).map(|run| run.log));
    if later.is_empty() && runs.iter().all(|run| run.offset == 0) {
        return Ok(None);
    }
    if !chain.is_empty() && last_logged(&directory.join(JOINED)) != Some(next - 1) {
        write_joined(directory, &chain)?;
    }
    if !later.is_empty() {
        let (logs, directory) = (joined(later, " and "), directory.display());
        return Ok(Some(format!("its logs lack change {next}; to lose all later changes, move {logs} out of {directory}")));
    }
    let now = base::env::now_millis();
    for log in logs.iter().filter(|log| *log != JOINED) {
        fs::rename(directory.join(log), directory.join(format!("unused-{now}-{log}")))?;
    }
    File::open(directory)?.sync_all().map(|()| None)
}

fn read_runs<'a>(directory: &Path, log: &'a str) -> io::Result<Vec<Run<'a>>> {
    let (mut runs, mut offset, mut previous) = (Vec::<Run<'a>>::new(), 0, Vec::new());
    for line in BufReader::new(File::open(directory.join(log))?).split(b'\n') {
        let line = line?;
        if let Some(number) = change_number(&line).filter(|number| *number > 0) {
            let before = change_number(&previous).filter(|number| *number > 0);
            // A number that has continued a run is whole, so no other change starts inside it.
            let is_whole =
                runs.last().is_some_and(|run| before == Some(*run.changes.end()) && before > Some(*run.changes.start()));
            let skipped = before.filter(|_| is_whole).map_or(0, |whole| whole.to_string().len());
            if let Some(run) = runs.last_mut().filter(|_| before == Some(number - 1)) {
                run.changes = *run.changes.start()..=number;
            } else if let Some(start) = find_change(&previous, number - 1).filter(|start| *start >= skipped) {
                // The previous line starts with an incomplete change.
                if let Some((run, incomplete)) = runs.last_mut().zip(before) {
                    run.changes = *run.changes.start()..=incomplete - 1;
                }
                runs.push(Run { log, offset: offset - (previous.len() - start + 1) as u64, changes: number - 1..=number });
            } else {
                runs.push(Run { log, offset, changes: number..=number });
            }
        }
        (offset, previous) = (offset + line.len() as u64 + 1, line);
    }
    runs.retain(|run| !run.changes.is_empty());
    Ok(runs)
}

/// Returns the position at which the change with this number starts inside a line.
fn find_change(line: &[u8], number: u64) -> Option<usize> {
    let start = format!("{number}: ");
    line.windows(start.len()).rposition(|part| part == start.as_bytes())
}

/// Writes the changes of each run, from the given one on, to the joined log.
fn write_joined(directory: &Path, chain: &[(&Run<'_>, u64)]) -> io::Result<()> {
    let draft = directory.join("joined.tmp");
    let mut out = BufWriter::new(File::create(&draft)?);
    for (run, first) in chain {
        let mut log = File::open(directory.join(run.log))?;
        log.seek(SeekFrom::Start(run.offset))?;
        for (_, line) in run.changes.clone().zip(BufReader::new(log).split(b'\n')).filter(|(number, _)| number >= first) {
            out.write_all(&line?).and_then(|()| out.write_all(b"\n"))?;
        }
    }
    out.into_inner()?.sync_all()?;
    fs::rename(draft, directory.join(JOINED))?;
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn lines(numbers: &[u64]) -> String {
        numbers.iter().map(|number| format!("{number}: 1|ACCESS({number})\n")).collect()
    }

    /// Returns a directory with these logs, and a metadata file that has the changes up to 4.
    fn directory(logs: &[(&str, String)]) -> tempfile::TempDir {
        let top = tempfile::tempdir().unwrap();
        let metadata = [&b"MFSM 2.0"[..], &5_u64.to_be_bytes(), b"[MFS EOF MARKER]"].concat();
        fs::write(top.path().join("metadata_ml.mfs.back"), metadata).unwrap();
        logs.iter().for_each(|(name, text)| fs::write(top.path().join(name), text).unwrap());
        top
    }

    fn files(directory: &Path, prefix: &str) -> BTreeMap<String, String> {
        let names = entries(directory).filter(|name| name.starts_with(prefix));
        names.map(|name| (name.clone(), fs::read_to_string(directory.join(name)).unwrap())).collect()
    }

    #[test]
    fn logs_without_a_gap_stay() {
        let logs =
            [("changelog.0.mfs", lines(&[6, 7])), ("changelog.1.mfs", lines(&[3, 4, 5, 6])), ("changelog.2.mfs", lines(&[1]))];
        let top = directory(&logs);
        assert_eq!(close_gaps(top.path()).unwrap(), None);
        assert_eq!(files(top.path(), "changelog"), logs.map(|(name, text)| (name.to_owned(), text)).into());
    }

    #[test]
    fn all_changes_are_joined_wherever_the_metalogger_was_stopped() {
        let (old, downloaded) = (lines(&[2, 3, 4, 5, 6]), lines(&[5, 6, 7]));
        for (length, padding) in (0..=old.len()).flat_map(|length| [(length, ""), (length, "\0\0")]) {
            let followed = format!("{}{padding}{}", &old[..length], lines(&[8, 9]));
            let top = directory(&[("changelog_ml.0.mfs", followed.clone()), ("changelog_ml_back.0.mfs", downloaded.clone())]);
            (0..2).for_each(|_| assert_eq!(close_gaps(top.path()).unwrap(), None, "{followed:?}"));
            if followed != lines(&[8, 9]) {
                let expected = [(JOINED.to_owned(), lines(&[5, 6, 7, 8, 9]))];
                assert_eq!(files(top.path(), "changelog"), expected.into(), "{followed:?}");
                assert_eq!(Vec::from_iter(files(top.path(), "unused").into_values()), [followed, downloaded.clone()]);
            }
        }
    }

    #[test]
    fn a_log_whose_numbers_go_back_loses_no_change() {
        let all = Vec::from_iter(5..=17);
        let top = directory(&[("changelog_ml.0.mfs", lines(&all) + &lines(&[8, 9]))]);
        assert_eq!(close_gaps(top.path()).unwrap(), None);
        assert_eq!(files(top.path(), "changelog"), [(JOINED.to_owned(), lines(&all))].into());
    }

    #[test]
    fn the_changes_after_one_that_no_log_has_are_only_given_up_by_the_user() {
        let top = directory(&[("changelog_ml.0.mfs", lines(&[4, 5, 6, 8, 9]))]);
        for _ in 0..2 {
            let why = close_gaps(top.path()).unwrap().unwrap();
            assert!(
                why.starts_with("its logs lack change 7; to lose all later changes, move changelog_ml.0.mfs out of"),
                "{why}"
            );
        }
        fs::remove_file(top.path().join("changelog_ml.0.mfs")).unwrap();
        assert_eq!(close_gaps(top.path()).unwrap(), None);
        assert_eq!(files(top.path(), "changelog"), [(JOINED.to_owned(), lines(&[5, 6]))].into());
    }
}
