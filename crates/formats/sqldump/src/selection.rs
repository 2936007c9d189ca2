//! Chooses one database from a dump that may hold several, in a single pass.
//!
//! The first database with content is chosen provisionally. A later one with the wanted name replaces it.

use crate::Target;
use api::{Error, Result, resource::db::Engine};
use std::collections::BTreeSet;

/// Maximum number of names in a message.
const MAX_LISTED_NAMES: usize = 12;

/// Whether a statement of the current database is included in the script.
#[derive(PartialEq, Eq)]
pub enum Admission {
    Skip,
    Keep,
    /// Include the statement, and discard everything that was included before: its database is now the chosen one.
    Restart,
}

pub struct Selection {
    /// The database that the next statement belongs to. It is empty until the dump names one.
    pub current: String,
    /// Whether the dump has switched databases with `USE` or `\connect`.
    pub has_switched: bool,
    chosen: Option<String>,
    wanted: String,
    is_explicit: bool,
    has_entered_wanted: bool,
    with_content: BTreeSet<String>,
    system: &'static [&'static str],
}

impl Selection {
    pub fn new(target: &Target) -> Self {
        Self {
            current: String::new(),
            has_switched: false,
            chosen: None,
            wanted: target.options.source.clone().unwrap_or_else(|| target.database.clone()),
            is_explicit: target.options.source.is_some(),
            has_entered_wanted: false,
            with_content: BTreeSet::new(),
            system: match target.engine {
                Engine::Mysql => &["mysql", "sys", "information_schema", "performance_schema"],
                Engine::Postgresql => &["template0", "template1"],
            },
        }
    }

    pub fn switch(&mut self, name: &str) {
        if name == self.wanted {
            self.has_entered_wanted = true;
            self.name_current(name);
        }
        self.has_switched = true;
        name.clone_into(&mut self.current);
    }

    /// Sets the name of the dump's current database, unless it already has one.
    pub fn name_current(&mut self, name: &str) {
        if !self.current.is_empty() {
            return;
        }
        name.clone_into(&mut self.current);
        if self.with_content.remove("") {
            self.with_content.insert(name.to_owned());
            self.chosen = Some(name.to_owned());
        }
    }

    /// Records a `CREATE DATABASE`. If a dump never switches databases, its statements belong to the first one that it creates.
    pub fn record_create(&mut self, name: &str) {
        if !self.has_switched && self.with_content.is_empty() {
            self.name_current(name);
        }
    }

    pub fn admit(&mut self) -> Admission {
        if self.chosen.as_ref() == Some(&self.current) {
            return Admission::Keep;
        }
        if self.system.contains(&self.current.as_str()) {
            return Admission::Skip;
        }
        if !self.with_content.contains(&self.current) {
            self.with_content.insert(self.current.clone());
        }
        if (self.chosen.is_some() || self.is_explicit && !self.current.is_empty()) && self.current != self.wanted {
            return Admission::Skip;
        }
        self.chosen = Some(self.current.clone());
        Admission::Restart
    }

    pub fn has_chosen(&self) -> bool {
        self.chosen.is_some()
    }

    /// Checks that the choice of database is unambiguous, and returns the names of the databases that were omitted.
    pub fn finish(&self) -> Result<Vec<String>> {
        let label = |name: &String| if name.is_empty() { "(unnamed)".to_owned() } else { name.clone() };
        let (all, wanted) = (join_names(self.with_content.iter().map(label)), &self.wanted);
        match &self.chosen {
            Some(chosen) if chosen == wanted => Ok(self.with_content.iter().filter(|name| *name != wanted).map(label).collect()),
            _ if self.is_explicit => Err(Error::not_found(format!("the dump has no data of a database {wanted}: it has {all}"))),
            None => Err(Error::failed("the dump holds only the engine's own databases")),
            _ if self.with_content.len() == 1 && !self.has_entered_wanted => Ok(Vec::new()),
            _ => Err(Error::failed(format!("the dump holds several databases, and no data of {wanted}: it has {all}"))
                .hint("choose one with --from")),
        }
    }
}

/// Joins names for a message. They come from the dump, so control characters are replaced.
pub fn join_names(names: impl ExactSizeIterator<Item = String>) -> String {
    let more = names.len().saturating_sub(MAX_LISTED_NAMES);
    let shown: Vec<String> = names.take(MAX_LISTED_NAMES).map(|name| name.replace(char::is_control, "?")).collect();
    match (shown.len(), more) {
        (0, _) => "none".to_owned(),
        (_, 0) => shown.join(", "),
        _ => format!("{} and {more} more", shown.join(", ")),
    }
}
