//! The stand-in's settings and users. It runs no SQL: it keeps the settings and the SQL for the users that it has applied last.

use super::Instance;
use std::{fs, io, time::Duration};
use tokio::time::sleep;

/// A setting that passes the check before a change is stored, and that the engine then refuses.
pub const REFUSED_SETTING: &str = "refused";
/// A setting that needs a restart.
pub const FIXED_SETTING: &str = "fixed";
/// A setting that needs a restart, and with which the engine exits at once.
pub const CRASHING_SETTING: &str = "crashing";

/// The file in the volume with the settings in use.
const SETTINGS_FILE: &str = "settings";
/// The file in the volume with the SQL for the users that was applied last.
const USERS_FILE: &str = "users.sql";
/// The file in the volume with the statements that have created or dropped databases.
const STATEMENTS_FILE: &str = "statements.sql";
/// The file in the volume with the time that `apply` takes, in seconds.
const APPLY_TIME_FILE: &str = "apply_time";

/// Whether a text with `NAME=VALUE` lines has a setting. The text may be an archive.
fn has(settings: &str, name: &str) -> bool {
    settings.contains(&format!("{name}="))
}

impl Instance {
    /// Returns the settings in use, as `NAME=VALUE` lines.
    pub fn settings(&self) -> String {
        self.read(SETTINGS_FILE)
    }

    /// Returns the SQL for the users and databases that was applied last.
    pub fn users_sql(&self) -> String {
        self.read(USERS_FILE)
    }

    /// Returns the statements that have created or dropped databases on request, one in each line.
    pub fn statements(&self) -> String {
        self.read(STATEMENTS_FILE)
    }

    /// Makes the instance take this long to apply changed files.
    pub fn set_apply_time(&self, time: Duration) -> io::Result<()> {
        fs::write(self.volume.join(APPLY_TIME_FILE), time.as_secs().to_string())
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.volume.join(file)).unwrap_or_default()
    }

    fn stored_settings(&self) -> io::Result<String> {
        fs::read_to_string(self.config.join("settings"))
    }

    pub(super) fn record_statement(&self, statement: &str) -> io::Result<()> {
        fs::write(self.volume.join(STATEMENTS_FILE), format!("{}{statement}\n", self.statements()))
    }

    /// Returns the output of `check` for an archive of new settings.
    pub(super) fn check(&self, archive: &str) -> &'static str {
        let is_changed = |name: &&str| has(archive, name) != has(&self.settings(), name);
        if [FIXED_SETTING, CRASHING_SETTING].iter().any(is_changed) { "restart\n" } else { "" }
    }

    /// Returns the output of `refusal`.
    pub(super) fn refusal(&self) -> io::Result<String> {
        let is_refused = has(&self.stored_settings()?, REFUSED_SETTING);
        Ok(if is_refused { format!("unknown variable '{REFUSED_SETTING}'\n") } else { String::new() })
    }

    pub(super) async fn apply(&self) -> io::Result<()> {
        if let Ok(seconds) = self.read(APPLY_TIME_FILE).parse() {
            sleep(Duration::from_secs(seconds)).await;
        }
        self.load_files()
    }

    /// Takes the projected users and settings into use. Refused settings leave the last good ones in use.
    pub(super) fn load_files(&self) -> io::Result<()> {
        let stored = self.stored_settings()?;
        if has(&stored, CRASHING_SETTING) {
            return Err(io::Error::other("the engine crashes with its settings"));
        }
        if !has(&stored, REFUSED_SETTING) {
            fs::write(self.volume.join(SETTINGS_FILE), stored)?;
        }
        fs::write(self.volume.join(USERS_FILE), fs::read(self.config.join("wanted.sql"))?)
    }
}
