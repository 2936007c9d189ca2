//! Parses `ENV`, `LABEL` and `ARG`, whose arguments are names and values.

use super::RawInstruction;
use crate::{
    dockerfile::instruction::{Argument, Pair, Verb},
    error::Problem,
    lexer::words,
};

pub fn parse_env(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    parse_pairs("ENV", "ENV NAME=value", text).map(Verb::Env)
}

pub fn parse_label(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    parse_pairs("LABEL", "LABEL name=value", text).map(Verb::Label)
}

/// Parses pairs such as `A=b C="d e"`. If the first word has no `=`, it is the name and the rest of the line is the value.
fn parse_pairs(instruction: &'static str, example: &'static str, text: &RawInstruction<'_>) -> Result<Vec<Pair>, Problem> {
    text.reject_flags(instruction)?;
    let rest = text.rest(instruction, example)?;
    let words = words::split_quoted(rest, text.escape);
    if words.first().is_none_or(|word| !word.contains('=')) {
        let (name, value) =
            words::first_field(rest).ok_or_else(|| Problem::NoValue { instruction, name: rest.to_owned(), example })?;
        return Ok(vec![Pair { name: name.to_owned(), value: value.to_owned(), legacy: true }]);
    }
    let pair = |word: String| match word.split_once('=') {
        None => Err(Problem::NoEquals { instruction, word }),
        Some(("", _)) => Err(Problem::NoName { instruction, word }),
        Some((name, value)) => Ok(Pair { name: name.to_owned(), value: value.to_owned(), legacy: false }),
    };
    words.into_iter().map(pair).collect()
}

pub fn parse_arg(text: &RawInstruction<'_>) -> Result<Verb, Problem> {
    text.reject_flags("ARG")?;
    let rest = text.rest("ARG", "ARG name, or ARG name=default")?;
    let argument = |word: String| match word.split_once('=') {
        None => Ok(Argument { name: word, default: None }),
        Some(("", _)) => Err(Problem::NoName { instruction: "ARG", word }),
        Some((name, value)) => Ok(Argument { name: name.to_owned(), default: Some(value.to_owned()) }),
    };
    words::split_quoted(rest, text.escape).into_iter().map(argument).collect::<Result<_, _>>().map(Verb::Arg)
}
