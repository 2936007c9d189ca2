//! Builds the clap definitions of a group's subcommands lazily, only when the command line uses that group.

use clap::{ArgMatches, Command, Error, FromArgMatches, Subcommand};

/// A wrapper that defers building a group's subcommands. Clap's own `defer` does not cover groups, and building all definitions
/// takes longer than most commands take to run.
pub struct Deferred<T>(pub T);

impl<T: FromArgMatches> FromArgMatches for Deferred<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        T::from_arg_matches(matches).map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        self.0.update_from_arg_matches(matches)
    }
}

impl<T: Subcommand> Subcommand for Deferred<T> {
    fn augment_subcommands(group: Command) -> Command {
        group.defer(|group| {
            // Preserve the group's help text, which the doc comment of `T` would otherwise replace.
            let about = group.get_about().cloned().unwrap_or_default();
            T::augment_subcommands(group).about(about).long_about(None)
        })
    }

    fn augment_subcommands_for_update(group: Command) -> Command {
        T::augment_subcommands_for_update(group)
    }

    fn has_subcommand(name: &str) -> bool {
        T::has_subcommand(name)
    }
}
