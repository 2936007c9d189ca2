//! Parses `FROM [--platform=…] image [AS name]`.

use super::{RawInstruction, flags::FlagKind};
use crate::{error::Problem, lexer::words};
use serde::{Deserialize, Serialize};

/// A parsed `FROM` instruction, with its variables not yet expanded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FromInstruction {
    /// The base: an image, an earlier stage or `scratch`.
    pub base: String,
    /// The stage's name, in lower case.
    pub name: Option<String>,
    /// The value of `--platform`.
    pub platform: Option<String>,
}

/// The reserved name of the empty base image.
pub const SCRATCH: &str = "scratch";

const EXAMPLE: &str = "FROM debian, or FROM debian AS build";

pub fn parse_from(text: &RawInstruction<'_>) -> Result<FromInstruction, Problem> {
    let platform = text.flags("FROM", &[("platform", FlagKind::Text)])?.text("platform");
    let fields = words::fields(text.rest("FROM", EXAMPLE)?);
    match fields.as_slice() {
        [base] => Ok(FromInstruction { base: base.clone(), name: None, platform }),
        [base, word, name] if word.eq_ignore_ascii_case("AS") => {
            Ok(FromInstruction { base: base.clone(), name: Some(stage_name(name)?), platform })
        }
        _ => Err(Problem::FromWords { rest: text.split.rest.clone() }),
    }
}

/// Validates a stage name and converts it to lower case, because stage names are case-insensitive.
fn stage_name(name: &str) -> Result<String, Problem> {
    let small = name.to_ascii_lowercase();
    let begins = small.starts_with(|c: char| c.is_ascii_lowercase());
    let rest = small.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_.".contains(c));
    if small == SCRATCH {
        Err(Problem::StageCalledScratch)
    } else if begins && rest {
        Ok(small)
    } else {
        Err(Problem::StageName { name: name.to_owned() })
    }
}
