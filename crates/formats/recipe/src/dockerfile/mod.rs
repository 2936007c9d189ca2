//! A parsed Dockerfile: its global arguments, and one section for each `FROM`.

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

/// The maximum number of sections (stages) in a file. The largest real projects use a fraction of this.
pub const MAX_SECTIONS: usize = 256;

/// The maximum number of instructions in a file. Each may become a layer, and the kernel can only stack a few hundred layers.
pub const MAX_INSTRUCTIONS: usize = 10_000;

/// A parsed Dockerfile or compiled recipe, with its variables not yet expanded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dockerfile {
    /// The language that the file was written in.
    pub kind: Kind,
    /// The escape character: a backslash, or a backtick if `# escape=` selects it.
    pub escape: char,
    /// The value of the `# syntax=` directive. It is recorded, but no frontend is fetched.
    pub syntax: Option<String>,
    /// The value of the `# check=` directive. It is recorded but has no effect.
    pub check: Option<String>,
    /// The `ARG` instructions before the first `FROM`.
    pub globals: Vec<Instruction>,
    /// One section for each `FROM`. Never empty.
    pub sections: Vec<Section>,
}

/// A `FROM` instruction and the instructions up to the next `FROM`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Section {
    /// The number of the first line of the `FROM` instruction.
    pub first: u32,
    /// The number of the last line of the `FROM` instruction.
    pub last: u32,
    /// The source text of the `FROM` instruction.
    pub text: String,
    /// The parsed `FROM` instruction.
    pub opening: FromInstruction,
    /// The instructions after the `FROM`.
    pub instructions: Vec<Instruction>,
}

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
    /// Creates a file that has the parser directives of `lines` and no instructions yet.
    pub(crate) fn empty(kind: Kind, lines: &lines::Lines) -> Self {
        let (syntax, check) = (lines.syntax.clone(), lines.check.clone());
        Self { kind, escape: lines.escape, syntax, check, globals: Vec::new(), sections: Vec::new() }
    }

    /// Returns the location of `line` in this file, for error messages.
    pub(crate) const fn location(&self, line: u32) -> Location {
        Location::Line(self.kind, line)
    }

    /// Appends a parsed line. A `FROM` starts a new stage, and an `ARG` before the first `FROM` becomes a global argument.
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

    /// Checks that the file has a `FROM` and that its stage names are unique.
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
