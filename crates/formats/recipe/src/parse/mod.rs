//! Parses a logical line into an instruction, by dispatching on the instruction's name.

pub mod command;
pub mod files;
pub mod flags;
pub mod from;
pub mod health;
pub mod mount;
pub mod pairs;
pub mod simple;

use crate::{
    dockerfile::instruction::Verb,
    error::Problem,
    lexer::{
        heredoc::Heredoc,
        lines::{self, Line},
        words::{self, SplitLine},
    },
    suggest,
};
use flags::{FlagKind, Flags};
use from::FromInstruction;

/// The instruction names of the Dockerfile language.
pub const INSTRUCTION_NAMES: [&str; 18] = [
    "ADD",
    "ARG",
    "CMD",
    "COPY",
    "ENTRYPOINT",
    "ENV",
    "EXPOSE",
    "FROM",
    "HEALTHCHECK",
    "LABEL",
    "MAINTAINER",
    "ONBUILD",
    "RUN",
    "SHELL",
    "STOPSIGNAL",
    "USER",
    "VOLUME",
    "WORKDIR",
];

/// One parsed logical line of a Dockerfile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ParsedLine {
    /// A `FROM` instruction, which starts a stage.
    From(FromInstruction),
    /// Any instruction other than `FROM`.
    Verb(Verb),
}

/// The input to the parser of one instruction.
#[derive(Clone, Debug)]
pub struct RawInstruction<'a> {
    /// The line, split into the instruction's name, its flags and the rest.
    pub split: SplitLine,
    /// The heredocs that follow the line.
    pub heredocs: &'a [Heredoc],
    pub escape: char,
}

impl RawInstruction<'_> {
    /// Returns an error if the instruction has any flag.
    pub fn reject_flags(&self, instruction: &'static str) -> Result<(), Problem> {
        self.flags(instruction, &[]).map(|_| ())
    }

    /// Parses the instruction's flags, and rejects any that are not in `known`.
    pub fn flags(&self, instruction: &'static str, known: &[(&'static str, FlagKind)]) -> Result<Flags, Problem> {
        Flags::parse(instruction, &self.split.flags, known)
    }

    /// Returns the text after the flags, or an error that shows `example` if it is empty.
    pub fn rest(&self, instruction: &'static str, example: &'static str) -> Result<&str, Problem> {
        if self.split.rest.is_empty() { Err(Problem::MissingArgument { instruction, example }) } else { Ok(&self.split.rest) }
    }
}

/// Parses one logical line of a Dockerfile.
pub fn parse_line(line: &Line, escape: char) -> Result<ParsedLine, Problem> {
    let text = RawInstruction { split: words::split(&line.text, escape), heredocs: &line.heredocs, escape };
    let name = text.split.name.to_ascii_uppercase();
    let verb = match name.as_str() {
        "FROM" => return from::parse_from(&text).map(ParsedLine::From),
        "ADD" => files::parse_add(&text)?,
        "ARG" => pairs::parse_arg(&text)?,
        "CMD" => command::parse_cmd(&text)?,
        "COPY" => files::parse_copy(&text)?,
        "ENTRYPOINT" => command::parse_entrypoint(&text)?,
        "ENV" => pairs::parse_env(&text)?,
        "EXPOSE" => simple::parse_expose(&text)?,
        "HEALTHCHECK" => health::parse_healthcheck(&text)?,
        "LABEL" => pairs::parse_label(&text)?,
        "MAINTAINER" => simple::parse_maintainer(&text)?,
        "ONBUILD" => simple::parse_onbuild(&text)?,
        "RUN" => command::parse_run(&text)?,
        "SHELL" => command::parse_shell(&text)?,
        "STOPSIGNAL" => simple::parse_stop_signal(&text)?,
        "USER" => simple::parse_user(&text)?,
        "VOLUME" => simple::parse_volume(&text)?,
        "WORKDIR" => simple::parse_workdir(&text)?,
        _ => return Err(unknown(&text.split.name, &INSTRUCTION_NAMES)),
    };
    Ok(ParsedLine::Verb(verb))
}

/// The instructions that are not allowed after `ONBUILD`.
const FORBIDDEN_TRIGGERS: [&str; 3] = ["FROM", "MAINTAINER", "ONBUILD"];

/// Parses the argument of `ONBUILD`, which must be exactly one instruction that is not in `FORBIDDEN_TRIGGERS`.
pub fn parse_trigger(text: &str) -> Result<Verb, Problem> {
    let refused = |problem: Problem| Problem::Trigger { text: text.to_owned(), problem: Box::new(problem) };
    let read = lines::read(crate::Kind::Dockerfile, text).map_err(|error| refused(error.problem))?;
    let [one] = read.lines.as_slice() else { return Err(refused(Problem::OneTrigger)) };
    // Check the name before parsing, so that nested `ONBUILD` instructions cannot cause recursion.
    let name = words::split(&one.text, read.escape).name;
    if let Some(word) = FORBIDDEN_TRIGGERS.into_iter().find(|word| name.eq_ignore_ascii_case(word)) {
        return Err(refused(Problem::NoTrigger { word }));
    }
    match parse_line(one, read.escape).map_err(refused)? {
        ParsedLine::Verb(verb) => Ok(verb),
        ParsedLine::From(_) => Err(refused(Problem::NoTrigger { word: "FROM" })),
    }
}

/// Returns the error for an unknown instruction name, with a suggestion from `words`.
pub fn unknown(word: &str, words: &[&str]) -> Problem {
    Problem::UnknownInstruction { word: word.to_owned(), hint: suggest::hint(word, "there are", words) }
}
