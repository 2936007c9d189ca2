//! Our nftables tables: made equal to a [`Ruleset`] by transactions of `nft`, each whole or not at all.

use crate::{
    error::{Error, Result},
    firewall::rules::{CLEAR_BRIDGE, Ruleset, render_changes, render_whole},
    kernel::netfilter::Netfilter,
};
use std::{
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

/// Longest part of nft's complaint that is passed on, in characters.
const MAX_ERROR_CHARS: usize = 500;

/// The table as we left it.
pub struct Table {
    nft: PathBuf,
    netfilter: Netfilter,
    /// As we left it. None: unknown, so the whole is put there anew.
    applied: Option<AppliedRules>,
    /// How long others may change rules until ours are put there anew.
    rewrite_delay: Duration,
    /// Why there are no rules of the bridge.
    bridge_error: Option<String>,
}

struct AppliedRules {
    ruleset: Ruleset,
    /// The rules' generation after our last transaction.
    generation: u32,
    /// What the kernel knows the table by: made anew, it has another.
    handle: Option<u64>,
    at: Instant,
}

impl Table {
    /// Nothing is known of the table yet. `nft` is the program. Where others change rules, ours are put there anew after `calm`.
    pub fn open(nft: PathBuf, rewrite_delay: Duration) -> Result<Self> {
        Ok(Self { nft, netfilter: Netfilter::open()?, applied: None, rewrite_delay, bridge_error: None })
    }

    /// Others have changed rules, but lately, and our table was not removed: many firewalls do that all the time.
    fn can_defer_rewrite(&mut self, wanted: &Ruleset) -> Result<bool> {
        let Some(applied) = &self.applied else { return Ok(false) };
        let same = applied.ruleset == *wanted && base::env::instant().duration_since(applied.at) < self.rewrite_delay;
        Ok(same && applied.handle.is_some() && self.netfilter.table_handle("roost")? == applied.handle)
    }

    /// Makes the table equal to `wanted`; says whether that took a transaction.
    ///
    /// As long as nobody else has changed any rules since our last transaction, one carries the differences only, so that a
    /// route costs the same whatever else is there. Otherwise the whole table is replaced, which no connection notices.
    pub fn ensure(&mut self, wanted: Ruleset) -> Result<bool> {
        let generation = self.netfilter.generation()?;
        if self.applied.as_ref().is_some_and(|applied| applied.generation != generation) && self.can_defer_rewrite(&wanted)? {
            return Ok(false);
        }
        let applied = self.applied.take().filter(|applied| applied.generation == generation);
        let text = match &applied {
            Some(applied) => render_changes(&applied.ruleset, &wanted),
            None => Some(render_whole(&wanted)),
        };
        let former = applied.as_ref().map(|applied| &applied.ruleset);
        match &text {
            Some(text) if former.is_none_or(|former| former.needs_rebuild(&wanted)) => {
                self.replace(text, &wanted.render_bridge())?
            }
            Some(text) => match wanted.bridge_changes(former).as_str() {
                "" => apply(&self.nft, text)?,
                more => self.replace(text, more)?,
            },
            None => {}
        }
        self.netfilter.delete_stale_flows(&wanted.udp_changes(former))?;
        let now = self.netfilter.generation()?;
        let steps = u32::from(text.is_some());
        // Another one's transaction in between may have been about our table: then nothing is known.
        let handle = self.netfilter.table_handle("roost")?;
        self.applied = (now == generation.wrapping_add(steps)).then(|| AppliedRules {
            ruleset: wanted,
            generation: now,
            handle,
            at: base::env::instant(),
        });
        Ok(steps > 0)
    }

    /// Puts everything in place of what was there. Not every kernel can look into a bridge: there the rest goes without.
    fn replace(&mut self, text: &str, bridge: &str) -> Result<()> {
        let whole = apply(&self.nft, &format!("{text}{bridge}"));
        self.bridge_error = whole.as_ref().err().map(ToString::to_string);
        whole.or_else(|_| apply(&self.nft, text))
    }

    /// Number of the rules' generation: it grows with every change of anybody.
    pub fn generation(&mut self) -> Result<u32> {
        self.netfilter.generation()
    }

    /// What cannot be kept from pods here, as a sentence.
    pub fn problem(&self) -> Option<String> {
        let why = self.bridge_error.as_ref()?;
        Some(format!("containers of this server can pose as each other, for this kernel has no nftables for bridges: {why}"))
    }

    /// Removes the tables.
    pub fn clear(&mut self) -> Result<()> {
        self.applied = None;
        self.replace("add table inet roost\ndelete table inet roost\n", CLEAR_BRIDGE)
    }
}

/// Runs one transaction in the calling thread's network namespace.
pub fn apply(nft: &Path, text: &str) -> Result<()> {
    run(nft, &["-f", "-"], text).map(|_| ())
}

/// Runs `nft` and hands back what it printed.
pub fn run(nft: &Path, arguments: &[&str], input: &str) -> Result<String> {
    let missing = |source| Error::NoNft { program: nft.display().to_string(), source };
    let failed = |e| Error::kernel("run nft", e);
    let mut command = Command::new(nft);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(missing)?;
    if let Some(mut stdin) = child.stdin.take() {
        // nft reads all before it prints, and a refusal is told by its exit: a broken pipe says nothing more.
        let _ = stdin.write_all(input.as_bytes());
    }
    let output = child.wait_with_output().map_err(failed)?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(Error::Rules(String::from_utf8_lossy(&output.stderr).trim().chars().take(MAX_ERROR_CHARS).collect()))
}
