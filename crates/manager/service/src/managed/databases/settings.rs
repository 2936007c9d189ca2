//! Checks a database's changed settings with its running engine, before they are stored.

use super::Databases;
use crate::{
    managed::managed_services::EXIT_BAD_CONFIG,
    state::{
        records::{db_spec, stored_db},
        view,
    },
};
use api::{
    ClusterState, Error, Result,
    resource::{Db, Record, Spec},
};
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for a trial start of the engine.
const CHECK_TIMEOUT: Duration = Duration::from_secs(120);

/// Whether a change takes effect only with a restart of the engine.
#[derive(Clone, Copy, Default)]
pub struct Restart(pub(super) bool);

impl Restart {
    /// Returns the record with its restart counter incremented, if a restart is needed.
    pub fn applied_to(self, mut record: Record) -> Record {
        if let Spec::Db(db) = &mut record.spec {
            db.history.restarts += u32::from(self.0);
        }
        record
    }
}

/// Whether a change to a database needs a trial start, because the engine may reject it. An upgrade and a replica's promotion
/// check the settings themselves.
fn needs_check(before: &Db, next: &Db) -> bool {
    let has_less_memory = next.limits.memory.is_some_and(|new| before.limits.memory.is_none_or(|old| new.0 < old.0));
    let has_other_tls = (before.tls.mode, &before.tls.custom) != (next.tls.mode, &next.tls.custom);
    let is_same_engine = before.image == next.image && before.server == next.server;
    is_same_engine && (has_less_memory || has_other_tls || before.settings != next.settings)
}

impl Databases {
    /// Checks changed settings by starting the engine on scratch data inside a running instance. Containers that are not running
    /// check their settings when they start.
    pub(crate) async fn check_settings(&self, state: &ClusterState, record: &Record) -> Result<Restart> {
        let name = &record.name;
        let Some(next) = db_spec(record).filter(|next| stored_db(state, name).is_some_and(|before| needs_check(before, next)))
        else {
            return Ok(Restart(false));
        };
        let runs = view::record_containers(state, record);
        let is_stuck = !next.stopped && !runs.iter().any(|runs| runs.name == *name && runs.serves);
        let Some(running) = runs.iter().find(|runs| runs.serves) else { return Ok(Restart(is_stuck)) };
        let files = self.managed.archive(programs::database::validation_files(next))?;
        let unchecked = || Error::failed(format!("{name} cannot check its new settings, so nothing was changed"));
        let checked = timeout(CHECK_TIMEOUT, self.managed.run(&running.name, "check", &files)).await;
        let (ended, output) = checked.map_err(|_| unchecked())?.map_err(|error| unchecked().detail(error.message))?;
        let refused = Error::usage(format!("{name} refuses these settings, so nothing was changed"));
        let error = if ended.code == EXIT_BAD_CONFIG { refused } else { unchecked() };
        ended.success_or(error)?;
        Ok(Restart(is_stuck || output.starts_with(b"restart")))
    }
}
