//! Docker's flags that have no effect here, or cannot have one. The former are taken, so that lines run as they stand, and said to do
//! nothing; the latter are refused with what to do instead.

use crate::say;
use api::{Error, Result};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

/// One of them.
pub struct Idle {
    /// Without its dashes.
    pub name: &'static str,
    /// It has a value.
    valued: bool,
    /// Goes on after "has no effect: ", or after "is not possible: ".
    pub why: &'static str,
    /// It is refused.
    pub refused: bool,
}

const fn idle(name: &'static str, valued: bool, why: &'static str) -> Idle {
    Idle { name, valued, why, refused: false }
}

const fn refused(name: &'static str, valued: bool, why: &'static str) -> Idle {
    Idle { name, valued, why, refused: true }
}

/// A command that has some.
pub trait Idles: Clone + Default + Send + Sync + 'static {
    /// All of them.
    const ALL: &'static [Idle];
}

/// `run`, `create`, and what makes jobs.
#[derive(Clone, Copy, Default)]
pub struct OfRun;

impl Idles for OfRun {
    const ALL: &'static [Idle] = &[
        idle("cgroup-parent", true, "Roost finds containers by their cgroups, and gives them their own"),
        idle("cpu-rt-period", true, "containers have no real-time share of the processor"),
        idle("cpu-rt-runtime", true, "containers have no real-time share of the processor"),
        idle("disable-content-trust", false, "images are known by the digests of their content"),
        idle("kernel-memory", true, "the kernel counts its own memory with the rest"),
        idle("link-local-ip", true, "a container has one address, which everybody in the cluster reaches"),
        idle("mac-address", true, "a container's link address follows from its address"),
        refused("ip6", true, "a container's IPv6 address follows from its IPv4 address, which --ip sets"),
        refused("use-api-socket", false, "there is no docker here to speak to: mount /run/roost/api.sock with --volume"),
    ];
}

/// `rm`.
#[derive(Clone, Copy, Default)]
pub struct OfRm;

impl Idles for OfRm {
    const ALL: &'static [Idle] = &[refused("link", false, "a link is a name in the container that has it, and goes with it")];
}

/// `build`.
#[derive(Clone, Copy, Default)]
pub struct OfBuild;

impl Idles for OfBuild {
    const ALL: &'static [Idle] = &[
        idle("builder", true, "the cluster is the builder"),
        idle("cache-from", true, "every step that the cluster has done is known to it"),
        idle("cache-to", true, "every step that the cluster has done is known to it"),
        idle("cgroup-parent", true, "Roost finds containers by their cgroups, and gives them their own"),
        idle("compress", false, "the folder is sent as it is read"),
        idle("provenance", true, "images have no attestations"),
        idle("sbom", true, "images have no attestations"),
        idle("squash", false, "each step is a layer, which other images share"),
    ];
}

/// `network create`.
#[derive(Clone, Copy, Default)]
pub struct OfNetwork;

impl Idles for OfNetwork {
    const ALL: &'static [Idle] =
        &[idle("attachable", false, "every container can join it"), idle("label", true, "networks have no labels")];
}

/// `pull` and `push`.
#[derive(Clone, Copy, Default)]
pub struct OfPull;

impl Idles for OfPull {
    const ALL: &'static [Idle] = &[idle("disable-content-trust", false, "images are known by the digests of their content")];
}

/// Those that were given.
#[derive(Clone, Default)]
pub struct Unneeded<F>(Vec<&'static Idle>, std::marker::PhantomData<F>);

impl<F: Idles> Unneeded<F> {
    /// Says it, a line each; refuses the first that cannot be taken.
    pub fn say(&self) -> Result<()> {
        if let Some(flag) = self.0.iter().find(|flag| flag.refused) {
            return Err(Error::usage(format!("--{} is not possible: {}", flag.name, flag.why)));
        }
        self.0.iter().for_each(|flag| say::note(&format!("--{} has no effect: {}", flag.name, flag.why)));
        Ok(())
    }
}

/// The letter that one of them has as well.
fn short(flag: &Idle) -> Option<char> {
    (flag.name == "link").then_some('l')
}

impl<F: Idles> Args for Unneeded<F> {
    fn augment_args(command: Command) -> Command {
        let arg = |flag: &Idle| {
            let action = if flag.valued { ArgAction::Append } else { ArgAction::SetTrue };
            Arg::new(flag.name).long(flag.name).short(short(flag)).action(action).hide(true)
        };
        command.args(F::ALL.iter().map(arg))
    }
    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<F: Idles> FromArgMatches for Unneeded<F> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |flag: &&Idle| matches.value_source(flag.name) == Some(clap::parser::ValueSource::CommandLine);
        Ok(Self(F::ALL.iter().filter(given).collect(), std::marker::PhantomData))
    }
    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|fresh| *self = fresh)
    }
}
