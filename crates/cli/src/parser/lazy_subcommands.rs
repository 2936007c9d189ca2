//! Groups of commands that are defined only when one of them is typed.

use clap::{ArgMatches, Command, Error, FromArgMatches, Subcommand};

/// The commands of a group. Clap's `defer` leaves groups out, and to define all of them takes longer than most commands run.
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
            // The group keeps its help text, whatever comment `T` has.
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
