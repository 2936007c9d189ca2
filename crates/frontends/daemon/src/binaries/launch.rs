//! Chooses the binary for commands and for the daemon's children, and goes back from one that does not work.

use super::selection::Directory;
use api::{
    Result,
    cluster::upgrade::{Trial, TrialState},
};
use std::{
    ffi::OsString,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

/// How long the leader has to accept a trial. The supervisor may notice the end a minute later.
pub const TRIAL_TIME: Duration = Duration::from_secs(120);
/// The number of exits of one child that ends a trial early.
pub const MAX_EXITS: u32 = 10;

/// Replaces this process with the selected binary, if this is the installed one and an upgrade has selected another.
pub fn exec_selected(args: &[OsString]) {
    let directory = Directory::default();
    let Some(selection) = directory.selection().filter(|selection| !selection.is_superseded()) else { return };
    let program = directory.program(&selection, &selection.current);
    if std::env::current_exe().is_ok_and(|own| own == selection.installed_path && own != program) {
        let error = Command::new(&program).args(args.iter().skip(1)).exec();
        base::stdio::note(&format!("warning: the installed version runs, because {} does not: {error}", program.display()));
    }
}

/// The daemon's choice of a binary for its children.
pub struct Launcher {
    directory: Directory,
    program: PathBuf,
    /// The trial that the children run, and its start.
    watched: Option<(Trial, Instant)>,
    /// The last trial that failed, and why. It is also kept here, because the disk may be full.
    failed: Option<(Trial, &'static str)>,
}

impl Launcher {
    /// Creates the launcher of a daemon that starts from the binary `own`.
    pub fn new(directory: Directory, own: &Path) -> Result<Self> {
        let mut failed = None;
        if let Some(selection) = directory.selection() {
            let is_selected = directory.program(&selection, &selection.current) == own || directory.contains(own);
            if selection.is_superseded() || !is_selected {
                tracing::warn!(binary = %own.display(), "this binary takes the place of the one that the cluster selected");
                directory.clear_selection()?;
            }
            failed = selection.open_trial().map(|trial| (trial.clone(), "it was restarted before it was healthy"));
        }
        Ok(Self { directory, program: own.to_owned(), watched: None, failed })
    }

    /// Returns the binary that the children are to run. `exits` is the most exits of any child since it last changed.
    pub fn program(&mut self, exits: u32, now: Instant) -> PathBuf {
        if let Some(trial) = self.directory.selection().and_then(|selection| selection.open_trial().cloned()) {
            self.watch(trial, exits, now);
        }
        if let Some(selection) = self.directory.selection() {
            let trial = selection.open_trial().filter(|trial| self.failure(trial).is_none());
            self.program = self.directory.program(&selection, trial.map_or(&selection.current, |trial| &trial.digest));
        }
        self.program.clone()
    }

    fn failure(&self, trial: &Trial) -> Option<&'static str> {
        self.failed.as_ref().filter(|(failed, _)| failed == trial).map(|(_, why)| *why)
    }

    fn watch(&mut self, trial: Trial, exits: u32, now: Instant) {
        let began = self.watched.as_ref().filter(|(watched, _)| *watched == trial).map(|(_, began)| *began);
        let why = match (self.failure(&trial), began) {
            (Some(why), _) => why,
            (_, Some(_)) if exits >= MAX_EXITS => "its processes kept exiting",
            (_, Some(began)) if now.duration_since(began) >= TRIAL_TIME => "no leader found it healthy in time",
            _ => {
                self.watched = Some((trial, began.unwrap_or(now)));
                return;
            }
        };
        let saved = self.directory.update(|selection| {
            if selection.open_trial() == Some(&trial) {
                selection.trial = Some((trial.clone(), TrialState::Failed(why.to_owned())));
            }
        });
        tracing::error!(digest = %trial.digest, why, ?saved, "this server goes back to the binary that it had");
        self.failed = Some((trial, why));
    }
}
