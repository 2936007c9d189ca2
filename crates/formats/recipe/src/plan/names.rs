//! Looks up stages by name or number.

use crate::{dockerfile::Dockerfile, stage_id::StageId};

/// The optional names of a file's stages, indexed by stage number.
#[derive(Clone, Debug)]
pub struct StageNames(Vec<Option<String>>);

impl StageNames {
    pub fn new(file: &Dockerfile) -> Self {
        Self(file.sections.iter().map(|section| section.opening.name.clone()).collect())
    }

    /// Returns the number of stages, including unnamed ones.
    pub const fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the names of all named stages.
    pub fn all(&self) -> impl Iterator<Item = &str> {
        self.0.iter().flatten().map(String::as_str)
    }

    /// Returns the stage's name, or its number if it has no name.
    pub fn display_name(&self, id: StageId) -> String {
        self.0.get(id.0).cloned().flatten().unwrap_or_else(|| id.to_string())
    }

    /// Finds a stage by name, ignoring case.
    pub fn by_name(&self, name: &str) -> Option<StageId> {
        self.0.iter().position(|own| own.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(name))).map(StageId)
    }

    /// Finds a stage by name or number.
    pub fn find(&self, name: &str) -> Option<StageId> {
        let number = || name.parse::<usize>().ok().filter(|number| *number < self.count()).map(StageId);
        self.by_name(name).or_else(number)
    }
}
