//! Encodes a value as JSON for one reader, who may not be allowed to see all of it.
//!
//! A field declares what it holds with `#[serde(serialize_with = "…")]` and a function of [`content`]. That declaration applies in
//! every response that embeds the field. A string without one is shown with its stored names translated, and tidy requires an entry
//! for it in `xtask/response-fields.txt`. The store and the agents use plain `serde_json`, which ignores the declarations.

pub mod content;
#[cfg(test)]
mod tests;

use crate::{
    Name,
    project::{PREFIX_LEN, ProjectId},
};
use serde::Serialize;
use serde_json::{Result, Serializer, Value, ser::Formatter};
use std::{borrow::Cow, cell::Cell, io};

/// The placeholder for a value that the reader may not see.
pub const HIDDEN: &str = "(hidden)";

/// What the recipient of a response may see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reader {
    /// The project whose names are shown without their prefix.
    pub project: ProjectId,
    /// Whether the names of other projects are shown. Otherwise they are replaced with [`Name::MASKED`].
    pub other_projects: bool,
    /// Whether the values of variables and command lines are shown.
    pub values: bool,
    /// Whether the output of containers is shown.
    pub logs: bool,
}

thread_local! {
    /// The reader of the value that this thread is encoding. Serde has no other way to pass an argument to a field.
    ///
    /// The initial value applies only to plain `serde_json`, which writes the stored form. A response is encoded by
    /// [`Reader::to_vec`], which always replaces it.
    static CURRENT: Cell<Reader> = const { Cell::new(Reader::TRUSTED) };
}

/// Restores the previous reader when it is dropped, which also happens after a panic.
struct Entered(Reader);

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.0);
    }
}

impl Reader {
    /// A process of Roost, which receives everything in its stored form.
    pub const TRUSTED: Self = Self { project: ProjectId::DEFAULT, other_projects: true, values: true, logs: true };

    /// A caller whose rights are not known. It receives no sensitive values, no log lines and no names with a project's prefix.
    pub const RESTRICTED: Self = Self { project: ProjectId::DEFAULT, other_projects: false, values: false, logs: false };

    /// Returns a reader that may see everything in one project.
    pub const fn of_project(project: ProjectId) -> Self {
        Self { project, other_projects: false, ..Self::TRUSTED }
    }

    fn enter(self) -> Entered {
        Entered(CURRENT.replace(self))
    }

    /// Encodes a value as this reader may see it.
    pub fn to_vec<T: Serialize>(self, value: &T) -> Result<Vec<u8>> {
        let (_entered, mut json) = (self.enter(), Vec::with_capacity(128));
        value.serialize(&mut Serializer::with_formatter(&mut json, LocalNames))?;
        Ok(json)
    }

    /// Like [`Self::to_vec`], but returns a JSON value.
    pub fn to_value<T: Serialize>(self, value: &T) -> Result<Value> {
        serde_json::from_slice(&self.to_vec(value)?)
    }

    /// Translates the stored names in a name or in one of Roost's own messages.
    pub fn translate(self, text: &str) -> Cow<'_, str> {
        if self.other_projects && self.project.is_default() {
            return text.into();
        }
        let (mut shown, mut copied) = (String::new(), 0);
        for (at, _) in text.match_indices('0') {
            let rest = &text.as_bytes()[at..];
            let (length, replacement) = match ProjectId::from_prefix(rest).filter(|_| at >= copied) {
                Some(project) if project == self.project => (PREFIX_LEN, ""),
                Some(_) if !self.other_projects => (rest.iter().take_while(|byte| is_in_name(**byte)).count(), Name::MASKED),
                _ => continue,
            };
            shown.extend([&text[copied..at], replacement]);
            copied = at + length;
        }
        if copied == 0 { text.into() } else { (shown + &text[copied..]).into() }
    }
}

fn is_in_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"._-/".contains(&byte)
}

/// Writes strings for the current reader. A name needs no escapes, so it is always within one fragment.
struct LocalNames;

impl Formatter for LocalNames {
    fn write_string_fragment<W: ?Sized + io::Write>(&mut self, writer: &mut W, fragment: &str) -> io::Result<()> {
        writer.write_all(CURRENT.get().translate(fragment).as_bytes())
    }
}
