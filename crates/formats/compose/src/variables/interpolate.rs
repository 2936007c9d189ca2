//! Substitutes `$NAME`, `${NAME}` and the forms with `-`, `+` and `?`. `$$` is a dollar sign.

use super::Lookup;
use crate::{
    Position, Variables,
    context::Context,
    limits::{INTERPOLATED_BYTES_MAX, INTERPOLATION_DEPTH_MAX},
    yaml::{Node, Value},
};
use api::{Error, Result};

/// Substitutes variables in every string of a tree. Keys stay as they are.
pub fn tree(node: &mut Node, variables: &Variables, context: &mut Context) -> Result<()> {
    match &mut node.value {
        Value::Text(value) if value.contains('$') => {
            *value = text(value, &mut node.at, &|name| variables.get(name).cloned(), context)?;
            Ok(())
        }
        _ => node.each_child(&mut |child| tree(child, variables, context)),
    }
}

/// Substitutes variables in one string, and records in `at` whether the result contains a variable's value.
pub fn text(template: &str, at: &mut Position, lookup: Lookup, context: &mut Context) -> Result<String> {
    let mut expansion = Expansion { at, lookup, context, result: String::new(), substituted: false };
    expansion.expand(template, 0)?;
    let Expansion { result, substituted, .. } = expansion;
    at.from_variable |= substituted;
    Ok(result)
}

struct Expansion<'a, 'b> {
    at: &'a Position,
    lookup: Lookup<'a>,
    context: &'a mut Context<'b>,
    result: String,
    substituted: bool,
}

impl Expansion<'_, '_> {
    fn expand(&mut self, mut rest: &str, depth: usize) -> Result<()> {
        if depth > INTERPOLATION_DEPTH_MAX {
            return Err(self.at.error(format!("variables are nested more than {INTERPOLATION_DEPTH_MAX} levels deep")));
        }
        while let Some((before, after)) = rest.split_once('$') {
            self.result.push_str(before);
            rest = match (after.strip_prefix('{'), split_name(after)) {
                (Some(inside), _) => self.braced(inside, depth)?,
                (None, ("", _)) => {
                    self.result.push('$');
                    after.strip_prefix('$').unwrap_or(after)
                }
                (None, (name, after)) => self.plain(name).map(|()| after)?,
            };
        }
        self.result.push_str(rest);
        Ok(())
    }

    /// Expands what follows `${`, and returns the text after the closing brace.
    fn braced<'t>(&mut self, inside: &'t str, depth: usize) -> Result<&'t str> {
        let (name, after) = Some(split_name(inside)).filter(|(name, _)| !name.is_empty()).ok_or_else(|| self.invalid())?;
        if let Some(rest) = after.strip_prefix('}') {
            return self.plain(name).map(|()| rest);
        }
        let operation = after.strip_prefix(':').unwrap_or(after);
        let operand = operation.strip_prefix(['-', '+', '?']).ok_or_else(|| self.invalid())?;
        let end = closing_brace(operand).ok_or_else(|| self.invalid())?;
        let value = self.value(name)?.filter(|value| !(after.starts_with(':') && value.is_empty()));
        match (&operation[..1], value) {
            ("-", None) | ("+", Some(_)) => self.expand(&operand[..end], depth + 1)?,
            ("?", None) => {
                let error = self.at.error(format!("the required variable {} has no value", self.at.quote(name)));
                return Err(if end == 0 || self.at.from_variable { error } else { error.detail(&operand[..end]) });
            }
            (_, value) => self.push_value(&value.unwrap_or_default())?,
        }
        Ok(&operand[end + 1..])
    }

    fn plain(&mut self, name: &str) -> Result<()> {
        if let Some(value) = self.value(name)? {
            return self.push_value(&value);
        }
        // In an environment file, the supposed name is often the rest of a password that contains a dollar sign.
        let message = if self.at.from_variable {
            format!("line {} of {} uses a variable that is not set; to keep a $, use single quotes", self.at.line, self.at.file)
        } else {
            format!("the variable {} is not set, so it is empty", self.at.quote(name))
        };
        self.context.warn_of_unset_variable(self.at, message);
        Ok(())
    }

    fn value(&mut self, name: &str) -> Result<Option<String>> {
        let value = (self.lookup)(name);
        self.context.budget.add_text(value.as_ref().map_or(0, String::len), self.at)?;
        Ok(value)
    }

    fn push_value(&mut self, value: &str) -> Result<()> {
        self.substituted |= !value.is_empty();
        self.result.push_str(value);
        if self.result.len() > INTERPOLATED_BYTES_MAX {
            return Err(self.at.error(format!("variables make this value larger than {} MiB", INTERPOLATED_BYTES_MAX >> 20)));
        }
        Ok(())
    }

    fn invalid(&self) -> Error {
        let error = self.at.error("a variable must be written as ${NAME}, ${NAME:-default}, ${NAME:+other} or ${NAME:?message}");
        error.hint("write $$ for a dollar sign that does not start a variable")
    }
}

/// Splits text after the variable name at its start, which may be empty.
fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return ("", text);
    }
    text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()))
}

/// Finds the brace that ends an operand: the matching one, or else the last one on the line.
fn closing_brace(operand: &str) -> Option<usize> {
    let (mut open, mut last) = (0, None);
    for (index, byte) in operand.bytes().enumerate().take_while(|(_, byte)| *byte != b'\n') {
        match byte {
            b'{' => open += 1,
            b'}' if open == 0 => return Some(index),
            b'}' => (open, last) = (open - 1, Some(index)),
            _ => {}
        }
    }
    last
}
