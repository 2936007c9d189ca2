//! Parses the `HEALTHCHECK` instruction.

use super::{
    RawInstruction,
    command::parse_command_line,
    flags::{FlagKind, Flags},
};
use crate::{
    dockerfile::instruction::{CommandLine, Healthcheck, HealthcheckTiming, Verb},
    error::Problem,
    lexer::words,
    suggest,
    value::duration,
};

/// The shortest non-zero duration that Docker accepts, in nanoseconds (1 ms).
const MIN_DURATION_NANOS: u64 = 1_000_000;

const EXAMPLE: &str = "HEALTHCHECK CMD and a command, or HEALTHCHECK NONE";

const FLAGS: [(&str, FlagKind); 5] = [
    ("interval", FlagKind::Text),
    ("timeout", FlagKind::Text),
    ("start-period", FlagKind::Text),
    ("start-interval", FlagKind::Text),
    ("retries", FlagKind::Text),
];

pub fn parse_healthcheck(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    let rest = text.rest("HEALTHCHECK", EXAMPLE)?;
    let (word, rest) = words::first_field(rest).unwrap_or((rest, ""));
    let check = match word.to_ascii_uppercase().as_str() {
        "NONE" if !rest.is_empty() => Err(Problem::HealthcheckNone { rest: rest.to_owned() }),
        "NONE" => text.flags("HEALTHCHECK NONE", &[]).map(|_| Healthcheck::None),
        "CMD" if rest.is_empty() => Err(Problem::MissingArgument { instruction: "HEALTHCHECK CMD", example: EXAMPLE }),
        "CMD" => {
            let (line, times) = (parse_command_line(rest)?, parse_timing(&text.flags("HEALTHCHECK", &FLAGS)?)?);
            match &line {
                CommandLine::Exec(words) if words.is_empty() => {
                    Err(Problem::MissingArgument { instruction: "HEALTHCHECK CMD", example: EXAMPLE })
                }
                _ => Ok(Healthcheck::Command { line, times }),
            }
        }
        _ => {
            let hint = suggest::hint(word, "there are", &["CMD", "NONE"]);
            Err(Problem::UnknownValue { what: "HEALTHCHECK", value: word.to_owned(), hint })
        }
    };
    check.map(Verb::Healthcheck)
}

fn parse_timing(flags: &Flags) -> Result<HealthcheckTiming, Problem> {
    let span = |flag: &'static str| match flags.text(flag) {
        None => Ok(0),
        Some(text) => match duration::parse_nanoseconds(&text) {
            None => Err(Problem::Duration { flag, text }),
            Some(span) if span > 0 && span < MIN_DURATION_NANOS => Err(Problem::ShortDuration { flag, text }),
            Some(span) => Ok(span),
        },
    };
    let retries = flags.text("retries").map_or(Ok(0), |text| text.parse().map_err(|_| Problem::Retries { text }))?;
    Ok(HealthcheckTiming {
        interval: span("interval")?,
        timeout: span("timeout")?,
        start_period: span("start-period")?,
        start_interval: span("start-interval")?,
        retries,
    })
}
