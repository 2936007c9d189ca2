//! Prints instructions as Dockerfile text, one line each with heredocs below. Parsing the output gives the same instructions.

use crate::{
    dockerfile::{
        Dockerfile, Section,
        instruction::{
            AddInstruction, Argument, CommandLine, CopyInstruction, Files, Healthcheck, HealthcheckTiming, Network, Pair,
            RunInstruction, Verb,
        },
    },
    lexer::{heredoc::Heredoc, lines::DEFAULT_ESCAPE},
    value::duration,
};
use std::fmt::{self, Write as _};

impl fmt::Display for Dockerfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, value) in [("syntax", &self.syntax), ("check", &self.check)] {
            if let Some(value) = value {
                writeln!(f, "# {name}={value}")?;
            }
        }
        if self.escape != DEFAULT_ESCAPE {
            writeln!(f, "# escape={}", self.escape)?;
        }
        for global in &self.globals {
            writeln!(f, "{}", format_instruction(&global.verb, self.escape))?;
        }
        for section in &self.sections {
            writeln!(f, "{}", format_from(section, self.escape))?;
            for instruction in &section.instructions {
                writeln!(f, "{}", format_instruction(&instruction.verb, self.escape))?;
            }
        }
        Ok(())
    }
}

fn format_from(section: &Section, escape: char) -> String {
    let opening = &section.opening;
    let mut line = LineBuilder::new("FROM", escape);
    line.option("platform", opening.platform.as_ref());
    line.rest(&opening.base);
    if let Some(name) = &opening.name {
        line.word("AS");
        line.word(name);
    }
    line.text
}

/// Formats an instruction as Dockerfile text.
pub fn format_instruction(verb: &Verb, escape: char) -> String {
    let simple = |name: &str, words: &[String]| {
        let mut line = LineBuilder::new(name, escape);
        line.rest(&words.join(" "));
        line.text
    };
    match verb {
        Verb::Add(adding) => format_add(adding, escape),
        Verb::Arg(arguments) => simple("ARG", &arguments.iter().map(format_argument).collect::<Vec<_>>()),
        Verb::Cmd(line) => simple("CMD", &[format_command(line)]),
        Verb::Copy(copying) => format_copy(copying, escape),
        Verb::Entrypoint(line) => simple("ENTRYPOINT", &[format_command(line)]),
        Verb::Env(pairs) => simple("ENV", &pairs.iter().map(format_pair).collect::<Vec<_>>()),
        Verb::Expose(words) => simple("EXPOSE", words),
        Verb::Healthcheck(check) => format_healthcheck(check, escape),
        Verb::Label(pairs) => simple("LABEL", &pairs.iter().map(format_pair).collect::<Vec<_>>()),
        Verb::Maintainer(text) => simple("MAINTAINER", std::slice::from_ref(text)),
        Verb::Onbuild(text) => simple("ONBUILD", std::slice::from_ref(text)),
        Verb::Run(running) => format_run(running, escape),
        Verb::Shell(words) => simple("SHELL", &[format_list(words)]),
        Verb::StopSignal(text) => simple("STOPSIGNAL", std::slice::from_ref(text)),
        Verb::User(text) => simple("USER", std::slice::from_ref(text)),
        Verb::Volume(paths) => simple("VOLUME", &[format_list(paths)]),
        Verb::Workdir(text) => simple("WORKDIR", std::slice::from_ref(text)),
    }
}

struct LineBuilder {
    text: String,
    escape: char,
}

impl LineBuilder {
    fn new(name: &str, escape: char) -> Self {
        Self { text: name.to_owned(), escape }
    }

    fn word(&mut self, word: &str) {
        self.text.push(' ');
        self.text.push_str(word);
    }

    /// Appends the text that follows the flags. If it looks like a flag, `--` is inserted before it.
    fn rest(&mut self, text: &str) {
        if text.starts_with("--") {
            self.word("--");
        }
        self.word(text);
    }

    /// Appends `--name=value`, and escapes special characters in the value.
    fn flag(&mut self, name: &str, value: &str) {
        let mut quoted = String::new();
        let special = |c: char| matches!(c, '"' | '\'') || c.is_whitespace() || c == self.escape;
        for c in value.chars() {
            if special(c) {
                quoted.push(self.escape);
            }
            quoted.push(c);
        }
        self.word(&format!("--{name}={quoted}"));
    }

    fn option(&mut self, name: &str, value: Option<&String>) {
        if let Some(value) = value {
            self.flag(name, value);
        }
    }

    fn switch(&mut self, name: &str, on: Option<bool>) {
        if let Some(on) = on {
            self.flag(name, if on { "true" } else { "false" });
        }
    }

    fn heredocs(&mut self, heredocs: &[Heredoc]) {
        for heredoc in heredocs {
            // Writing to a `String` cannot fail.
            let _ = write!(self.text, "\n{}{}", heredoc.content, heredoc.name);
        }
    }
}

/// Formats `words` as a JSON list.
fn format_list(words: &[String]) -> String {
    let words: Vec<String> = words.iter().map(|word| serde_json::Value::from(word.as_str()).to_string()).collect();
    format!("[{}]", words.join(", "))
}

fn format_command(line: &CommandLine) -> String {
    match line {
        CommandLine::Exec(words) => format_list(words),
        CommandLine::Shell(text) => text.clone(),
    }
}

fn format_argument(argument: &Argument) -> String {
    argument.default.as_ref().map_or_else(|| argument.name.clone(), |default| format!("{}={default}", argument.name))
}

/// Formats one `ENV` or `LABEL` pair. The legacy form without `=` gets two spaces, because a name that ends in the escape
/// character would escape the first space.
fn format_pair(pair: &Pair) -> String {
    format!("{}{}{}", pair.name, if pair.legacy { "  " } else { "=" }, pair.value)
}

fn format_run(running: &RunInstruction, escape: char) -> String {
    let mut line = LineBuilder::new("RUN", escape);
    running.mounts.iter().for_each(|mount| line.flag("mount", mount));
    match running.network {
        Network::Default => {}
        Network::None => line.flag("network", "none"),
        Network::Host => line.flag("network", "host"),
    }
    line.rest(&format_command(&running.line));
    line.heredocs(&running.heredocs);
    line.text
}

fn format_copy(copying: &CopyInstruction, escape: char) -> String {
    let mut line = LineBuilder::new("COPY", escape);
    line.option("from", copying.from.as_ref());
    line.switch("parents", copying.parents.then_some(true));
    format_files(line, &copying.files)
}

fn format_add(adding: &AddInstruction, escape: char) -> String {
    let mut line = LineBuilder::new("ADD", escape);
    line.option("checksum", adding.checksum.as_ref());
    line.switch("keep-git-dir", adding.keep_git_dir);
    line.switch("unpack", adding.unpack);
    format_files(line, &adding.files)
}

/// Formats the flags and paths of `COPY` or `ADD`. Paths are written as plain words if possible, and otherwise as a JSON list.
/// With heredocs they are always plain words, because the JSON form does not support heredocs.
fn format_files(mut line: LineBuilder, files: &Files) -> String {
    line.option("chown", files.owner.as_ref());
    line.option("chmod", files.mode.as_ref());
    line.switch("link", files.link.then_some(true));
    files.excludes.iter().for_each(|pattern| line.flag("exclude", pattern));
    let all: Vec<String> = files.sources.iter().chain([&files.to]).cloned().collect();
    let words = !files.inline.is_empty() || all.iter().all(|word| is_word(word));
    if words {
        // Write the heredoc markers first, so that an unclosed quote in a source path cannot hide them.
        let words: Vec<String> = files.inline.iter().map(format_marker).chain(all).collect();
        line.rest(&words.join(" "));
    } else {
        line.word(&format_list(&all));
    }
    line.heredocs(&files.inline);
    line.text
}

fn is_word(text: &str) -> bool {
    !text.is_empty()
        && !text.contains(|c: char| c.is_whitespace() || c.is_control() || matches!(c, '"' | '<'))
        && !text.starts_with('[')
}

/// Formats a heredoc's marker (`<<name`), with quotes or escapes where needed.
fn format_marker(heredoc: &Heredoc) -> String {
    let mut word = String::from(if heredoc.chomp { "<<-" } else { "<<" });
    let name: String =
        heredoc.name.chars().flat_map(|c| matches!(c, '"' | '\'' | '\\').then_some('\\').into_iter().chain([c])).collect();
    word.push_str(&name);
    if !heredoc.expand {
        word.push_str("\"\"");
    }
    word
}

fn format_healthcheck(check: &Healthcheck, escape: char) -> String {
    let Healthcheck::Command { line: command_line, times } = check else { return "HEALTHCHECK NONE".to_owned() };
    let mut line = LineBuilder::new("HEALTHCHECK", escape);
    let HealthcheckTiming { interval, timeout, start_period, start_interval, retries } = *times;
    let spans =
        [("interval", interval), ("timeout", timeout), ("start-period", start_period), ("start-interval", start_interval)];
    for (name, span) in spans {
        if span > 0 {
            line.flag(name, &duration::format_duration(span));
        }
    }
    if retries > 0 {
        line.flag("retries", &retries.to_string());
    }
    line.word("CMD");
    line.word(&format_command(command_line));
    line.text
}
