//! Generates the command reference from the clap definitions, and tests that the committed page matches. `INSTA_UPDATE=always`
//! rewrites the page.

mod flat_commands;

use clap::{Arg, Command};
use std::{fmt::Write as _, fs, path::Path};

pub const PAGE: &str = "docs/reference/commands.md";

const HEAD: &str = "# Commands

<!-- Generated. To update: INSTA_UPDATE=always cargo test -p roost-cli reference -->

`--help` shows the same text for each command. Write sizes as `512M` or `2G`, and durations as `500ms`, `30s`, `5m` or `7d`. Many commands have a
[flat form](flat-commands.md) as well. See also [exit codes](errors.md).

Every command takes these flags:
";

fn visible(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|one| !one.is_hide_set() && one.get_name() != "help")
}

/// Escapes the characters that Markdown would interpret, except inside code spans.
fn escape_markdown(text: Option<&clap::builder::StyledStr>) -> String {
    let text = text.map(ToString::to_string).unwrap_or_default();
    let escape =
        |(at, part): (usize, &str)| if at % 2 == 0 { part.replace('<', "\\<").replace('*', "\\*") } else { part.to_owned() };
    text.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`")
}

fn row(arg: &Arg) -> String {
    let short = arg.get_long().and(arg.get_short()).map(|short| format!("-{short}, ")).unwrap_or_default();
    let mut help = escape_markdown(arg.get_long_help().or(arg.get_help()));
    if arg.get_action().takes_values() {
        let values = arg.get_possible_values();
        let values: Vec<_> = values.iter().filter(|value| !value.is_hide_set()).map(|value| value.get_name()).collect();
        if !values.is_empty() {
            write!(help, " (values: `{}`)", values.join("`, `")).unwrap();
        }
        if let Some(default) = arg.get_default_values().first() {
            write!(help, " (default: `{}`)", default.to_string_lossy()).unwrap();
        }
    }
    let cells = [format!("`{short}{arg}`"), help].map(|cell| cell.replace('|', "\\|").replace('\n', " "));
    format!("| {} |\n", cells.join(" | "))
}

fn table<'a>(args: impl Iterator<Item = &'a Arg>) -> String {
    let rows: String = args.filter(|arg| !arg.is_hide_set() && arg.get_id() != "help").map(row).collect();
    if rows.is_empty() { rows } else { format!("\n| argument | meaning |\n|---|---|\n{rows}") }
}

fn section(command: &Command, name: &str, page: &mut String) {
    let level = if name.contains(' ') { "###" } else { "##" };
    let about = escape_markdown(command.get_long_about().or(command.get_about()));
    let usage = command.clone().render_usage();
    writeln!(page, "\n{level} {name}\n\n```text\n{usage}\n```\n\n{about}").unwrap();
    for alias in command.get_visible_aliases() {
        writeln!(page, "\nAlias: `{alias}`").unwrap();
    }
    *page += &table(command.get_arguments().filter(|arg| !arg.is_global_set()));
    for verb in visible(command) {
        section(verb, &format!("{name} {}", verb.get_name()), page);
    }
}

fn page() -> String {
    let all = crate::definition();
    let mut page = HEAD.to_owned() + &table(all.get_arguments().filter(|arg| arg.is_global_set()));
    for (title, names) in crate::parser::help::groups() {
        write!(page, "\n| {title} | |\n|---|---|\n").unwrap();
        for command in names.iter().filter_map(|name| all.find_subcommand(name)) {
            writeln!(page, "| [{0}](#{0}) | {1} |", command.get_name(), escape_markdown(command.get_about())).unwrap();
        }
    }
    for command in visible(&all) {
        section(command, command.get_name(), &mut page);
    }
    page
}

/// Asserts that the page at `path` contains exactly `text`. With `INSTA_UPDATE=always`, rewrites the page first.
#[track_caller]
fn check_page(path: &str, text: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(path);
    if std::env::var_os("INSTA_UPDATE").is_some_and(|mode| mode == "always") {
        fs::write(&file, text).unwrap();
    }
    assert!(fs::read_to_string(file).unwrap() == text, "{path} is out of date: run this test with INSTA_UPDATE=always");
}

#[test]
fn the_page_matches_the_command_line() {
    check_page(PAGE, &page());
}
