//! Reconciles Roost's nftables tables with a [`Ruleset`], using atomic `nft` transactions.

use crate::{
    error::{Error, Result},
    firewall::{
        projects::{self, ProjectRules},
        removed_backends::RemovedBackends,
        rules::{CLEAR_BRIDGE, Ruleset, render_changes, render_whole},
    },
    kernel::{netfilter::Netfilter, resets},
};
use model::cluster::requirements::NFT;
use std::{
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

/// The maximum length of nft's error output that is included in an error, in characters.
const MAX_ERROR_CHARS: usize = 500;

/// Applies rule sets to Roost's nftables tables, and remembers the last one.
pub struct Table {
    nft: PathBuf,
    netfilter: Netfilter,
    /// The state after the last transaction. With `None` the state is unknown, and the whole table is replaced.
    applied: Option<AppliedRules>,
    /// How long changes by other programs are tolerated before Roost rewrites its own rules.
    rewrite_delay: Duration,
    /// The error that prevented the bridge rules from being loaded, if any.
    bridge_error: Option<String>,
    /// Whether the rules for conntrack zones can be loaded, once that has been checked.
    has_zones: Option<bool>,
    removed: RemovedBackends,
}

struct AppliedRules {
    ruleset: Ruleset,
    projects: Option<ProjectRules>,
    /// The nftables generation after Roost's last transaction.
    generation: u32,
    /// The generation at which the tables for projects were last known to be correct.
    projects_generation: u32,
    /// The kernel's handle for the table, which changes if the table is recreated.
    handle: Option<u64>,
    at: Instant,
}

impl Table {
    /// Opens a netfilter socket, with the table's state still unknown. `nft` is the program's path. If other programs change
    /// rules, Roost rewrites its own after `rewrite_delay`.
    pub fn open(nft: PathBuf, rewrite_delay: Duration) -> Result<Self> {
        let (netfilter, removed) = (Netfilter::open()?, RemovedBackends::default());
        Ok(Self { nft, netfilter, applied: None, rewrite_delay, bridge_error: None, has_zones: None, removed })
    }

    /// Whether the kernel and nft support the rules for conntrack zones. All other rules work without them.
    fn supports_zones(&mut self, wanted: &Ruleset) -> Result<bool> {
        if let Some(known) = self.has_zones {
            return Ok(known);
        }
        let supported = match run(&self.nft, &["--check", "-f", "-"], &wanted.zone_probe()) {
            Ok(_) => true,
            Err(Error::Rules(why)) => {
                tracing::warn!(why, "without conntrack zones, a client cannot use one source port towards several servers");
                false
            }
            Err(error) => return Err(error),
        };
        self.has_zones = Some(supported);
        Ok(supported)
    }

    /// Whether rewriting Roost's rules can wait after another program has changed nftables, as many firewalls do constantly. It
    /// can wait if the last transaction is recent, `wanted` is unchanged and the table still exists.
    fn can_defer_rewrite(&mut self, wanted: &Ruleset, projects: Option<&ProjectRules>) -> Result<bool> {
        let Some(applied) = &self.applied else { return Ok(false) };
        if applied.projects.as_ref() != projects {
            return Ok(false);
        }
        let same = applied.ruleset == *wanted && base::env::instant().duration_since(applied.at) < self.rewrite_delay;
        Ok(same && applied.handle.is_some() && self.netfilter.table_handle("roost")? == applied.handle)
    }

    /// Replaces the tables for projects if another program may have changed them, and returns whether it did. This is never
    /// deferred. Unlike the main table, they have no state, such as the position of a round robin, that a replacement resets.
    fn restore_projects(&mut self, generation: u32) -> Result<bool> {
        let Some(applied) = &mut self.applied else { return Ok(false) };
        if applied.projects.is_none() || applied.projects_generation == generation {
            return Ok(false);
        }
        apply(&self.nft, &projects::changes(None, applied.projects.as_ref()))?;
        applied.projects_generation = generation.wrapping_add(1);
        Ok(true)
    }

    /// Reconciles the table with `wanted`. Returns whether a transaction was needed.
    ///
    /// If no other program has changed any rules since the last transaction, only the differences are sent. Changing a port then
    /// costs the same however many others there are. Otherwise the whole table is replaced, which does not affect connections.
    pub fn ensure(&mut self, wanted: Ruleset, projects: Option<ProjectRules>) -> Result<bool> {
        let has_zones = self.supports_zones(&wanted)?;
        let generation = self.netfilter.generation()?;
        if self.applied.as_ref().is_some_and(|applied| applied.generation != generation)
            && self.can_defer_rewrite(&wanted, projects.as_ref())?
        {
            return self.restore_projects(generation);
        }
        let applied = self.applied.take().filter(|applied| applied.generation == generation);
        let text = match &applied {
            Some(applied) => render_changes(&applied.ruleset, &wanted),
            None => Some(render_whole(&wanted)),
        };
        let isolation = match &applied {
            Some(applied) => projects::changes(applied.projects.as_ref(), projects.as_ref()),
            None => self.clear_projects()? + &projects::changes(None, projects.as_ref()),
        };
        let text = if isolation.is_empty() { text } else { Some(text.unwrap_or_default() + &isolation) };
        let former = applied.as_ref().map(|applied| &applied.ruleset);
        let text = text.map(|text| if has_zones { text + &wanted.zone_changes(former) } else { text });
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
        if text.is_some() {
            self.removed.update(wanted.tcp_backends(), base::env::instant());
        }
        self.netfilter.delete_stale_flows(&wanted.udp_changes(former))?;
        if wanted.has_new_exclusive_backend(former) {
            resets::reset(&mut self.netfilter, &|to, translated_to| wanted.exclusive_backend(to, translated_to));
        }
        let now = self.netfilter.generation()?;
        let steps = u32::from(text.is_some());
        // If another program's transaction ran in between, it may have changed this table, so the state becomes unknown.
        let handle = self.netfilter.table_handle("roost")?;
        self.applied = (now == generation.wrapping_add(steps)).then(|| AppliedRules {
            ruleset: wanted,
            projects,
            generation: now,
            projects_generation: now,
            handle,
            at: base::env::instant(),
        });
        Ok(steps > 0)
    }

    /// Deletes the conntrack entries of the TCP connection attempts that a removed backend has not answered, so that their next SYN
    /// goes to a present one. A failure is only logged, because it leaves the entries to expire.
    pub fn forget_unanswered_attempts(&mut self) {
        let due = self.removed.take_due(base::env::instant());
        if !due.is_empty()
            && let Err(error) = self.netfilter.delete_unanswered(&due)
        {
            tracing::warn!(%error, "could not delete the connection attempts to a removed backend");
        }
    }

    /// Returns the commands that remove whatever tables for projects the kernel has.
    fn clear_projects(&mut self) -> Result<String> {
        Ok(match self.netfilter.table_handle(projects::TABLE)? {
            Some(_) if can_isolate_projects(&self.nft) => projects::clear("inet") + &projects::clear("bridge"),
            Some(_) => projects::clear("inet"),
            None => String::new(),
        })
    }

    /// Applies the `inet` rules in `text` and the `bridge` rules in one transaction. If that fails, applies `text` alone, because
    /// some kernels have no nftables support for bridges.
    fn replace(&mut self, text: &str, bridge: &str) -> Result<()> {
        let whole = apply(&self.nft, &format!("{text}{bridge}"));
        self.bridge_error = whole.as_ref().err().map(ToString::to_string);
        whole.or_else(|_| apply(&self.nft, text))
    }

    /// Returns the nftables generation, which increases with every change by any program.
    pub fn generation(&mut self) -> Result<u32> {
        self.netfilter.generation()
    }

    /// Returns a warning if the anti-spoofing rules for the bridge could not be loaded.
    pub fn problem(&self) -> Option<String> {
        let why = self.bridge_error.as_ref()?;
        Some(format!(
            "containers of this server can spoof each other's addresses, because this kernel has no nftables for bridges: {why}"
        ))
    }

    /// Removes Roost's nftables tables.
    pub fn clear(&mut self) -> Result<()> {
        self.applied = None;
        let text = self.clear_projects()? + "add table inet roost\ndelete table inet roost\n";
        self.replace(&text, CLEAR_BRIDGE)
    }
}

/// Whether the kernel would accept the bridge rules for projects. Nothing is changed.
pub fn can_isolate_projects(nft: &Path) -> bool {
    run(nft, &["--check", "-f", "-"], &projects::probe()).is_ok()
}

/// Runs one transaction in the calling thread's network namespace.
pub fn apply(nft: &Path, text: &str) -> Result<()> {
    run(nft, &["-f", "-"], text).map(|_| ())
}

/// Runs `nft` with `input` on its standard input, and returns its output.
pub fn run(nft: &Path, arguments: &[&str], input: &str) -> Result<String> {
    let missing = |source| Error::NoNft { program: nft.display().to_string(), source };
    let failed = |e| Error::kernel("run nft", e);
    let mut command = Command::new(nft);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(missing)?;
    if let Some(mut stdin) = child.stdin.take() {
        // Ignore a broken pipe: nft reads all input before it prints, and its exit status reports any failure.
        let _ = stdin.write_all(input.as_bytes());
    }
    let output = child.wait_with_output().map_err(failed)?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    // An old nft only reports a syntax error.
    let version = Command::new(nft).arg(NFT.argument).stdin(Stdio::null()).output().ok();
    let outdated = version.and_then(|version| NFT.problem(&String::from_utf8_lossy(&version.stdout)));
    let said: String = String::from_utf8_lossy(&output.stderr).trim().chars().take(MAX_ERROR_CHARS).collect();
    Err(Error::Rules(outdated.into_iter().chain([said]).collect::<Vec<_>>().join("; ")))
}
