//! A logical line to an instruction: which word it is, and who understands the rest.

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

/// The words of a Dockerfile.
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

/// What a line of a Dockerfile is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ParsedLine {
    /// The beginning of a stage.
    From(FromInstruction),
    /// An instruction of the stage.
    Verb(Verb),
}

/// A line for those who understand one instruction.
#[derive(Clone, Debug)]
pub struct RawInstruction<'a> {
    /// Name, flags, rest.
    pub split: SplitLine,
    /// Text below it.
    pub heredocs: &'a [Heredoc],
    /// What escapes.
    pub escape: char,
}

impl RawInstruction<'_> {
    /// Refuses flags, for instructions that have none.
    pub fn reject_flags(&self, instruction: &'static str) -> Result<(), Problem> {
        self.flags(instruction, &[]).map(|_| ())
    }

    /// The instruction's flags.
    pub fn flags(&self, instruction: &'static str, known: &[(&'static str, FlagKind)]) -> Result<Flags, Problem> {
        Flags::parse(instruction, &self.split.flags, known)
    }

    /// What follows the flags, which must not be nothing.
    pub fn rest(&self, instruction: &'static str, example: &'static str) -> Result<&str, Problem> {
        if self.split.rest.is_empty() { Err(Problem::MissingArgument { instruction, example }) } else { Ok(&self.split.rest) }
    }
}

/// Understands a line of a Dockerfile.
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

/// What is not possible behind `ONBUILD`.
const FORBIDDEN_TRIGGERS: [&str; 3] = ["FROM", "MAINTAINER", "ONBUILD"];

/// Understands the text of an `ONBUILD`, which must be one instruction, and none of some.
pub fn parse_trigger(text: &str) -> Result<Verb, Problem> {
    let refused = |problem: Problem| Problem::Trigger { text: text.to_owned(), problem: Box::new(problem) };
    let read = lines::read(crate::Kind::Dockerfile, text).map_err(|error| refused(error.problem))?;
    let [one] = read.lines.as_slice() else { return Err(refused(Problem::OneTrigger)) };
    // Before it is understood, so that nothing is nested.
    let name = words::split(&one.text, read.escape).name;
    if let Some(word) = FORBIDDEN_TRIGGERS.into_iter().find(|word| name.eq_ignore_ascii_case(word)) {
        return Err(refused(Problem::NoTrigger { word }));
    }
    match parse_line(one, read.escape).map_err(refused)? {
        ParsedLine::Verb(verb) => Ok(verb),
        ParsedLine::From(_) => Err(refused(Problem::NoTrigger { word: "FROM" })),
    }
}

/// The refusal of a word that is none of these.
pub fn unknown(word: &str, words: &[&str]) -> Problem {
    Problem::UnknownInstruction { word: word.to_owned(), hint: suggest::hint(word, "there are", words) }
}
