//! Tab completion. The scripts in `dist/completion` call the binary with the words typed so far, and show the lines that it prints.

mod names;

use crate::{
    client::connect,
    parser::{flat_commands, help},
};
use clap::{Arg, Command, builder::StyledStr};
use std::{ffi::OsString, process::ExitCode, time::Duration};

/// The exit code that makes the shell complete file names.
const COMPLETE_FILES_EXIT_CODE: u8 = 3;
/// The timeout for querying the cluster, chosen so that a completion takes at most 150 ms.
const QUERY_TIMEOUT: Duration = Duration::from_millis(100);
/// The environment variable that overrides [`QUERY_TIMEOUT`], for a manager with high latency.
const TIMEOUT_VARIABLE: &str = "ROOST_COMPLETE_TIMEOUT";

/// Prints the candidates for the last word, each with an optional description after a tab. Never prints an error.
pub async fn complete(mut words: Vec<OsString>) -> ExitCode {
    let word = words.pop().unwrap_or_default().to_string_lossy().into_owned();
    let words: Vec<String> =
        flat_commands::rewrite(words).iter().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    // Build the clap definition of only the command that was typed.
    let (root, skip) = words
        .first()
        .and_then(|verb| crate::subcommand_definition(verb))
        .map_or_else(|| (crate::definition(), 0), |one| (one, 1));
    let mut place = CursorState::new(&root, skip == 1);
    words.iter().skip(skip).for_each(|word| place.consume(word));
    let (prefix, start) = match word.split_once('=').filter(|_| word.starts_with("--")) {
        Some((flag, value)) => {
            place.consume(flag);
            (format!("{flag}="), value)
        }
        None => (String::new(), word.as_str()),
    };
    let Some(candidates) = place.candidates(start).await else { return ExitCode::from(COMPLETE_FILES_EXIT_CODE) };
    let lines: String =
        candidates.iter().filter(|line| line.starts_with(start)).map(|line| format!("{prefix}{line}\n")).collect();
    let _ = crate::print(&lines);
    ExitCode::SUCCESS
}

/// The parser state at the cursor: the current subcommand, and the kind of argument that comes next.
struct CursorState<'a> {
    command: &'a Command,
    path: Vec<&'a str>,
    /// The number of positional arguments before the cursor.
    position: usize,
    /// The flag whose value comes next.
    flag: Option<&'a Arg>,
    /// The global flags before the cursor, which select the cluster to query.
    globals: Vec<String>,
    /// Whether `--` comes before the cursor.
    escaped: bool,
}

impl<'a> CursorState<'a> {
    fn new(command: &'a Command, is_verb: bool) -> Self {
        let path = is_verb.then(|| command.get_name()).into_iter().collect();
        Self { command, path, position: 0, flag: None, globals: Vec::new(), escaped: false }
    }

    fn consume(&mut self, word: &str) {
        if let Some(flag) = self.flag.take() {
            self.globals.extend(flag.get_long().filter(|_| flag.is_global_set()).map(|long| format!("--{long}={word}")));
        } else if word == "--" {
            self.escaped = true;
        } else if word.starts_with('-') {
            self.consume_flag(word);
        } else if let Some(below) = self.command.find_subcommand(word).filter(|_| self.position == 0) {
            self.command = below;
            self.path.push(below.get_name());
        } else {
            self.position += 1;
        }
    }

    fn consume_flag(&mut self, word: &str) {
        let command = self.command;
        let valued = || command.get_arguments().filter(|arg| arg.get_num_args().is_some_and(|count| count.min_values() > 0));
        let found = match word.strip_prefix("--") {
            Some(long) => {
                let (name, value) = long.split_once('=').unwrap_or((long, ""));
                valued().find(|arg| arg.get_long() == Some(name)).map(|arg| (arg, value))
            }
            None => word.char_indices().find_map(|(at, short)| {
                valued().find(|arg| arg.get_short() == Some(short)).map(|arg| (arg, &word[at + short.len_utf8()..]))
            }),
        };
        let Some((flag, value)) = found else { return };
        self.flag = Some(flag);
        if !value.is_empty() {
            self.consume(value);
        }
    }

    /// Returns the completions for a word that begins with `start`, or `None` if the shell should complete file names.
    async fn candidates(&self, start: &str) -> Option<Vec<String>> {
        if self.escaped {
            return None;
        }
        if let Some(flag) = self.flag {
            return self.values(flag, start).await;
        }
        if start.starts_with('-') {
            let flags = self.command.get_arguments().filter(|arg| !arg.is_hide_set());
            return Some(
                flags.filter_map(|arg| Some(with_description(&format!("--{}", arg.get_long()?), arg.get_help()))).collect(),
            );
        }
        let verbs = self.command.get_subcommands().filter(|below| self.position == 0 && !below.is_hide_set());
        let mut all: Vec<_> = verbs.map(|below| with_description(below.get_name(), below.get_about())).collect();
        if self.path == ["help"] && self.position == 0 {
            all.extend(help::topic_names().map(str::to_owned));
        }
        match self.positional() {
            Some(arg) if all.is_empty() => return self.values(arg, start).await,
            Some(arg) => all.extend(self.values(arg, start).await.unwrap_or_default()),
            None => {}
        }
        Some(all)
    }

    fn positional(&self) -> Option<&'a Arg> {
        let repeats = |arg: &Arg| arg.get_num_args().is_some_and(|count| count.max_values() > 1);
        self.command.get_positionals().enumerate().find(|(at, arg)| *at == self.position || repeats(arg)).map(|(_, arg)| arg)
    }

    async fn values(&self, arg: &Arg, start: &str) -> Option<Vec<String>> {
        let fixed = arg.get_possible_values();
        if !fixed.is_empty() {
            return Some(
                fixed
                    .iter()
                    .filter(|value| !value.is_hide_set())
                    .map(|value| with_description(value.get_name(), value.get_help()))
                    .collect(),
            );
        }
        let lists = names::list_paths(&self.path, arg)?;
        let told = std::env::var(TIMEOUT_VARIABLE).ok().and_then(|text| text.parse::<api::Span>().ok());
        let asked =
            tokio::time::timeout(told.map_or(QUERY_TIMEOUT, |span| span.duration()), self.fetch_names(&lists, start)).await;
        Some(asked.ok().flatten().unwrap_or_default())
    }

    async fn fetch_names(&self, lists: &[String], start: &str) -> Option<Vec<String>> {
        // Only the global flags are needed, but the parser requires a command, so use `version`.
        let line = ["roost", "version"].into_iter().chain(self.globals.iter().map(String::as_str));
        let client = connect::client(&crate::parse_canonical(line.map(OsString::from).collect()).ok()?.global).ok()?;
        Some(names::fetch(&client, lists, start).await)
    }
}

fn with_description(word: &str, help: Option<&StyledStr>) -> String {
    help.and_then(|help| Some(format!("{word}\t{}", help.to_string().lines().next()?))).unwrap_or_else(|| word.to_owned())
}
