//! The scope that all stages of a build share: stage names, global arguments and the values of `--build-arg`.

use super::{Base, Options, names::StageNames};
use crate::{
    dockerfile::{
        Dockerfile,
        instruction::{Argument, Instruction, Verb},
        language::Kind,
    },
    effect::Origin,
    error::{Error, Location, Problem},
    expand::{self, MAX_TOTAL_EXPANDED_BYTES},
    parse::from::SCRATCH,
    stage_id::StageId,
    value::platform::Platform,
};
use model::error::suggest::nearest;
use std::collections::{BTreeMap, BTreeSet};

/// Build arguments that need no `ARG`. They are passed to commands as environment variables, and are not part of the cache key.
pub const PROXY_ARGS: [&str; 10] = [
    "HTTP_PROXY",
    "http_proxy",
    "HTTPS_PROXY",
    "https_proxy",
    "FTP_PROXY",
    "ftp_proxy",
    "NO_PROXY",
    "no_proxy",
    "ALL_PROXY",
    "all_proxy",
];

/// The names, arguments and settings that all stages of a build share.
#[derive(Clone, Debug)]
pub struct Scope {
    pub kind: Kind,
    pub escape: char,
    pub names: StageNames,
    /// The default platform, for stages without `--platform`.
    pub platform: Platform,
    /// The values of `--build-arg`, by name.
    pub build_args: BTreeMap<String, String>,
    /// The arguments that are declared before the first `FROM`, and the predefined platform arguments.
    pub globals: BTreeMap<String, String>,
    /// The `ONBUILD` triggers of each stage, indexed by stage number.
    triggers: Vec<Vec<String>>,
}

impl Scope {
    /// Creates the scope, and expands the arguments before the first `FROM`.
    pub fn new(file: &Dockerfile, options: &Options, names: StageNames, target: StageId) -> Result<Self, Error> {
        let mut globals: BTreeMap<String, String> = BTreeMap::new();
        globals.extend(options.platform.variables("TARGET"));
        globals.extend(options.build_platform.variables("BUILD"));
        let stage = file.sections.get(target.0).and_then(|section| section.opening.name.clone());
        globals.insert("TARGETSTAGE".to_owned(), stage.unwrap_or_else(|| "default".to_owned()));
        for (name, value) in &mut globals {
            if let Some(passed) = options.build_args.get(name) {
                value.clone_from(passed);
            }
        }
        let triggers =
            file.sections.iter().map(|section| section.instructions.iter().filter_map(onbuild_text).collect()).collect();
        let (platform, build_args) = (options.platform.clone(), options.build_args.clone());
        let mut scope = Self { kind: file.kind, escape: file.escape, names, platform, build_args, globals, triggers };
        let mut size = 0;
        for (argument, line) in declared_args(&file.globals) {
            size += scope.declare(argument).map_err(|problem| file.location(line).error(problem))?;
            if size > MAX_TOTAL_EXPANDED_BYTES {
                return Err(file.location(line).error(Problem::TotalTooLong { max: MAX_TOTAL_EXPANDED_BYTES }));
            }
        }
        Ok(scope)
    }

    /// Returns the location of `line` in the file, for error messages.
    pub const fn location(&self, line: u32) -> Location {
        Location::Line(self.kind, line)
    }

    /// Declares a global argument. Returns the length of its value in bytes.
    fn declare(&mut self, argument: &Argument) -> Result<usize, Problem> {
        let value = match (self.build_args.get(&argument.name), &argument.default) {
            (Some(passed), _) => Some(passed.clone()),
            (None, Some(default)) => Some(self.expand(default)?),
            (None, None) => None,
        };
        let size = value.as_ref().map_or(0, String::len);
        if let Some(value) = value {
            self.globals.insert(argument.name.clone(), value);
        }
        Ok(size)
    }

    /// Expands global arguments in text that appears before or in a `FROM`.
    fn expand(&self, text: &str) -> Result<String, Problem> {
        Ok(expand::word(text, self.escape, &|name| self.globals.get(name).cloned())?)
    }

    /// Resolves the base in the `FROM` of stage `current`: an earlier stage, `scratch` or an image.
    pub fn resolve_base(&self, text: &str, current: StageId) -> Result<Base, Problem> {
        let name = self.expand(text)?;
        if name.is_empty() {
            return Err(Problem::EmptyBase { text: text.to_owned() });
        }
        match self.names.by_name(&name).filter(|id| *id < current) {
            Some(stage) => Ok(Base::Stage(stage)),
            None if name == SCRATCH => Ok(Base::Scratch),
            None => {
                let image = model::image::normalise(&name);
                image.map(Base::Image).map_err(|error| Problem::BaseName { text: text.to_owned(), why: error.message })
            }
        }
    }

    /// Expands and parses the `--platform` value of a `FROM`.
    pub fn resolve_platform(&self, text: &str) -> Result<Platform, Problem> {
        self.expand(text)?.parse()
    }

    /// Resolves a `--from` value to a stage (by number or name), `scratch` or an image. `what` names the flag in errors.
    pub fn resolve_origin(&self, what: &'static str, name: &str) -> Result<Origin, Problem> {
        if !name.is_empty() && name.bytes().all(|b| b.is_ascii_digit()) {
            let count = self.names.count();
            let stage = self.names.find(name).ok_or_else(|| Problem::StageNumber { what, number: name.to_owned(), count });
            return stage.map(Origin::Stage);
        }
        match self.names.by_name(name) {
            Some(stage) => Ok(Origin::Stage(stage)),
            None if name == SCRATCH => Ok(Origin::Scratch),
            None => model::image::normalise(name).map(Origin::Image).map_err(|error| {
                let near = nearest(name, self.names.all());
                let hint = near.map_or_else(|| format!(": {}", error.message), |near| format!(": did you mean {near}?"));
                Problem::UnknownFrom { what, name: name.to_owned(), hint }
            }),
        }
    }

    /// Returns the `ONBUILD` triggers that a stage declares.
    pub fn triggers(&self, stage: StageId) -> Vec<String> {
        self.triggers.get(stage.0).cloned().unwrap_or_default()
    }

    /// Returns the build arguments that were passed but are neither declared nor predefined.
    pub fn unused_args(&self, file: &Dockerfile) -> Vec<String> {
        let sections = file.sections.iter().flat_map(|section| declared_args(&section.instructions));
        let known: BTreeSet<&str> =
            declared_args(&file.globals).chain(sections).map(|(argument, _)| argument.name.as_str()).collect();
        let asked = |name: &str| known.contains(name) || PROXY_ARGS.contains(&name) || self.globals.contains_key(name);
        self.build_args.keys().filter(|name| !asked(name)).cloned().collect()
    }
}

fn onbuild_text(instruction: &Instruction) -> Option<String> {
    if let Verb::Onbuild(text) = &instruction.verb { Some(text.clone()) } else { None }
}

/// Returns the arguments that `instructions` declare, each with its line number.
fn declared_args(instructions: &[Instruction]) -> impl Iterator<Item = (&Argument, u32)> {
    instructions.iter().flat_map(|one| {
        let list = if let Verb::Arg(list) = &one.verb { list.as_slice() } else { &[] };
        list.iter().map(|argument| (argument, one.first))
    })
}
