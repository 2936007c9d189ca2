//! Parses the instructions whose argument is a single string or a list of strings.

use super::{RawInstruction, parse_trigger};
use crate::{
    dockerfile::instruction::Verb,
    error::Problem,
    expand::is_plain,
    lexer::words,
    value::{port, signal},
};

/// Parses a JSON list, or else a list of words separated by whitespace.
pub fn parse_list(rest: &str) -> Result<Vec<String>, Problem> {
    Ok(words::parse_exec_form(rest)?.unwrap_or_else(|| words::fields(rest)))
}

fn parse_single_value(instruction: &'static str, example: &'static str, text: &RawInstruction<'_>) -> Result<String, Problem> {
    text.reject_flags(instruction)?;
    text.rest(instruction, example).map(str::to_owned)
}

pub fn parse_user(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    parse_single_value("USER", "USER name, USER 1000 or USER 1000:1000", text).map(Verb::User)
}

pub fn parse_workdir(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    parse_single_value("WORKDIR", "WORKDIR /app", text).map(Verb::Workdir)
}

pub fn parse_maintainer(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    parse_single_value("MAINTAINER", "MAINTAINER name", text).map(Verb::Maintainer)
}

pub fn parse_stop_signal(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    let name = parse_single_value("STOPSIGNAL", "STOPSIGNAL SIGTERM", text)?;
    if is_plain(&name) {
        signal::check(&name)?;
    }
    Ok(Verb::StopSignal(name))
}

pub fn parse_expose(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    text.reject_flags("EXPOSE")?;
    let ports = words::fields(text.rest("EXPOSE", "EXPOSE 80, or EXPOSE 53/udp 8000-8010")?);
    for port in ports.iter().filter(|port| is_plain(port)) {
        port::parse_ports(port)?;
    }
    Ok(Verb::Expose(ports))
}

pub fn parse_volume(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    text.reject_flags("VOLUME")?;
    let example = "VOLUME /var/lib/data";
    let paths = parse_list(text.rest("VOLUME", example)?)?;
    if paths.is_empty() || paths.iter().any(|path| path.trim().is_empty()) {
        return Err(Problem::MissingArgument { instruction: "VOLUME", example });
    }
    Ok(Verb::Volume(paths.iter().map(|path| path.trim().to_owned()).collect()))
}

pub fn parse_onbuild(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    text.reject_flags("ONBUILD")?;
    let mut expression = text.rest("ONBUILD", "ONBUILD and an instruction")?.to_owned();
    for heredoc in text.heredocs {
        expression.push_str(&format!("\n{}{}", heredoc.content, heredoc.name));
    }
    parse_trigger(&expression)?;
    Ok(Verb::Onbuild(expression))
}
