//! Generates the page that lists the one-word ("flat") forms of commands, such as `addjob` for `job add`.

use crate::parser::flat_commands;
use std::{collections::BTreeSet, fmt::Write as _};

const HEAD: &str = "# Flat commands

<!-- Generated. To update: INSTA_UPDATE=always cargo test -p roost-cli reference -->

Roost's commands have the form `resource verb`, such as `job add`. The help and the guides use that form. Many commands also have a flat form of one
word, such as `addjob`. Both forms take the same arguments and flags, and both will keep working.
";

const FLOCKPORT: &str = "## From Flockport

Flockport was a container manager whose commands join the verb and the resource. Roost accepts them so that Flockport's guides and scripts still run,
and forms words for its other resources in the same way. A plural works too, as in `listjobs`. If the binary is installed under the name `flockport`,
it behaves the same. `addb` and `ugradejob` are spelled as they are in Flockport's guide.
";

const DOCKER: &str = "## From Docker

Roost accepts Docker's names for these commands. It also accepts Docker's `container` prefix, as in `container ls`. See
[Coming from Docker](../from-docker.md).
";

const SHORTCUTS: &str = "## Shortcuts\n\nThese leave out the resource or the verb of a frequent command.\n";
const SHORTCUT_WORDS: &[&str] = &["drain", "undrain", "jobs", "servers", "scale", "upgrade"];

fn table<'a>(words: impl Iterator<Item = &'a String>) -> String {
    let all = crate::definition();
    let mut text = "\n| flat form | command |\n|---|---|\n".to_owned();
    for word in words {
        let line = flat_commands::rewrite(vec!["roost".into(), word.into()]);
        let line: Vec<_> = line.iter().skip(1).map(|word| word.to_str().unwrap()).collect();
        // Skip combinations that do not exist, because not every resource has every verb.
        let mut names = line.iter().filter(|word| !word.starts_with('-'));
        if names.try_fold(&all, |command, word| command.find_subcommand(*word)).is_some() {
            writeln!(text, "| `{word}` | `{}` |", line.join(" ")).unwrap();
        }
    }
    text
}

#[test]
fn the_page_lists_every_flat_form() {
    let words: BTreeSet<String> = flat_commands::command_names().into_iter().collect();
    let section = |word: &str| match word {
        word if flat_commands::FROM_DOCKER.contains(&word) => DOCKER,
        word if SHORTCUT_WORDS.contains(&word) => SHORTCUTS,
        _ => FLOCKPORT,
    };
    let sections = [FLOCKPORT, DOCKER, SHORTCUTS]
        .map(|text| format!("\n{text}{}", table(words.iter().filter(|word| section(word) == text))));
    super::check_page("docs/reference/flat-commands.md", &format!("{HEAD}{}", sections.concat()));
}
