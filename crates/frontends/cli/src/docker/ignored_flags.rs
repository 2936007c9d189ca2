//! The Docker flags that Roost ignores or rejects.
//!
//! An ignored flag is accepted with a note, so that existing command lines run unchanged. A rejected flag fails with an error
//! that gives the reason or an alternative.

use crate::output::message;
use api::{Error, Result};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

/// A Docker flag that Roost ignores or rejects.
pub struct UnsupportedFlag {
    /// The flag's long name, without the dashes.
    pub name: &'static str,
    takes_value: bool,
    /// The explanation that is printed after "has no effect: " or "is not possible: ".
    pub reason: &'static str,
    /// Whether the flag is an error. Otherwise it is ignored.
    pub rejected: bool,
}

/// Defines a flag that is accepted with a note.
pub const fn ignored(name: &'static str, takes_value: bool, reason: &'static str) -> UnsupportedFlag {
    UnsupportedFlag { name, takes_value, reason, rejected: false }
}

/// Defines a flag that is an error.
pub const fn rejected(name: &'static str, takes_value: bool, reason: &'static str) -> UnsupportedFlag {
    UnsupportedFlag { name, takes_value, reason, rejected: true }
}

/// The set of unsupported Docker flags of one command.
pub trait FlagSet: Clone + Default + Send + Sync + 'static {
    const ALL: &'static [UnsupportedFlag];
}

/// The unsupported flags of `run`, `create` and the commands that create jobs.
#[derive(Clone, Copy, Default)]
pub struct RunFlagSet;

impl FlagSet for RunFlagSet {
    const ALL: &'static [UnsupportedFlag] = &[
        ignored("cgroup-parent", true, "Roost finds containers by their cgroups, and gives them their own"),
        ignored("cpu-rt-period", true, "containers have no real-time share of the processor"),
        ignored("cpu-rt-runtime", true, "containers have no real-time share of the processor"),
        ignored("disable-content-trust", false, "images are identified by the digests of their content"),
        ignored("kernel-memory", true, "the kernel counts its own memory with the rest"),
        ignored("link-local-ip", true, "a container has one address, which is reachable throughout the cluster"),
        ignored("mac-address", true, "a container's MAC address is derived from its IP address"),
        rejected("ip6", true, "a container's IPv6 address follows from its IPv4 address, which --ip sets"),
    ];
}

/// The unsupported flags of `rm`.
#[derive(Clone, Copy, Default)]
pub struct RmFlagSet;

impl FlagSet for RmFlagSet {
    const ALL: &'static [UnsupportedFlag] =
        &[rejected("link", false, "a link is only a name inside the linking container, and is removed with that container")];
}

/// The unsupported flags of `build`.
#[derive(Clone, Copy, Default)]
pub struct BuildFlagSet;

impl FlagSet for BuildFlagSet {
    const ALL: &'static [UnsupportedFlag] = &[
        ignored("builder", true, "the cluster is the builder"),
        ignored("cache-from", true, "the cluster caches every step that it has built"),
        ignored("cache-to", true, "the cluster caches every step that it has built"),
        ignored("cgroup-parent", true, "Roost finds containers by their cgroups, and gives them their own"),
        ignored("compress", false, "the build context is sent as it is read"),
        ignored("provenance", true, "images have no attestations"),
        ignored("sbom", true, "images have no attestations"),
        ignored("squash", false, "each step is a layer, which other images share"),
    ];
}

/// The unsupported flags of `network create`.
#[derive(Clone, Copy, Default)]
pub struct NetworkFlagSet;

impl FlagSet for NetworkFlagSet {
    const ALL: &'static [UnsupportedFlag] =
        &[ignored("attachable", false, "every container can join it"), ignored("label", true, "networks have no labels")];
}

/// The unsupported flags of `pull` and `push`.
#[derive(Clone, Copy, Default)]
pub struct PullFlagSet;

impl FlagSet for PullFlagSet {
    const ALL: &'static [UnsupportedFlag] =
        &[ignored("disable-content-trust", false, "images are identified by the digests of their content")];
}

/// Clap arguments that accept the flags in the set `F` as hidden flags, and record which of them the user passed.
#[derive(Clone, Default)]
pub struct IgnoredFlags<F>(Vec<&'static UnsupportedFlag>, std::marker::PhantomData<F>);

impl<F: FlagSet> IgnoredFlags<F> {
    /// Fails on the first rejected flag. If there is none, prints a note for each ignored flag.
    pub fn report(&self) -> Result<()> {
        if let Some(flag) = self.0.iter().find(|flag| flag.rejected) {
            return Err(Error::usage(format!("--{} is not possible: {}", flag.name, flag.reason)));
        }
        self.0.iter().for_each(|flag| message::note(&format!("--{} has no effect: {}", flag.name, flag.reason)));
        Ok(())
    }
}

fn short(flag: &UnsupportedFlag) -> Option<char> {
    flag.name.chars().next().filter(|_| ["link", "tty", "force"].contains(&flag.name))
}

impl<F: FlagSet> Args for IgnoredFlags<F> {
    fn augment_args(command: Command) -> Command {
        let arg = |flag: &UnsupportedFlag| {
            let action = if flag.takes_value { ArgAction::Append } else { ArgAction::SetTrue };
            Arg::new(flag.name).long(flag.name).short(short(flag)).action(action).hide(true)
        };
        command.args(F::ALL.iter().map(arg))
    }
    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<F: FlagSet> FromArgMatches for IgnoredFlags<F> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |flag: &&UnsupportedFlag| matches.value_source(flag.name) == Some(clap::parser::ValueSource::CommandLine);
        Ok(Self(F::ALL.iter().filter(given).collect(), std::marker::PhantomData))
    }
    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|fresh| *self = fresh)
    }
}
