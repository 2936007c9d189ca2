//! Parses `.env` and the files of `env_file` and `label_file`.

use super::{Lookup, interpolate};
use crate::{Position, Variables, context::Context};
use api::Result;

/// A file of variables.
pub struct EnvFile<'a> {
    pub path: &'a str,
    /// The place that names the file, unless the command line does.
    pub from: Option<&'a Position>,
    /// Whether values are taken as they are, without quotes, comments or interpolation.
    pub raw: bool,
}

impl EnvFile<'_> {
    /// Adds the file's variables to `variables`. A value that refers to a variable tries `outer` first, and then `variables`.
    pub fn read(&self, outer: Lookup, variables: &mut Variables, context: &mut Context) -> Result<()> {
        let text = context.read(self.path, self.from)?;
        let mut cursor = Cursor { rest: &text, at: Position::new(&context.display_name(self.path), 1, 1) };
        cursor.at.from_variable = true;
        while cursor.skip_to_entry() {
            let mut at = cursor.at.clone();
            let (name, value) = if self.raw { cursor.raw_entry()? } else { cursor.entry()? };
            let lookup = |name: &str| outer(name).or_else(|| variables.get(name).cloned());
            let value = match value {
                Entry::Inherited => outer(name),
                Entry::Literal(value) => Some(value),
                Entry::Template(template) => Some(interpolate::text(&template, &mut at, &lookup, context)?),
            };
            context.budget.add_value(value.as_ref().map_or(0, String::len), &at)?;
            variables.extend(value.map(|value| (name.to_owned(), value)));
        }
        Ok(())
    }
}

/// What a line gives as a variable's value.
enum Entry {
    /// The line has only a name.
    Inherited,
    Literal(String),
    Template(String),
}

struct Cursor<'a> {
    rest: &'a str,
    at: Position,
}

impl<'a> Cursor<'a> {
    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        for c in taken.chars() {
            (self.at.line, self.at.column) = if c == '\n' { (self.at.line + 1, 1) } else { (self.at.line, self.at.column + 1) };
        }
        self.rest = rest;
        taken
    }

    fn take_while(&mut self, wanted: impl Fn(char) -> bool) -> &'a str {
        self.take(self.rest.find(|c| !wanted(c)).unwrap_or(self.rest.len()))
    }

    /// Skips white space and comments, and returns whether an entry follows.
    fn skip_to_entry(&mut self) -> bool {
        loop {
            self.take_while(char::is_whitespace);
            if !self.rest.starts_with('#') {
                return !self.rest.is_empty();
            }
            self.take_while(|c| c != '\n');
        }
    }

    fn raw_entry(&mut self) -> Result<(&'a str, Entry)> {
        let name = self.take_while(|c| c != '=' && !c.is_whitespace());
        let at = self.at.clone();
        match self.take_while(|c| c != '\n').split_at_checked(1) {
            Some(("=", value)) if !name.is_empty() => Ok((name, Entry::Literal(value.to_owned()))),
            None if at.column == self.at.column => Ok((name, Entry::Inherited)),
            _ => Err(at.error("a line must be NAME=value, without spaces in the name")),
        }
    }

    fn entry(&mut self) -> Result<(&'a str, Entry)> {
        if self.rest.strip_prefix("export").is_some_and(|rest| rest.starts_with(is_blank)) {
            self.take("export".len());
            self.take_while(is_blank);
        }
        let name = self.take_while(|c| c.is_alphanumeric() || "_.-[]".contains(c));
        self.take_while(is_blank);
        match self.rest.chars().next() {
            None | Some('\n') => return Ok((name, Entry::Inherited)),
            Some('=' | ':') => self.take(1),
            Some(_) => return Err(self.at.error("a line must be NAME=value, with only letters, digits and _.-[] in the name")),
        };
        self.take_while(is_blank);
        let value = match self.rest.chars().next() {
            Some('\'') => Entry::Literal(self.quoted('\'')?),
            Some('"') => Entry::Template(unescape(&self.quoted('"')?)),
            _ => {
                let line = self.take_while(|c| c != '\n');
                Entry::Template(line.split_once(" #").map_or(line, |(value, _)| value).trim_end().to_owned())
            }
        };
        Ok((name, value))
    }

    /// Reads a quoted value, which may have several lines. Only the escape of the quote itself is resolved.
    fn quoted(&mut self, quote: char) -> Result<String> {
        let mut value = String::new();
        let mut chars = self.rest.char_indices().skip(1);
        while let Some((index, c)) = chars.next() {
            if c == quote {
                self.take(index + 1);
                return Ok(value);
            }
            match if c == '\\' { chars.next() } else { None } {
                Some((_, escaped)) if escaped == quote => value.push(quote),
                Some((_, escaped)) => value.extend([c, escaped]),
                None => value.push(c),
            }
        }
        Err(self.at.error("the quote that starts here is never closed"))
    }
}

fn is_blank(c: char) -> bool {
    c != '\n' && c.is_whitespace()
}

/// Resolves the escapes of a value in double quotes. `\$` becomes `$$`, because interpolation follows.
fn unescape(mut rest: &str) -> String {
    const ESCAPES: [(&str, &str); 9] = [
        ("a", "\x07"),
        ("b", "\x08"),
        ("f", "\x0c"),
        ("n", "\n"),
        ("r", "\r"),
        ("t", "\t"),
        ("v", "\x0b"),
        ("\\", "\\"),
        ("$", "$$"),
    ];
    let mut value = String::new();
    while let Some((before, after)) = rest.split_once('\\') {
        value.push_str(before);
        let octal = after.get(..4).filter(|digits| digits.starts_with('0')).and_then(|digits| u8::from_str_radix(digits, 8).ok());
        let (length, meaning) = match (octal, ESCAPES.iter().find(|(letter, _)| after.starts_with(letter))) {
            (Some(code), _) => (4, char::from(code).to_string()),
            (None, Some((_, meaning))) => (1, (*meaning).to_owned()),
            (None, None) => (0, "\\".to_owned()),
        };
        value.push_str(&meaning);
        rest = &after[length..];
    }
    value + rest
}
