//! Docker compatibility. This file parses `run` and `create` in Docker's argument order: flags, then the image, then the
//! container's command, which may include words that start with a dash. Performs no I/O.

#[cfg(test)]
mod flag_table;
pub mod ignored_flags;

use crate::parser::flat_commands::command_index;
use clap::{Arg, Command};
use std::ffi::OsString;

/// The commands whose flags end at the first positional argument.
const DOCKER_ORDER_COMMANDS: [&str; 2] = ["run", "create"];

/// Rewrites a `run` or `create` command line for clap: inserts `--` after the flags, and normalises forms such as `--rm=true`.
/// Other command lines are returned unchanged.
pub fn normalise_args(args: Vec<OsString>) -> Vec<OsString> {
    let verb = command_index(&args);
    if !args.get(verb).is_some_and(|word| DOCKER_ORDER_COMMANDS.iter().any(|verb| word == verb)) {
        return args;
    }
    let texts: Option<Vec<String>> = args[verb + 1..].iter().map(|word| word.to_str().map(str::to_owned)).collect();
    let Some(texts) = texts else { return args };
    let Some(command) = args[verb].to_str().and_then(crate::subcommand_definition) else { return args };
    let SplitArgs { flags, words } = split(&texts, &command, UnknownFlag::AsFlag);
    let head = args.into_iter().take(verb + 1);
    let mark = (!words.is_empty()).then(|| "--".to_owned());
    head.chain(flags.into_iter().chain(mark).chain(words).map(OsString::from)).collect()
}

/// Returns the flags of a command line that [`normalise_args`] has rewritten.
pub fn extract_flags(args: &[OsString]) -> Vec<String> {
    let behind = args.iter().skip(command_index(args) + 1);
    behind.take_while(|word| *word != "--").filter_map(|word| word.to_str().map(str::to_owned)).collect()
}

/// How [`split`] treats an unknown flag.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum UnknownFlag {
    /// Treat it as a flag, so that the parser reports it.
    AsFlag,
    /// Treat it as the first word of the container's command. Only the first release's flags count as known.
    AsPositional,
}

/// A command line split into its leading flags and the remaining arguments.
#[derive(Debug, PartialEq, Eq)]
pub struct SplitArgs {
    /// The flags, including their values.
    pub flags: Vec<String>,
    /// The remaining arguments, starting with the first one that is neither a flag nor a flag's value.
    pub words: Vec<String>,
}

/// Splits the leading flags from the rest of the arguments.
pub fn split(args: &[String], command: &Command, unknown: UnknownFlag) -> SplitArgs {
    let (mut flags, mut at) = (Vec::new(), 0);
    while let Some(word) = args.get(at) {
        if word == "--" {
            at += 1;
            break;
        }
        let flag = classify_flag(word, command, if unknown == UnknownFlag::AsPositional { may_follow_image } else { |_| true });
        if !word.starts_with('-') || word == "-" || (matches!(flag, Flag::Unknown) && unknown == UnknownFlag::AsPositional) {
            break;
        }
        at += 1;
        let next = args.get(at);
        match flag {
            Flag::Off => {}
            Flag::Complete | Flag::Unknown => flags.push(word.clone()),
            Flag::On(name) => flags.push(name),
            Flag::NeedsValue => {
                flags.push(word.clone());
                flags.extend(next.cloned());
                at += 1;
            }
            // The flag's value is optional, so consume the next word only if it is one of the allowed values.
            Flag::OptionalValue(values) => match next.filter(|next| values.contains(next)) {
                Some(value) => {
                    flags.push(format!("{word}={value}"));
                    at += 1;
                }
                None => flags.push(word.clone()),
            },
        }
    }
    SplitArgs { flags, words: args[at.min(args.len())..].to_vec() }
}

/// Whether a word selects a project. After the image, it is an argument of the container's program.
pub fn is_project_flag(word: &str) -> bool {
    matches!(word.split('=').next(), Some("--project" | "--all-projects"))
}

/// Whether Roost reads this spelling of a flag after the image of a named container.
///
/// The first release passed every word there that it did not know to the container's program. Its flags are therefore the only
/// ones, and the file never changes: a new flag, alias or letter goes before the name.
fn may_follow_image(flag: &str) -> bool {
    include_str!("first_release_flags.txt").split_whitespace().any(|known| known == flag)
}

/// The classification of an argument that starts with a dash.
enum Flag {
    /// A flag that needs no further argument.
    Complete,
    /// A boolean flag such as `--rm=true`. Holds its plain form, `--rm`.
    On(String),
    /// A boolean flag such as `--rm=false`, which is dropped.
    Off,
    /// A flag whose value is the next argument.
    NeedsValue,
    /// A flag with an optional value. The next argument is its value if it is in this list.
    OptionalValue(Vec<String>),
    Unknown,
}

fn classify_flag(word: &str, command: &Command, is_allowed: fn(&str) -> bool) -> Flag {
    match word.strip_prefix("--") {
        Some(long) => {
            let (name, value) = long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value)));
            let found = command.get_arguments().find(|arg| {
                arg.get_long_and_visible_aliases().into_iter().flatten().any(|known| known == name) || has_alias(arg, name)
            });
            found.filter(|_| is_allowed(&format!("--{name}"))).map_or(Flag::Unknown, |arg| self::classify_long(arg, name, value))
        }
        None => classify_short(word.strip_prefix('-').unwrap_or_default(), command, is_allowed),
    }
}

fn has_alias(arg: &Arg, name: &str) -> bool {
    arg.get_all_aliases().is_some_and(|aliases| aliases.contains(&name))
}

fn classify_long(arg: &Arg, name: &str, value: Option<&str>) -> Flag {
    match (takes_value(arg), value) {
        (true, Some(_)) => Flag::Complete,
        (true, None) if arg.is_require_equals_set() => {
            Flag::OptionalValue(arg.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect())
        }
        (true, None) => Flag::NeedsValue,
        (false, None) => Flag::Complete,
        (false, Some("true" | "1")) => Flag::On(format!("--{name}")),
        (false, Some("false" | "0")) => Flag::Off,
        (false, Some(_)) => Flag::Complete,
    }
}

/// Classifies one or more combined short flags, as in `-it`, `-itp 8080:80`, `-p8080:80` or `-t=false`.
fn classify_short(letters: &str, command: &Command, is_allowed: fn(&str) -> bool) -> Flag {
    let find = |letter| command.get_arguments().find(|arg| arg.get_short() == Some(letter) && is_allowed(&format!("-{letter}")));
    if let Some((letter, value)) = letters.split_once('=')
        && letter.len() == 1
        && let Some(arg) = letter.chars().next().and_then(find)
        && !takes_value(arg)
    {
        return match value {
            "true" | "1" => Flag::On(format!("-{letter}")),
            "false" | "0" => Flag::Off,
            _ => Flag::Complete,
        };
    }
    for (at, letter) in letters.char_indices() {
        let Some(arg) = find(letter) else { return Flag::Unknown };
        if takes_value(arg) {
            return if at + letter.len_utf8() == letters.len() { Flag::NeedsValue } else { Flag::Complete };
        }
    }
    if letters.is_empty() { Flag::Unknown } else { Flag::Complete }
}

fn takes_value(arg: &Arg) -> bool {
    arg.get_action().takes_values()
}

/// The form of the positional arguments of `run` and `create`, which determines which of them is the image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Docker's form: the image, then the command.
    Image,
    /// Roost's short form: the container's name, the image, then the command.
    Named,
    /// Either word could be the image, and the cluster has neither. A registry must be queried to decide.
    Ambiguous,
}

/// Determines the form from the first two positional arguments. `known` holds, for each of them, whether the cluster has an image
/// of that name.
pub fn guess_form(first: &str, second: Option<&str>, known: [bool; 2]) -> Form {
    let Some(second) = second else { return Form::Image };
    let image = |text: &str| api::image::normalise(text).is_ok() && !text.chars().any(|c| c.is_ascii_uppercase());
    let name = first.rsplit(':').next().unwrap_or(first);
    if known[1] && !known[0] && (!image(first) || is_instance(name)) {
        // The first word cannot be an image, so treat it as a container name, even if it is not a valid one.
        return Form::Named;
    }
    if api::Name::parse("container", name).is_err() || !image(second) {
        return Form::Image;
    }
    match known {
        [true, _] => Form::Image,
        [false, true] => Form::Named,
        // The second word has a tag, a digest or a slash, so it looks like an image and not like a program.
        [false, false] if second.contains([':', '@']) || second.trim_start_matches("./").contains('/') => Form::Named,
        [false, false] => Form::Ambiguous,
    }
}

/// Whether the name has the form of a job instance, such as `web/3`. Such a name is not treated as an image.
fn is_instance(name: &str) -> bool {
    name.rsplit_once('/').is_some_and(|(_, slot)| !slot.is_empty() && slot.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Whether a word is so similar to one of the command's long flags that it is probably a typing error.
pub fn is_mistyped_flag(word: &str, command: &Command) -> bool {
    let tried = command.clone().try_get_matches_from(["", word]);
    let suggested = tried.err().and_then(|error| error.get(clap::error::ContextKind::SuggestedArg).map(ToString::to_string));
    word.starts_with("--") && suggested.is_some_and(|flag| may_follow_image(&flag))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn normalised(line: &str) -> String {
        let args = line.split(' ').map(OsString::from).collect();
        let words: Vec<_> = normalise_args(args).into_iter().map(|word| word.to_string_lossy().into_owned()).collect();
        words.join(" ")
    }

    #[test]
    fn everything_after_the_image_is_the_command() {
        for (typed, meant) in [
            ("roost run nginx -g daemon", "roost run -- nginx -g daemon"),
            ("roost run -it --rm alpine sh -c ls", "roost run -it --rm -- alpine sh -c ls"),
            ("roost run -d -p 80:80 --name=web nginx -p 1", "roost run -d -p 80:80 --name=web -- nginx -p 1"),
            ("roost run -dp 80:80 nginx", "roost run -dp 80:80 -- nginx"),
            ("roost run -p80:80 nginx", "roost run -p80:80 -- nginx"),
            ("roost run --rm=true --init=false -t=false alpine ls", "roost run --rm -- alpine ls"),
            ("roost run --userns host alpine ls", "roost run --userns=host -- alpine ls"),
            ("roost run --userns alpine ls", "roost run --userns -- alpine ls"),
            ("roost run -d c1 tiny -- /bin/sleep 9", "roost run -d -- c1 tiny -- /bin/sleep 9"),
            ("roost --socket /a run alpine -x", "roost --socket /a run -- alpine -x"),
            ("roost create --name a alpine -x", "roost create --name a -- alpine -x"),
            ("roost run --nope alpine", "roost run --nope -- alpine"),
            ("roost run --help", "roost run --help"),
            ("roost exec c1 run -x", "roost exec c1 run -x"),
            ("roost start run", "roost start run"),
        ] {
            assert_eq!(normalised(typed), meant, "{typed}");
        }
    }

    #[test]
    fn the_image_is_distinguished_from_the_name() {
        for (first, second, known, form) in [
            ("nginx", "", [false; 2], Form::Image),
            ("alpine", "ls", [true, false], Form::Image),
            ("python", "python", [true, true], Form::Image),
            ("web", "nginx", [false, true], Form::Named),
            ("web", "nginx:1.29", [false; 2], Form::Named),
            ("web", "team/nginx", [false; 2], Form::Named),
            ("s2:web", "nginx", [false, true], Form::Named),
            ("team/web", "nginx", [false, true], Form::Image),
            ("web/3", "nginx", [false, true], Form::Named),
            ("Web", "nginx", [false, true], Form::Named),
            ("Web", "sh", [false; 2], Form::Image),
            ("alpine:3.20", "sh", [false; 2], Form::Image),
            ("s2:web", "sh", [false; 2], Form::Ambiguous),
            ("alpine", "/bin/sh", [false; 2], Form::Image),
            ("alpine", "-x", [false; 2], Form::Image),
            ("alpine", "sh", [false; 2], Form::Ambiguous),
        ] {
            let second = Some(second).filter(|second| !second.is_empty());
            assert_eq!(super::guess_form(first, second, known), form, "{first} {second:?}");
        }
    }

    #[test]
    fn a_project_or_identity_flag_after_the_image_is_for_the_program() {
        let run = crate::subcommand_definition("run").unwrap();
        for word in ["--project", "--project=x", "--all-projects", "--project-id", "--identity", "--identity-file"] {
            let line = ["-d", word, "x"].map(str::to_owned);
            assert_eq!(split(&line, &run, UnknownFlag::AsPositional).words, [word, "x"]);
            assert!(!is_mistyped_flag(word, &run), "{word}");
        }
        assert_eq!(normalised("roost run --project x web"), "roost run --project x -- web");
    }

    #[test]
    fn a_new_flag_takes_no_argument_of_the_program() {
        let mut run = Command::new("run")
            .arg(Arg::new("detach").short('d').action(clap::ArgAction::SetTrue))
            .arg(Arg::new("memory").long("memory").alias("ram"))
            .arg(Arg::new("datadir").short('D').long("datadir"));
        run.build();
        for word in ["--datadir", "--datadir=x", "--datadirs", "-D", "-dD", "--ram"] {
            let line = ["-d", "--memory", "1G", word, "x"].map(str::to_owned);
            assert_eq!(split(&line, &run, UnknownFlag::AsPositional).words, [word, "x"]);
            assert!(!is_mistyped_flag(word, &run), "{word}");
            assert!(split(&line, &run, UnknownFlag::AsFlag).flags.iter().any(|flag| flag == word), "{word}");
        }
    }

    #[test]
    fn the_flags_after_the_image_never_change() {
        assert_eq!(include_str!("first_release_flags.txt").split_whitespace().count(), 139);
    }

    #[test]
    fn mistyped_flags_are_detected() {
        let run = crate::subcommand_definition("run").unwrap();
        for (word, slip) in [("--memry", true), ("--memry=4M", true), ("--datadir", false), ("-x", false), ("sh", false)] {
            assert_eq!(is_mistyped_flag(word, &run), slip, "{word}");
        }
    }
}
