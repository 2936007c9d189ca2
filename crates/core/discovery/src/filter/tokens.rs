//! Splits a filter expression into tokens: plain words, quoted strings and selectors.

use model::{Error, Result, error::sanitise_message};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Token {
    /// An operator, a keyword, or a value or selector without quotes.
    Plain(String),
    /// A string, with its escapes resolved.
    Quoted(String),
    /// A selector with brackets, such as `Meta["a.b"]`, split into its parts.
    Indexed(Vec<String>),
}

impl Token {
    /// Interprets the token as a value.
    pub fn text(self) -> String {
        match self {
            Self::Plain(text) | Self::Quoted(text) => text,
            Self::Indexed(path) => path.join("."),
        }
    }

    /// Interprets the token as a selector. A quoted selector that starts with a slash is a JSON pointer.
    pub fn path(self) -> Vec<String> {
        match self {
            Self::Indexed(path) => path,
            Self::Quoted(text) if text.starts_with('/') => {
                text.split('/').skip(1).map(|part| part.replace("~1", "/").replace("~0", "~")).collect()
            }
            Self::Plain(text) | Self::Quoted(text) => text.split('.').map(str::to_owned).collect(),
        }
    }

    /// Returns the syntax error for this token in a position where it is not allowed.
    pub fn unexpected(self) -> Error {
        Error::usage(sanitise_message(format!("the filter cannot be read at {:?}", self.text())))
    }
}

pub fn tokenise(text: &str) -> Result<Vec<Token>> {
    let mut words = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let symbol = |length: usize| (Token::Plain(rest[..length].to_owned()), &rest[length..]);
        let (word, after) = match first {
            '"' | '`' => quoted(rest).map(|(text, after)| (Token::Quoted(text), after))?,
            '=' | '!' if rest[1..].starts_with('=') => symbol(2),
            '(' | ')' | '=' | '!' | '[' => symbol(1),
            _ => unquoted(rest)?,
        };
        words.push(word);
        rest = after.trim_start();
    }
    Ok(words)
}

fn plain(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| c.is_whitespace() || "()=!\"`[".contains(c)).unwrap_or(text.len()))
}

fn unquoted(text: &str) -> Result<(Token, &str)> {
    let (word, mut rest) = plain(text);
    if !rest.starts_with('[') {
        return Ok((Token::Plain(word.to_owned()), rest));
    }
    let mut path: Vec<String> = word.split('.').map(str::to_owned).collect();
    while let Some(inside) = rest.strip_prefix('[') {
        let (key, after) = quoted(inside.trim_start())?;
        let after = after.trim_start().strip_prefix(']').ok_or_else(|| Error::usage("a bracket in the filter is not closed"))?;
        let (fields, after) = after.strip_prefix('.').map_or(("", after), plain);
        path.push(key);
        path.extend(fields.split('.').filter(|field| !field.is_empty()).map(str::to_owned));
        rest = after;
    }
    Ok((Token::Indexed(path), rest))
}

/// Parses the quoted string at the start of `text`, and returns it with the remaining text. Backticks quote raw text, and double
/// quotes allow escapes.
fn quoted(text: &str) -> Result<(String, &str)> {
    let mut chars = text.chars();
    let quote = chars.next().filter(|c| matches!(c, '"' | '`'));
    let quote = quote.ok_or_else(|| Error::usage("a key in brackets needs quotes in the filter"))?;
    let mut content = String::new();
    while let Some(c) = chars.next() {
        match c {
            _ if c == quote => return Ok((content, chars.as_str())),
            '\\' if quote == '"' => match chars.next() {
                Some(escaped @ ('"' | '\\')) => content.push(escaped),
                Some('n') => content.push('\n'),
                Some('t') => content.push('\t'),
                other => content.extend([c].into_iter().chain(other)),
            },
            _ => content.push(c),
        }
    }
    Err(Error::usage("a quote in the filter is not closed"))
}
