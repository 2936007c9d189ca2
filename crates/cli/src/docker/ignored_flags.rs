//! Docker's flags that have no effect here, or cannot have one. The former are taken, so that lines run as they stand, and said to do
//! nothing; the latter are refused with what to do instead.

use crate::output::message;
use api::{Error, Result};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

/// One of them.
pub struct UnsupportedFlag {
    /// Without its dashes.
    pub name: &'static str,
    /// It has a value.
    takes_value: bool,
    /// Goes on after "has no effect: ", or after "is not possible: ".
    pub reason: &'static str,
    /// It is refused.
    pub rejected: bool,
}

const fn ignored(name: &'static str, takes_value: bool, reason: &'static str) -> UnsupportedFlag {
    UnsupportedFlag { name, takes_value, reason, rejected: false }
}

const fn rejected(name: &'static str, takes_value: bool, reason: &'static str) -> UnsupportedFlag {
    UnsupportedFlag { name, takes_value, reason, rejected: true }
}

/// A command that has some.
pub trait FlagSet: Clone + Default + Send + Sync + 'static {
    /// All of them.
    const ALL: &'static [UnsupportedFlag];
}

/// `run`, `create`, and what makes jobs.
#[derive(Clone, Copy, Default)]
pub struct RunFlagSet;

impl FlagSet for RunFlagSet {
    const ALL: &'static [UnsupportedFlag] = &[
        ignored("cgroup-parent", true, "Roost finds containers by their cgroups, and gives them their own"),
        ignored("cpu-rt-period", true, "containers have no real-time share of the processor"),
        ignored("cpu-rt-runtime", true, "containers have no real-time share of the processor"),
        ignored("disable-content-trust", false, "images are known by the digests of their content"),
        ignored("kernel-memory", true, "the kernel counts its own memory with the rest"),
        ignored("link-local-ip", true, "a container has one address, which everybody in the cluster reaches"),
        ignored("mac-address", true, "a container's link address follows from its address"),
        rejected("ip6", true, "a container's IPv6 address follows from its IPv4 address, which --ip sets"),
        rejected("use-api-socket", false, "there is no docker here to speak to: mount /run/roost/api.sock with --volume"),
    ];
}

/// `rm`.
#[derive(Clone, Copy, Default)]
pub struct RmFlagSet;

impl FlagSet for RmFlagSet {
    const ALL: &'static [UnsupportedFlag] =
        &[rejected("link", false, "a link is a name in the container that has it, and goes with it")];
}

/// `build`.
#[derive(Clone, Copy, Default)]
pub struct BuildFlagSet;

impl FlagSet for BuildFlagSet {
    const ALL: &'static [UnsupportedFlag] = &[
        ignored("builder", true, "the cluster is the builder"),
        ignored("cache-from", true, "every step that the cluster has done is known to it"),
        ignored("cache-to", true, "every step that the cluster has done is known to it"),
        ignored("cgroup-parent", true, "Roost finds containers by their cgroups, and gives them their own"),
        ignored("compress", false, "the folder is sent as it is read"),
        ignored("provenance", true, "images have no attestations"),
        ignored("sbom", true, "images have no attestations"),
        ignored("squash", false, "each step is a layer, which other images share"),
    ];
}

/// `network create`.
#[derive(Clone, Copy, Default)]
pub struct NetworkFlagSet;

impl FlagSet for NetworkFlagSet {
    const ALL: &'static [UnsupportedFlag] =
        &[ignored("attachable", false, "every container can join it"), ignored("label", true, "networks have no labels")];
}

/// `pull` and `push`.
#[derive(Clone, Copy, Default)]
pub struct PullFlagSet;

impl FlagSet for PullFlagSet {
    const ALL: &'static [UnsupportedFlag] =
        &[ignored("disable-content-trust", false, "images are known by the digests of their content")];
}

/// Those that were given.
#[derive(Clone, Default)]
pub struct IgnoredFlags<F>(Vec<&'static UnsupportedFlag>, std::marker::PhantomData<F>);

impl<F: FlagSet> IgnoredFlags<F> {
    /// Says it, a line each; refuses the first that cannot be taken.
    pub fn report(&self) -> Result<()> {
        if let Some(flag) = self.0.iter().find(|flag| flag.rejected) {
            return Err(Error::usage(format!("--{} is not possible: {}", flag.name, flag.reason)));
        }
        self.0.iter().for_each(|flag| message::note(&format!("--{} has no effect: {}", flag.name, flag.reason)));
        Ok(())
    }
}

/// The letter that one of them has as well.
fn short(flag: &UnsupportedFlag) -> Option<char> {
    (flag.name == "link").then_some('l')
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
