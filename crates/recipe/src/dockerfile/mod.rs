//! A file as a whole: global arguments, and one section for each `FROM`.

pub mod instruction;
pub(crate) mod language;
pub(crate) mod print;

use crate::{
    dockerfile::{
        instruction::{Instruction, Verb},
        language::Kind,
    },
    error::{Error, Location, Problem},
    lexer::{
        lines::{self, Line},
        words,
    },
    parse::{self, ParsedLine, from::FromInstruction},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Most sections of a file: several times what the largest projects have.
pub const MAX_SECTIONS: usize = 256;

/// Most instructions of a file; each may become a layer, and kernels stack a few hundred.
pub const MAX_INSTRUCTIONS: usize = 10_000;

/// A file, understood; its variables are not yet expanded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dockerfile {
    /// Which language it was written in.
    pub kind: Kind,
    /// What escapes a character.
    pub escape: char,
    /// `# syntax=`: kept, but nothing is fetched because of it.
    pub syntax: Option<String>,
    /// `# check=`: kept.
    pub check: Option<String>,
    /// `ARG` before the first `FROM`.
    pub globals: Vec<Instruction>,
    /// At least one.
    pub sections: Vec<Section>,
}

/// A `FROM` and what follows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Section {
    /// Number of the first line of its `FROM`.
    pub first: u32,
    /// Number of the last line of its `FROM`.
    pub last: u32,
    /// Its `FROM`, as written.
    pub text: String,
    /// What it begins from.
    pub opening: FromInstruction,
    /// What follows.
    pub instructions: Vec<Instruction>,
}

/// Reads a Dockerfile.
pub fn parse(text: &str) -> Result<Dockerfile, Error> {
    let lines = lines::read(Kind::Dockerfile, text)?;
    let mut file = Dockerfile::empty(Kind::Dockerfile, &lines);
    for line in lines.lines {
        let parsed = parse::parse_line(&line, lines.escape).map_err(|problem| file.location(line.first).error(problem))?;
        file.push_line(line, parsed)?;
    }
    file.validate()
}

impl Dockerfile {
    /// A file without instructions.
    pub(crate) fn empty(kind: Kind, lines: &lines::Lines) -> Self {
        let (syntax, check) = (lines.syntax.clone(), lines.check.clone());
        Self { kind, escape: lines.escape, syntax, check, globals: Vec::new(), sections: Vec::new() }
    }

    /// A place in this file.
    pub(crate) const fn location(&self, line: u32) -> Location {
        Location::Line(self.kind, line)
    }

    /// Adds what a line says.
    pub(crate) fn push_line(&mut self, line: Line, parsed: ParsedLine) -> Result<(), Error> {
        let location = self.location(line.first);
        let Line { first, last, text, source, .. } = line;
        let full = self.sections.len() >= MAX_SECTIONS;
        if self.globals.len() + self.sections.iter().map(|section| section.instructions.len()).sum::<usize>() >= MAX_INSTRUCTIONS
        {
            return Err(location.error(Problem::TooManyInstructions { max: MAX_INSTRUCTIONS }));
        }
        match (parsed, self.sections.last_mut()) {
            (ParsedLine::From(_), _) if full => return Err(location.error(Problem::TooManySections { max: MAX_SECTIONS })),
            (ParsedLine::From(opening), _) => {
                self.sections.push(Section { first, last, text: source, opening, instructions: Vec::new() });
            }
            (ParsedLine::Verb(verb), Some(section)) => section.instructions.push(Instruction { first, last, text: source, verb }),
            (ParsedLine::Verb(verb @ Verb::Arg(_)), None) => self.globals.push(Instruction { first, last, text: source, verb }),
            (ParsedLine::Verb(_), None) => {
                let word = words::split(&text, self.escape).name.to_ascii_uppercase();
                let recipe = self.kind == Kind::Recipe;
                return Err(location.error(if recipe {
                    Problem::RecipeBeforeFrom { word }
                } else {
                    Problem::BeforeFrom { word }
                }));
            }
        }
        Ok(())
    }

    /// Judges the file as a whole.
    pub(crate) fn validate(self) -> Result<Self, Error> {
        if self.sections.is_empty() {
            return Err(Location::File(self.kind).error(Problem::NoFrom));
        }
        let mut names: BTreeMap<&str, u32> = BTreeMap::new();
        for section in &self.sections {
            if let Some(name) = section.opening.name.as_deref()
                && let Some(line) = names.insert(name, section.first)
            {
                return Err(self.location(section.first).error(Problem::DuplicateStage { name: name.to_owned(), line }));
            }
        }
        Ok(self)
    }
}
