//! This server's promises not to take over the volumes of which it has a copy. The rules are in [`model::volume::lease`].
//!
//! *Invariant:* an agent that starts waits for at least as long as its predecessor has promised.

use crate::engine::{context::AgentContext, state::State};
use base::env::boot_millis;
use model::{
    Span,
    volume::lease::{self, Grant, TakeoverTimer},
};
use std::{fs, io, path::Path};

/// The file among the leases that has the end of the latest extended promise, on the boot clock.
const EXTENDED_FILE: &str = ".promised";

/// A holder's request for a promise.
pub struct Asked<'a> {
    pub name: &'a str,
    pub epoch: u64,
    pub extension: Span,
}

/// Extends the promise for a volume by its normal lease. Returns false if the volume has no lease.
pub fn extend(state: &mut State, name: &str) -> bool {
    let Some(lease) = state.leased_volume(name).and_then(|told| told.lease) else { return false };
    let now = boot_millis();
    state.gate.volume_mut(name).promise(now, lease).extend(now, lease);
    true
}

/// Makes a promise, if this server may. Only that for a database gets an extension, because a longer
/// lease of any other volume would cost writes in a fail-over. `directory` has the files of the leases.
pub fn make(ctx: &AgentContext, asked: &Asked<'_>, directory: &Path) -> Option<Grant> {
    let (&Asked { name, epoch, extension }, mut state) = (asked, ctx.lock());
    let lease = state.leased_volume(name).filter(|told| told.may_promise(epoch))?.lease?;
    let is_database = state.assignment.as_ref()?.database_lease(name).is_some();
    let (now, extension) = (boot_millis(), if is_database { lease::limit_extension(lease, extension) } else { Span(0) });
    let extended = Grant::new(epoch, extension);
    let is_noted = extension.0 > 0 && note(directory, TakeoverTimer::new(now, extended.length(lease)).until).is_ok();
    let grant = if is_noted { extended } else { Grant::Normal(epoch) };
    state.gate.volume_mut(name).promise(now, lease).extend(now, grant.length(lease));
    Some(grant)
}

fn noted(directory: &Path) -> u64 {
    fs::read_to_string(directory.join(EXTENDED_FILE)).ok().and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn note(directory: &Path, until: u64) -> io::Result<()> {
    let new = directory.join(format!("{EXTENDED_FILE}.new"));
    fs::create_dir_all(directory)?;
    fs::write(&new, until.max(noted(directory)).to_string())?;
    fs::rename(new, directory.join(EXTENDED_FILE))
}

/// Returns the time until which an earlier agent's extended promise may hold. A reboot deletes the file, but such a promise was
/// made before the boot clock's zero.
pub fn inherited(directory: &Path) -> u64 {
    noted(directory).max(lease::with_margin(lease::EXTENDED_MAX).0)
}

/// Starts the first wait of each database's lease, so that it has ended when the replica has to take over.
pub fn start_timers(state: &mut State) {
    let Some(assignment) = state.assignment.clone() else { return };
    for name in assignment.database_volumes() {
        if let Some(lease) = assignment.leased_volume(name).and_then(|told| told.lease) {
            state.gate.volume_mut(name).promise(boot_millis(), lease);
        }
    }
}
