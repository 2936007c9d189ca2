//! Parses `RUN`, `CMD`, `ENTRYPOINT` and `SHELL`, in exec form and shell form.

use super::{RawInstruction, flags::FlagKind};
use crate::{
    dockerfile::instruction::{CommandLine, Network, RunInstruction, Verb},
    error::Problem,
    lexer::words,
    parse::mount,
    suggest,
};

/// Parses a command: exec form if it is a JSON list, and shell form otherwise.
pub fn parse_command_line(rest: &str) -> Result<CommandLine, Problem> {
    Ok(words::parse_exec_form(rest)?.map_or_else(|| CommandLine::Shell(rest.to_owned()), CommandLine::Exec))
}

pub fn parse_run(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    let flags =
        text.flags("RUN", &[("mount", FlagKind::RepeatedText), ("network", FlagKind::Text), ("security", FlagKind::Text)])?;
    let line = parse_command_line(text.rest("RUN", "RUN and a command")?)?;
    if matches!(&line, CommandLine::Exec(words) if words.first().is_none_or(String::is_empty)) {
        return Err(Problem::MissingArgument { instruction: "RUN", example: "RUN [\"program\", \"word\"]" });
    }
    if let Some(security) = flags.text("security") {
        check_security_flag(security)?;
    }
    let mounts: Vec<String> = flags.texts("mount").map(str::to_owned).collect();
    for mount in &mounts {
        mount::check(mount)?;
    }
    let network = flags.text("network").map_or(Ok(Network::Default), parse_network)?;
    Ok(Verb::Run(RunInstruction { line, heredocs: text.heredocs.to_vec(), mounts, network }))
}

fn parse_network(value: String) -> Result<Network, Problem> {
    match value.as_str() {
        "default" => Ok(Network::Default),
        "none" => Ok(Network::None),
        "host" => Ok(Network::Host),
        _ => {
            let hint = suggest::hint(&value, "there are", &["default", "none", "host"]);
            Err(Problem::UnknownValue { what: "--network", value, hint })
        }
    }
}

fn check_security_flag(value: String) -> Result<(), Problem> {
    match value.as_str() {
        "sandbox" => Ok(()),
        "insecure" => Err(Problem::Insecure),
        _ => {
            let hint = suggest::hint(&value, "there is", &["sandbox"]);
            Err(Problem::UnknownValue { what: "--security", value, hint })
        }
    }
}

pub fn parse_cmd(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    text.reject_flags("CMD")?;
    parse_command_line(text.rest("CMD", "CMD [\"program\", \"word\"], or CMD [] for no command")?).map(Verb::Cmd)
}

pub fn parse_entrypoint(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    text.reject_flags("ENTRYPOINT")?;
    parse_command_line(text.rest("ENTRYPOINT", "ENTRYPOINT [\"program\"], or ENTRYPOINT [] for none")?).map(Verb::Entrypoint)
}

pub fn parse_shell(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    text.reject_flags("SHELL")?;
    let example = "SHELL [\"/bin/bash\", \"-c\"]";
    match words::parse_exec_form(text.rest("SHELL", example)?)? {
        Some(words) if words.is_empty() => Err(Problem::MissingArgument { instruction: "SHELL", example }),
        Some(words) => Ok(Verb::Shell(words)),
        None => Err(Problem::ShellForm),
    }
}
