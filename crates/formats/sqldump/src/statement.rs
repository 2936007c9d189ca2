//! One SQL statement: its bytes, its tokens, and replacements of single tokens.

use std::{collections::BTreeMap, ops::Range};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A keyword, a number or an unquoted name.
    Word,
    /// A name in backticks or double quotes.
    Quoted,
    /// A string literal.
    Literal,
    /// One byte of punctuation.
    Symbol,
}

pub struct Token {
    pub kind: Kind,
    pub range: Range<usize>,
}

/// A statement without its delimiter. Methods take token indexes, and an index past the end matches nothing.
#[derive(Default)]
pub struct Statement {
    pub text: Vec<u8>,
    /// The tokens, without comments. Only the first tokens of an `INSERT` are recorded, so its rows cannot be edited.
    pub tokens: Vec<Token>,
    /// The line of the dump on which the statement starts.
    pub line: u64,
    /// False if the input ended before the delimiter.
    pub is_terminated: bool,
    pub edits: BTreeMap<usize, String>,
}

impl Statement {
    pub fn len(&self) -> usize {
        self.tokens.len()
    }

    pub fn raw(&self, index: usize) -> &[u8] {
        self.tokens.get(index).map_or(&[], |token| &self.text[token.range.clone()])
    }

    pub fn kind(&self, index: usize) -> Option<Kind> {
        self.tokens.get(index).map(|token| token.kind)
    }

    /// Whether the tokens from `index` on match a pattern such as `CREATE DATABASE|SCHEMA`, in any case.
    pub fn matches_at(&self, index: usize, pattern: &str) -> bool {
        let matches = |choices: &str, index| choices.split('|').any(|word| self.raw(index).eq_ignore_ascii_case(word.as_bytes()));
        pattern.split(' ').enumerate().all(|(offset, choices)| matches(choices, index.saturating_add(offset)))
    }

    pub fn starts(&self, pattern: &str) -> bool {
        self.matches_at(0, pattern)
    }

    /// Whether `pattern` matches at the token that is `distance` tokens before `index`.
    pub fn matches_before(&self, index: usize, distance: usize, pattern: &str) -> bool {
        index.checked_sub(distance).is_some_and(|index| self.matches_at(index, pattern))
    }

    pub fn find(&self, pattern: &str) -> Option<usize> {
        (0..self.len()).find(|&index| self.matches_at(index, pattern))
    }

    pub fn contains(&self, pattern: &str) -> bool {
        self.find(pattern).is_some()
    }

    /// Returns the index after `pattern` if it matches at `index`, and `index` otherwise.
    pub fn skip(&self, index: usize, pattern: &str) -> usize {
        if self.matches_at(index, pattern) { index + pattern.split(' ').count() } else { index }
    }

    /// Returns a token's text without its quotes.
    pub fn value(&self, index: usize) -> String {
        let text = String::from_utf8_lossy(self.raw(index));
        match text.chars().next() {
            Some(quote @ ('`' | '"' | '\'')) if text.len() > 1 && text.ends_with(quote) => {
                text[1..text.len() - 1].replace(&format!("{quote}{quote}"), &quote.to_string())
            }
            _ => text.into_owned(),
        }
    }

    /// Returns a token as a PostgreSQL identifier: unquoted names are folded to lower case.
    pub fn folded_name(&self, index: usize) -> String {
        if self.kind(index) == Some(Kind::Word) { self.value(index).to_ascii_lowercase() } else { self.value(index) }
    }

    /// Splits a range of tokens at the commas outside parentheses.
    pub fn split_list(&self, range: Range<usize>) -> Vec<Range<usize>> {
        let (mut items, mut start, mut depth) = (Vec::new(), range.start, 0);
        for index in range.clone() {
            match self.raw(index) {
                b"(" => depth += 1,
                b")" => depth -= 1,
                b"," if depth == 0 => items.push(std::mem::replace(&mut start, index + 1)..index),
                _ => {}
            }
        }
        items.push(start..range.end);
        items
    }

    /// Replaces a range of tokens with `text`. Comments and whitespace between them are preserved.
    pub fn replace(&mut self, range: Range<usize>, text: &str) {
        for index in range.start..range.end.min(self.len()) {
            self.edits.insert(index, if index == range.start { text.to_owned() } else { String::new() });
        }
    }

    /// Returns the statement's text with all replacements applied.
    pub fn render(self) -> Vec<u8> {
        if self.edits.is_empty() {
            return self.text;
        }
        let (mut output, mut position) = (Vec::with_capacity(self.text.len()), 0);
        for (index, text) in &self.edits {
            let range = &self.tokens[*index].range;
            output.extend_from_slice(&self.text[position..range.start]);
            output.extend_from_slice(text.as_bytes());
            position = range.end;
        }
        output.extend_from_slice(&self.text[position..]);
        output
    }
}
