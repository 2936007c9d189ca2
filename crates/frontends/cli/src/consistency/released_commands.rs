//! Tests that every released command, flag and flag value in `compat/commands.txt` still exists. `ROOST_RELEASE=1` adds the
//! current ones to that file.

use clap::{Arg, Command};
use std::{collections::BTreeSet, fs, path::Path};

/// Returns all ways to write an argument: its flags and their aliases, or its position.
fn spellings(arg: &Arg) -> Vec<String> {
    let long = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default()).map(|name| format!("--{name}"));
    let short = arg.get_short().into_iter().chain(arg.get_all_short_aliases().unwrap_or_default()).map(|name| format!("-{name}"));
    long.chain(short).chain(arg.get_index().map(|index| format!("<{index}>"))).collect()
}

/// Adds a line for the command, and for each spelling and allowed value of its arguments, then recurses into its subcommands.
/// Global flags are listed once, for `roost`.
fn collect_lines(command: &Command, name: &str, lines: &mut BTreeSet<String>) {
    lines.insert(name.to_owned());
    for arg in command.get_arguments().filter(|arg| arg.get_id() != "help" && (!arg.is_global_set() || name == "roost")) {
        for spelling in spellings(arg) {
            lines.insert(format!("{name} {spelling}"));
            let choices = arg.get_possible_values();
            let choices = choices.iter().filter(|_| arg.get_action().takes_values()).flat_map(|one| one.get_name_and_aliases());
            lines.extend(choices.map(|choice| format!("{name} {spelling}={choice}")));
        }
    }
    for verb in command.get_subcommands().filter(|verb| verb.get_name() != "help") {
        collect_lines(verb, &format!("{name} {}", verb.get_name()), lines);
        lines.extend(verb.get_all_aliases().map(|alias| format!("{name} {alias}")));
    }
}

/// Whether the command, flag or value in a line of `compat/commands.txt` still exists. Aliases and one-word forms such as
/// `addjob` are resolved as on a real command line.
fn exists(all: &Command, line: &str) -> bool {
    // A flag's value may contain a space.
    let start = [" -", " <"].iter().filter_map(|mark| line.rfind(mark)).max();
    let (words, argument) = start.map_or((line, None), |at| (&line[..at], Some(&line[at + 1..])));
    let words = crate::parser::flat_commands::rewrite(words.split(' ').map(Into::into).collect());
    let mut words = words.iter().skip(1).filter(|word| !word.to_string_lossy().starts_with('-'));
    let Some(command) = words.try_fold(all, |command, word| command.find_subcommand(word)) else { return false };
    let Some(argument) = argument else { return true };
    let (spelling, choice) = argument.split_once('=').map_or((argument, None), |(spelling, choice)| (spelling, Some(choice)));
    // A positional argument that takes any number of words also covers all later positions.
    let covers = |arg: &Arg| {
        spelling.starts_with('<')
            && arg.is_positional()
            && arg.get_num_args().is_some_and(|count| count.max_values() == usize::MAX)
    };
    command.get_arguments().filter(|arg| covers(arg) || spellings(arg).iter().any(|own| own == spelling)).any(|arg| {
        let choices = arg.get_possible_values();
        choice.is_none_or(|choice| choices.is_empty() || choices.iter().any(|own| own.matches(choice, false)))
    })
}

#[test]
fn every_released_command_and_flag_exists() {
    let (all, file) = (crate::definition(), Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../compat/commands.txt"));
    let mut released: BTreeSet<String> = fs::read_to_string(&file).unwrap().lines().map(str::to_owned).collect();
    if std::env::var_os("ROOST_RELEASE").is_some() {
        collect_lines(&all, "roost", &mut released);
        released.extend(
            crate::parser::flat_commands::command_names()
                .iter()
                .map(|word| format!("roost {word}"))
                .filter(|line| exists(&all, line)),
        );
        fs::write(&file, released.iter().map(|line| format!("{line}\n")).collect::<String>()).unwrap();
    }
    assert!(released.len() > 1000, "the list is incomplete");
    let gone: Vec<_> = released.iter().filter(|line| !exists(&all, line)).collect();
    assert!(gone.is_empty(), "a release offered these, so they must keep working: {gone:#?}");
}

#[test]
fn a_command_flag_or_choice_that_does_not_exist_is_noticed() {
    let all = crate::definition();
    for line in ["roost job gone", "roost addgone", "roost job add --gone", "roost job list <9>", "roost job list -o=gone"] {
        assert!(!exists(&all, line), "{line}");
    }
}
