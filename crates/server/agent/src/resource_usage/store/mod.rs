//! Stores the usage history. Each resolution is a ring of files with one file for each step, so the size does not depend on how many
//! objects come and go. Nothing is deleted by age, and a wrong clock therefore replaces only the steps that it passes through.

mod file;
#[cfg(test)]
mod tests;

use base::sync::IgnorePoison as _;
use model::{
    Timestamp,
    collections::CollectMap as _,
    report::history::{Resolution, Row, ServerHistory, Step, StepQuery},
};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::Mutex,
};

/// The directory of the history, inside the state directory.
const HISTORY_DIR: &str = "history";
/// The most rows of a step in memory. It is more than a file can hold.
const ROWS_MAX: usize = 4_096;
/// The most steps of one resolution that wait in memory while they cannot be written.
const UNSAVED_STEPS_MAX: usize = 24;
/// The free bytes below which nothing is written, so that the space that Roost has reserved is left for the ledger.
const FREE_BYTES_MIN: u64 = 16 << 20;

/// Rows by their keys.
pub type Rows = BTreeMap<String, Row>;

/// One server's history. All methods block.
pub struct Store {
    directory: PathBuf,
    open: Mutex<OpenSteps>,
}

#[derive(Default)]
struct OpenSteps {
    /// The steps that may be newer than their files. The last one of each resolution is the current one.
    steps: BTreeMap<Resolution, Vec<Step>>,
    is_unsaved: bool,
}

impl Store {
    pub fn new(state_dir: &Path) -> Self {
        Self { directory: state_dir.join(HISTORY_DIR), open: Mutex::default() }
    }

    /// Adds a sample that covers the `seconds` before `at`. The first sample of each minute also saves the history.
    pub fn record(&self, at: Timestamp, seconds: f32, rows: &Rows) {
        let mut open = self.open.lock().ignore_poison();
        let mut has_new_step = false;
        for resolution in Resolution::ALL {
            let (number, steps) = (resolution.number(at), open.steps.entry(resolution).or_default());
            let known = steps.iter().position(|step| step.number == number).map(|index| steps.remove(index));
            has_new_step |= known.is_none();
            let mut step =
                known.or_else(|| self.load(resolution, number, &|_| true)).unwrap_or_else(|| Step { number, ..Step::default() });
            step.seconds += seconds;
            add_rows(&mut step, rows, at.0 % resolution.step().0 / Resolution::Minute.step().0);
            steps.push(step);
            steps.drain(..steps.len().saturating_sub(UNSAVED_STEPS_MAX));
        }
        drop(open);
        if has_new_step {
            self.save();
        }
    }

    /// Writes the open steps. After a failure they stay in memory.
    pub fn save(&self) {
        let mut open = self.open.lock().ignore_poison();
        let saved = open.steps.iter_mut().try_for_each(|(resolution, steps)| {
            steps.iter().try_for_each(|step| self.write(*resolution, step))?;
            steps.drain(..steps.len().saturating_sub(1));
            io::Result::Ok(())
        });
        if let (Err(error), false) = (&saved, open.is_unsaved) {
            tracing::warn!(%error, "cannot save the usage history");
        }
        open.is_unsaved = saved.is_err();
    }

    pub fn read(&self, query: &StepQuery, now: Timestamp) -> ServerHistory {
        let resolution = query.resolution;
        let select = |step: &Step| {
            let rows = query.keys.iter().filter_map(|key| Some((key.clone(), step.rows.get(key)?.clone()))).collect_map();
            (step.number, Step { rows, ..*step })
        };
        let (mut newest, is_unsaved): (BTreeMap<u64, Step>, bool) = {
            let open = self.open.lock().ignore_poison();
            (open.steps.get(&resolution).into_iter().flatten().map(select).collect_map(), open.is_unsaved)
        };
        let end = query.last.unwrap_or(resolution.number(now)).saturating_add(1);
        let steps = (end.saturating_sub(query.count.min(resolution.capacity()))..end).filter_map(|number| {
            newest.remove(&number).or_else(|| self.load(resolution, number, &|key| query.keys.contains(key)))
        });
        ServerHistory { now, is_unsaved, steps: steps.filter(|step| step.is_incomplete || !step.rows.is_empty()).collect() }
    }

    fn path(&self, resolution: Resolution, number: u64) -> PathBuf {
        self.directory.join(format!("{}s-{}", resolution.step().duration().as_secs(), number % resolution.capacity()))
    }

    fn load(&self, resolution: Resolution, number: u64, is_wanted: &dyn Fn(&str) -> bool) -> Option<Step> {
        file::decode(&fs::read(self.path(resolution, number)).ok()?, is_wanted).filter(|step| step.number == number)
    }

    fn write(&self, resolution: Resolution, step: &Step) -> io::Result<()> {
        if !self.directory.is_dir() {
            fs::DirBuilder::new().mode(0o700).create(&self.directory)?;
        }
        if base::disk::free_bytes(&self.directory)? < FREE_BYTES_MIN {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let new = self.directory.join("new");
        base::disk::write(&mut File::create(&new)?, &new, file::encode(step)?.as_bytes())?;
        fs::rename(new, self.path(resolution, step.number))
    }
}

/// Adds the rows of a sample that was taken in this minute of the step.
fn add_rows(step: &mut Step, rows: &Rows, minute: u64) {
    for (key, sample) in rows {
        if step.rows.len() < ROWS_MAX || step.rows.contains_key(key) {
            let row = step.rows.entry(key.clone()).or_default();
            row.add(sample);
            row.minutes |= 1 << minute;
        } else {
            step.is_incomplete = true;
        }
    }
}
