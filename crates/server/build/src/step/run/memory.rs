//! Explains why a command ran out of memory, and repeats it if other builds were the cause.
//!
//! What a command needs is unknown until it runs, so every command starts at once and a small one never waits. Large ones that do
//! not fit together then take turns.

use crate::{
    error::{Error, Result},
    session::BuildSession,
};
use driver::build::BuildMemory;
use model::Bytes;
use std::{
    fmt,
    sync::{MutexGuard, TryLockError},
    time::Duration,
};

/// How often a command is repeated at most. Builds that start later can take its memory again.
const MAX_REPEATS: u32 = 2;
/// Other builds crowd a command out if they hold more than one in this many parts of the common limit.
const CROWDED_PARTS: u64 = 4;
/// How often a waiting command checks for its turn and for cancellation.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The limit that a command has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// The limit from the build's request or from its project's quota.
    Own(Bytes),
    /// The common limit of the server's builds, much of which others hold.
    Crowded { limit: Bytes, others: Bytes },
    /// The common limit of the server's builds.
    Budget(Bytes),
    /// The server's memory, because its kernel cannot limit that of builds.
    Server,
}

impl Shortage {
    /// Finds the limit for a command with the limit `own`. `all` was read after the command had ended.
    pub fn of(own: Option<Bytes>, all: BuildMemory) -> Self {
        let Some(limit) = all.limit else { return own.map_or(Self::Server, Self::Own) };
        match own {
            Some(own) if own.0 <= limit.0.saturating_sub(all.used.0) => Self::Own(own),
            _ if all.used.0 > limit.0 / CROWDED_PARTS => Self::Crowded { limit, others: all.used },
            _ => Self::Budget(limit),
        }
    }

    pub const fn is_crowded(self) -> bool {
        matches!(self, Self::Crowded { .. })
    }

    pub const fn hint(self) -> &'static str {
        match self {
            Self::Own(_) => "make the step use less memory, or raise the build's --memory or its project's quota",
            Self::Crowded { .. } => "build again when the other builds have ended",
            Self::Budget(_) | Self::Server => {
                "make the step use less memory, add memory or swap, or reserve a larger server for builds: roost server set <server> roost.builds=true"
            }
        }
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Own(limit) => write!(f, "it reached its limit of {limit}"),
            Self::Crowded { limit, others } => {
                write!(f, "the server can spare {limit} for builds, and other builds use {others}")
            }
            Self::Budget(limit) => write!(f, "it needs more than the {limit} that the server can spare for builds"),
            Self::Server => f.write_str("the server has none left"),
        }
    }
}

/// Runs a command, and runs it again if other builds took its memory, once they have released it.
pub fn repeat_if_crowded<T>(session: &BuildSession<'_>, on_line: &dyn Fn(&str), run: &dyn Fn() -> Result<T>) -> Result<T> {
    let mut outcome = run();
    for _ in 0..MAX_REPEATS {
        if !matches!(outcome, Err(Error::OutOfMemory { was_crowded: true, .. })) {
            break;
        }
        on_line("other builds took the memory that this step needs: it runs again when they have released it");
        let _turn = wait_for_turn(session)?;
        outcome = run();
    }
    outcome
}

/// Waits until no other command is being repeated and most of the memory is free.
fn wait_for_turn<'a>(session: &BuildSession<'a>) -> Result<MutexGuard<'a, ()>> {
    let builder = session.builder;
    loop {
        session.check_cancelled()?;
        let is_crowded = Shortage::of(None, builder.drivers.budget.memory()).is_crowded();
        // Without any command, nothing would ever release the memory.
        if !is_crowded || builder.drivers.runtime.observe()?.is_empty() {
            match builder.repeating.try_lock() {
                Ok(turn) => return Ok(turn),
                Err(TryLockError::Poisoned(turn)) => return Ok(turn.into_inner()),
                Err(TryLockError::WouldBlock) => {}
            }
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shortage(own: Option<u64>, limit: Option<u64>, used: u64) -> Shortage {
        let mebibytes = |count: u64| Bytes(count << 20);
        Shortage::of(own.map(mebibytes), BuildMemory { limit: limit.map(mebibytes), used: mebibytes(used) })
    }

    #[test]
    fn the_error_names_the_limit_that_was_reached() {
        assert_eq!(shortage(Some(64), Some(512), 300).to_string(), "it reached its limit of 64M");
        for own in [None, Some(900)] {
            assert_eq!(
                shortage(own, Some(512), 3).to_string(),
                "it needs more than the 512M that the server can spare for builds"
            );
        }
        assert_eq!(shortage(None, Some(512), 300).to_string(), "the server can spare 512M for builds, and other builds use 300M");
        assert_eq!(shortage(None, None, 0), Shortage::Server);
    }

    #[test]
    fn only_a_command_that_others_crowded_out_is_repeated() {
        assert!(shortage(None, Some(512), 129).is_crowded() && shortage(Some(400), Some(512), 200).is_crowded());
        assert!(!shortage(None, Some(512), 128).is_crowded() && !shortage(Some(64), Some(512), 400).is_crowded());
    }
}
