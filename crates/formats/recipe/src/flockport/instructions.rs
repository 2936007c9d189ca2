//! Parses the recipe instructions that Dockerfiles do not have.

use crate::{
    error::Problem,
    lexer::words,
    parse::{RawInstruction, command, unknown},
    suggest,
};
use model::spec::{ContainerKind, Limits, Probe};

/// The instruction names of the recipe language.
pub const INSTRUCTION_NAMES: [&str; 12] =
    ["CHECK", "COPY", "ENV", "FROM", "LIMIT", "NEEDS", "PORT", "RUN", "SERVICE", "START", "TYPE", "VOLUME"];

/// Dockerfile instructions, each with the recipe instruction to suggest instead.
const REPLACEMENTS: [(&str, &str); 5] = [
    ("CMD", "START"),
    ("ENTRYPOINT", "START"),
    ("EXPOSE", "PORT"),
    ("HEALTHCHECK", "CHECK command"),
    ("ADD", "COPY, or RUN with a program that fetches or unpacks"),
];

/// Returns the error for an instruction that recipes do not have, with a suggestion.
pub fn unknown_instruction(word: &str) -> Problem {
    let instead = REPLACEMENTS.iter().find(|(own, _)| word.eq_ignore_ascii_case(own));
    instead.map_or_else(
        || unknown(word, &INSTRUCTION_NAMES),
        |(_, instead)| Problem::DockerOnlyInstruction { word: word.to_owned(), instead },
    )
}

/// A parsed `CHECK` instruction. An HTTP check may omit its port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Check {
    Complete(Probe),
    /// An HTTP check without a port. It uses the recipe's first `PORT`.
    HttpPath(String),
}

pub fn parse_check(text: &RawInstruction<'_>) -> Result<Check, Problem> {
    const EXAMPLE: &str = "CHECK tcp 80, CHECK http /path or CHECK command program";
    text.reject_flags("CHECK")?;
    let rest = text.rest("CHECK", EXAMPLE)?;
    let wrong = || Problem::RecipeSyntax { word: "CHECK", text: rest.to_owned(), example: EXAMPLE };
    let (kind, rest) = words::first_field(rest).ok_or_else(wrong)?;
    let fields = words::fields(rest);
    match (kind.to_ascii_lowercase().as_str(), fields.as_slice()) {
        ("tcp", [port]) => parse_port(port).map(|port| Check::Complete(Probe::Tcp(port))),
        ("http", [path]) if path.starts_with('/') => Ok(Check::HttpPath(path.clone())),
        ("http", [port, path]) if path.starts_with('/') => {
            let port = parse_port(port)?;
            Ok(Check::Complete(Probe::http(port, path)))
        }
        ("command", [_, ..]) => Ok(Check::Complete(Probe::Command(argv(&command::parse_command_line(rest)?)))),
        ("tcp" | "http", _) => Err(wrong()),
        (other, _) => {
            let hint = suggest::hint(other, "there are", &["tcp", "http", "command"]);
            Err(Problem::UnknownValue { what: "CHECK", value: kind.to_owned(), hint })
        }
    }
}

fn argv(line: &crate::dockerfile::instruction::CommandLine) -> Vec<String> {
    match line {
        crate::dockerfile::instruction::CommandLine::Exec(words) => words.clone(),
        crate::dockerfile::instruction::CommandLine::Shell(text) => {
            crate::evaluate::DEFAULT_SHELL.map(str::to_owned).into_iter().chain([text.clone()]).collect()
        }
    }
}

fn parse_port(text: &str) -> Result<u16, Problem> {
    model::primitives::port::number(text).ok_or_else(|| Problem::Port { word: text.to_owned() })
}

pub fn parse_service(text: &RawInstruction<'_>) -> Result<super::Service, Problem> {
    const EXAMPLE: &str = "SERVICE name port, as in SERVICE mysql 3306";
    text.reject_flags("SERVICE")?;
    match words::fields(text.rest("SERVICE", EXAMPLE)?).as_slice() {
        [name, port] => Ok(super::Service { name: self::parse_name("service", name)?, port: parse_port(port)? }),
        _ => Err(Problem::RecipeSyntax { word: "SERVICE", text: text.split.rest.clone(), example: EXAMPLE }),
    }
}

fn parse_name(what: &str, text: &str) -> Result<model::Name, Problem> {
    model::Name::parse(what, text).map_err(|error| Problem::Value { sentence: error.message })
}

pub fn parse_needs(text: &RawInstruction<'_>) -> Result<Vec<model::Name>, Problem> {
    text.reject_flags("NEEDS")?;
    words::fields(text.rest("NEEDS", "NEEDS mysql")?).iter().map(|one| parse_name("app or database", one)).collect()
}

/// Parses a `LIMIT` instruction and adds its values to `limits`.
pub fn parse_limit(text: &RawInstruction<'_>, limits: &mut Limits) -> Result<(), Problem> {
    const EXAMPLE: &str = "LIMIT memory 512M, LIMIT cpu 0.5 or LIMIT pids 100";
    text.reject_flags("LIMIT")?;
    let fields = words::fields(text.rest("LIMIT", EXAMPLE)?);
    let wrong = || Problem::RecipeSyntax { word: "LIMIT", text: text.split.rest.clone(), example: EXAMPLE };
    let value = |error: model::Error| Problem::Value { sentence: error.message };
    for pair in fields.chunks(2) {
        let [name, amount] = pair else { return Err(wrong()) };
        let twice = match name.to_ascii_lowercase().as_str() {
            "memory" => limits.memory.replace(amount.parse().map_err(value)?).is_some(),
            "cpu" => limits.cpu.replace(amount.parse().map_err(value)?).is_some(),
            "pids" => {
                let pids = amount.parse::<u32>().ok().filter(|pids| *pids > 0).ok_or_else(wrong)?;
                limits.pids.replace(pids).is_some()
            }
            other => {
                let hint = suggest::hint(other, "there are", &["memory", "cpu", "pids"]);
                return Err(Problem::UnknownValue { what: "LIMIT", value: name.clone(), hint });
            }
        };
        if twice {
            return Err(Problem::LimitTwice { name: name.clone() });
        }
    }
    Ok(())
}

pub fn parse_type(text: &RawInstruction<'_>) -> Result<ContainerKind, Problem> {
    text.reject_flags("TYPE")?;
    let word = text.rest("TYPE", "TYPE app or TYPE system")?;
    match word.to_ascii_lowercase().as_str() {
        "app" => Ok(ContainerKind::App),
        "system" => Ok(ContainerKind::System),
        other => {
            let hint = suggest::hint(other, "there are", &["app", "system"]);
            Err(Problem::UnknownValue { what: "TYPE", value: word.to_owned(), hint })
        }
    }
}
