//! Writes the output script, and holds the conversion state that MariaDB and PostgreSQL have in common.

use crate::{
    Target,
    selection::{Admission, Selection, join_names},
    statement::Statement,
};
use api::{Error, Result};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use std::{
    collections::{BTreeMap, BTreeSet},
    io::Write,
};

/// Maximum number of different `SET` statements that are remembered. Dump tools write a few dozen.
const MAX_SETTINGS: usize = 1024;

pub struct Script<'a> {
    pub target: &'a Target,
    pub selection: Selection,
    /// Whether the dump has a `CREATE` statement for an object in the database being restored.
    pub creates_objects: bool,
    /// Whether a dump tool's closing lines were seen. Only then is a dump without objects accepted as the dump of an empty
    /// database.
    pub has_footer: bool,
    /// Descriptions of the closing lines that must still follow for the dump to be complete.
    pub pending_endings: BTreeSet<&'static str>,
    output: &'a mut dyn Write,
    written: u64,
    /// The byte offset in the script at which the database being restored starts. The instance ignores everything before it.
    start: u64,
    /// The number of the line that is being written, counted from the offset `start`.
    line: u64,
    settings: Vec<Vec<u8>>,
    notes: BTreeMap<&'static str, BTreeSet<String>>,
}

impl<'a> Script<'a> {
    pub fn new(output: &'a mut dyn Write, target: &'a Target) -> Self {
        Self {
            target,
            selection: Selection::new(target),
            creates_objects: false,
            has_footer: false,
            pending_endings: BTreeSet::new(),
            output,
            written: 0,
            start: 0,
            line: 1,
            settings: Vec::new(),
            notes: BTreeMap::new(),
        }
    }

    pub fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.written += bytes.len() as u64;
        self.line += memchr::memchr_iter(b'\n', bytes).count() as u64;
        self.output.write_all(bytes).map_err(|error| Error::failed(format!("cannot send the dump: {error}")))
    }

    /// Writes empty lines up to `line`, so that the line numbers in the engine's errors match the user's file.
    pub fn move_to(&mut self, line: u64) -> Result<()> {
        (self.line..line).try_for_each(|_| self.write(b"\n"))
    }

    pub fn write_statement(&mut self, statement: Statement) -> Result<()> {
        self.move_to(statement.line)?;
        self.write(&statement.render())?;
        self.write(b";\n")
    }

    /// Writes a statement that only changes session settings. It is also saved, and written again if a later database in the dump
    /// is chosen for the restore.
    pub fn write_setting(&mut self, statement: Statement) -> Result<()> {
        let (line, mut text) = (statement.line, statement.render());
        text.extend_from_slice(b";\n");
        if self.selection.has_chosen() {
            self.move_to(line)?;
            self.write(&text)?;
        }
        self.settings.retain(|earlier| *earlier != text);
        if self.settings.len() < MAX_SETTINGS {
            self.settings.push(text);
        }
        Ok(())
    }

    /// Decides whether to include a statement of the dump's current database. If that database now becomes the one to restore,
    /// the script starts over with `preamble` and the saved session settings.
    pub fn admit(&mut self, preamble: impl FnOnce() -> String) -> Result<Admission> {
        let admission = self.selection.admit();
        if admission == Admission::Restart {
            (self.start, self.line, self.creates_objects) = (self.written, 1, false);
            self.write(preamble().as_bytes())?;
            let settings = self.settings.concat();
            self.write(&settings)?;
        }
        Ok(admission)
    }

    pub fn note(&mut self, heading: &'static str, name: impl Into<String>) {
        self.notes.entry(heading).or_default().insert(name.into());
    }

    /// Adds a note that a statement about the whole instance was omitted. The note shows only its keywords, because it may
    /// contain a password.
    pub fn note_omitted(&mut self, statement: &Statement) {
        let words = if statement.starts("GRANT|REVOKE") { 1 } else { 2 };
        let keywords: Vec<String> = (0..words).map(|index| statement.value(index).to_ascii_uppercase()).collect();
        self.note("statements about the whole instance were left out", keywords.join(" "));
    }

    /// Returns an error if the file ended in the middle of `statement`, unless incomplete dumps are allowed.
    pub fn check_terminated(&self, statement: &Statement) -> Result<()> {
        if statement.is_terminated || self.target.options.allow_incomplete || statement.len() == 1 && statement.starts("COMMIT") {
            return Ok(());
        }
        Err(incomplete_error(&format!("the statement on line {} has no semicolon", statement.line)))
    }

    /// Checks that the dump is complete, and writes the script's last line. It holds the nonce, the offset at which loading
    /// starts, `trusted` or `restricted`, and `attachments` in Base64. Returns the notes for the user.
    pub fn finish(mut self, attachments: &[String]) -> Result<Vec<String>> {
        if let Some(missing) = self.pending_endings.first().filter(|_| !self.target.options.allow_incomplete) {
            return Err(incomplete_error(&format!("it lacks {missing}")));
        }
        let others = self.selection.finish()?;
        if !self.creates_objects && (!self.has_footer || !others.is_empty()) {
            return Err(Error::failed("the dump creates no tables, so restoring it would only delete the data")
                .hint("to run SQL in the present database, pipe it into: roost db shell <instance> <database>"));
        }
        others.into_iter().for_each(|name| self.note("other databases of the dump were left out", name));
        let fields: String = attachments.iter().map(|text| format!(" {}", STANDARD.encode(format!("{text}\n")))).collect();
        let trust = if self.target.options.trusted { "trusted" } else { "restricted" };
        let trailer = format!("\n-- {} {} {trust}{fields}\n", self.target.nonce, self.start);
        self.write(trailer.as_bytes())?;
        self.output.flush().map_err(|error| Error::failed(format!("cannot send the dump: {error}")))?;
        Ok(self.notes.into_iter().map(|(heading, names)| format!("{heading}: {}", join_names(names.into_iter()))).collect())
    }
}

fn incomplete_error(reason: &str) -> Error {
    Error::failed(format!("the dump is cut off: {reason}")).hint("if you know that the file is whole, add --allow-incomplete")
}
