//! The scanner that expands variables, quotes and escapes in a single pass over the text.

use super::{ExpandError, Lookup, MAX_DEPTH, MAX_EXPANDED_BYTES, Pattern};

/// The text expanded so far, both as one string and split into words.
#[derive(Debug, Default)]
pub(super) struct Output {
    /// The whole output, not split into words.
    pub text: String,
    words: Vec<String>,
    word: String,
}

impl Output {
    /// Appends a literal character. If `splits` is set, whitespace ends the current word.
    fn push(&mut self, c: char, splits: bool) {
        self.text.push(c);
        if splits && c.is_whitespace() {
            self.end_word();
        } else {
            self.word.push(c);
        }
    }

    fn append(&mut self, text: &str, splits: bool) {
        text.chars().for_each(|c| self.push(c, splits));
    }

    fn end_word(&mut self) {
        if !self.word.is_empty() {
            self.words.push(std::mem::take(&mut self.word));
        }
    }

    /// Returns an error if the output exceeds the size limit.
    const fn check_size(&self) -> Result<(), ExpandError> {
        if self.text.len() > MAX_EXPANDED_BYTES { Err(ExpandError::TooLong { max: MAX_EXPANDED_BYTES }) } else { Ok(()) }
    }

    pub fn into_words(mut self) -> Vec<String> {
        self.end_word();
        self.words
    }
}

/// The delimiter at which a scan stops.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Terminator {
    End,
    Brace,
    Slash,
}

impl Terminator {
    const fn character(self) -> Option<char> {
        match self {
            Self::End => None,
            Self::Brace => Some('}'),
            Self::Slash => Some('/'),
        }
    }
}

pub(super) struct Scanner<'a> {
    text: &'a str,
    letters: std::iter::Peekable<std::str::Chars<'a>>,
    escape: char,
    quotes: bool,
    depth: usize,
    lookup: Lookup<'a>,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a str, escape: char, lookup: Lookup<'a>) -> Self {
        Self { text, letters: text.chars().peekable(), escape, quotes: true, depth: 0, lookup }
    }

    /// Treats quotes as ordinary characters, as heredocs require.
    pub const fn without_quotes(mut self) -> Self {
        self.quotes = false;
        self
    }

    /// Expands the rest of the text.
    pub fn expand_all(&mut self) -> Result<Output, ExpandError> {
        self.expand_until(Terminator::End, false)
    }

    fn excerpt(&self) -> String {
        const MAX_EXCERPT_CHARS: usize = 120;
        if self.text.chars().count() <= MAX_EXCERPT_CHARS {
            return self.text.to_owned();
        }
        format!("{}…", self.text.chars().take(MAX_EXCERPT_CHARS).collect::<String>())
    }

    /// Expands the text up to the terminator `until`. `raw` preserves escape characters, because patterns process their own
    /// escapes.
    fn expand_until(&mut self, until: Terminator, raw: bool) -> Result<Output, ExpandError> {
        let mut output = Output::default();
        loop {
            output.check_size()?;
            let Some(c) = self.letters.next() else { break };
            match c {
                c if Some(c) == until.character() => return Ok(output),
                '\'' if self.quotes => self.scan_single_quoted(&mut output)?,
                '"' if self.quotes => self.scan_double_quoted(&mut output, raw)?,
                '$' => {
                    let value = self.expand_variable()?;
                    output.append(&value, true);
                }
                c if c == self.escape => {
                    if raw {
                        output.push(c, false);
                    }
                    if let Some(escaped) = self.letters.next() {
                        output.push(escaped, false);
                    }
                }
                c => output.push(c, true),
            }
        }
        match until {
            Terminator::End => Ok(output),
            Terminator::Brace => Err(ExpandError::OpenBrace { text: self.excerpt() }),
            Terminator::Slash => Err(ExpandError::NoReplacement { text: self.excerpt() }),
        }
    }

    /// Copies the text after an opening single quote literally, up to the closing quote.
    fn scan_single_quoted(&mut self, output: &mut Output) -> Result<(), ExpandError> {
        loop {
            match self.letters.next() {
                None => return Err(ExpandError::OpenQuote { text: self.excerpt(), quote: '\'', escape: self.escape }),
                Some('\'') => return Ok(()),
                Some(c) => output.push(c, false),
            }
        }
    }

    /// Expands the text after an opening double quote, up to the closing quote.
    fn scan_double_quoted(&mut self, output: &mut Output, raw: bool) -> Result<(), ExpandError> {
        loop {
            output.check_size()?;
            match self.letters.next() {
                None => return Err(ExpandError::OpenQuote { text: self.excerpt(), quote: '"', escape: self.escape }),
                Some('"') => return Ok(()),
                Some('$') => {
                    let value = self.expand_variable()?;
                    output.append(&value, false);
                }
                Some(c) if c == self.escape => {
                    let escape = self.escape;
                    let escaped = self.letters.next_if(|c| matches!(c, '"' | '$') || *c == escape);
                    if raw || escaped.is_none() {
                        output.push(c, false);
                    }
                    if let Some(escaped) = escaped {
                        output.push(escaped, false);
                    }
                }
                Some(c) => output.push(c, false),
            }
        }
    }

    /// Expands the text after a `$`. Returns the variable's value, or a literal `$` if no name follows.
    fn expand_variable(&mut self) -> Result<String, ExpandError> {
        if self.letters.next_if_eq(&'{').is_none() {
            let name = self.scan_name();
            return Ok(if name.is_empty() { "$".to_owned() } else { self.value(&name).unwrap_or_default() });
        }
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(ExpandError::TooDeep { text: self.excerpt(), max: MAX_DEPTH });
        }
        let value = self.expand_braces();
        self.depth -= 1;
        value
    }

    /// Expands the text after `${`, up to the closing brace.
    fn expand_braces(&mut self) -> Result<String, ExpandError> {
        match self.letters.peek() {
            None => return Err(ExpandError::OpenBrace { text: self.excerpt() }),
            Some('{' | '}' | ':') => return Err(ExpandError::NoName { text: self.excerpt(), escape: self.escape }),
            Some(_) => {}
        }
        let name = self.scan_name();
        match self.letters.next() {
            None => Err(ExpandError::OpenBrace { text: self.excerpt() }),
            Some('}') => Ok(self.value(&name).unwrap_or_default()),
            Some(':') => match self.letters.next() {
                Some(modifier @ ('-' | '+' | '?')) => {
                    let value = self.value(&name).filter(|value| !value.is_empty());
                    self.apply_modifier(&name, value, modifier, "is not allowed to be empty")
                }
                None => Err(ExpandError::OpenBrace { text: self.excerpt() }),
                Some(other) => Err(ExpandError::Modifier { text: self.excerpt(), modifier: format!(":{other}") }),
            },
            Some(modifier @ ('-' | '+' | '?')) => {
                let value = self.value(&name);
                self.apply_modifier(&name, value, modifier, "is not allowed to be unset")
            }
            Some(side @ ('#' | '%')) => self.trim_value(&name, side),
            Some('/') => self.replace_in_value(&name),
            Some(other) => Err(ExpandError::Modifier { text: self.excerpt(), modifier: other.to_string() }),
        }
    }

    /// Applies a modifier: `-` supplies a default, `+` replaces a value that is set, and `?` fails if there is no value.
    fn apply_modifier(
        &mut self,
        name: &str,
        value: Option<String>,
        modifier: char,
        missing: &str,
    ) -> Result<String, ExpandError> {
        let word = self.expand_until(Terminator::Brace, false)?.text;
        match (modifier, value) {
            ('-', value) => Ok(value.unwrap_or(word)),
            ('+', Some(_)) => Ok(word),
            ('+', None) => Ok(String::new()),
            (_, Some(value)) => Ok(value),
            (_, None) => {
                let message = if word.is_empty() { missing.to_owned() } else { word };
                Err(ExpandError::RequiredVariable { name: name.to_owned(), message })
            }
        }
    }

    /// Removes a prefix (`#`, `##`) or suffix (`%`, `%%`) from a value. The single form removes the shortest match, and the
    /// double form the longest.
    fn trim_value(&mut self, name: &str, side: char) -> Result<String, ExpandError> {
        let longest = self.letters.next_if_eq(&side).is_some();
        let pattern = self.scan_pattern(Terminator::Brace)?;
        let value = self.value(name).unwrap_or_default();
        if side == '#' { pattern.without_prefix(&value, longest) } else { pattern.without_suffix(&value, longest) }
    }

    /// Replaces the first match (`/`) or all matches (`//`) of a pattern in a variable's value.
    fn replace_in_value(&mut self, name: &str) -> Result<String, ExpandError> {
        let all = self.letters.next_if_eq(&'/').is_some();
        let pattern = self.scan_pattern(Terminator::Slash)?;
        let replacement = self.expand_until(Terminator::Brace, true)?.text;
        let value = self.value(name).unwrap_or_default();
        let replaced = pattern.replace(&value, &replacement, all)?;
        if replaced.len() > MAX_EXPANDED_BYTES { Err(ExpandError::TooLong { max: MAX_EXPANDED_BYTES }) } else { Ok(replaced) }
    }

    fn scan_pattern(&mut self, until: Terminator) -> Result<Pattern, ExpandError> {
        let text = self.expand_until(until, true)?.text;
        Pattern::parse(&text).map_err(|letter| ExpandError::PatternEscape { text, letter })
    }

    /// Reads a variable name. As in a shell, it may also be a number (`$1`) or one special character (`$?`), but such variables
    /// are never set.
    fn scan_name(&mut self) -> String {
        let mut name = String::new();
        if let Some(first) = self.letters.next_if(char::is_ascii_digit) {
            name.push(first);
            while let Some(digit) = self.letters.next_if(char::is_ascii_digit) {
                name.push(digit);
            }
        } else if let Some(special) = self.letters.next_if(|c| "@*#?-$!".contains(*c)) {
            name.push(special);
        } else {
            while let Some(c) = self.letters.next_if(|c| c.is_alphanumeric() || *c == '_') {
                name.push(c);
            }
        }
        name
    }

    fn value(&self, name: &str) -> Option<String> {
        (self.lookup)(name)
    }
}
