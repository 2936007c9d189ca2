//! Splits SQL into statements as the engines' own clients do.

use crate::{
    read_error,
    source::BOM,
    statement::{Kind, Statement, Token},
};
use api::{Error, Result, resource::db::Engine};
use std::io::Read;

/// Maximum size of a statement, in bytes. Neither engine accepts a larger one.
const MAX_STATEMENT_BYTES: usize = 1 << 30;
/// The maximum number of tokens in a statement other than `INSERT`, which bounds memory use.
const MAX_TOKENS: usize = 4_000_000;
/// The number of tokens that are recorded for an `INSERT`: enough to include the name of its table.
const INSERT_TOKENS: usize = 12;
/// The number of bytes that are read from the input at a time.
const CHUNK_BYTES: u64 = 64 << 10;

/// One top-level element of a dump: a comment, a client command or a statement.
pub enum Item {
    /// A line comment.
    Comment(String),
    /// A client command: a line that starts with a backslash.
    Command(String),
    Statement(Statement),
}

/// The scanner's rules for string escapes and encodings, which a dump's own `SET` statements can change.
#[derive(Clone, Copy)]
pub struct Syntax {
    /// Whether a backslash escapes the next byte in an ordinary string.
    pub backslash_escapes: bool,
    /// For multi-byte encodings, tests whether a byte starts a character whose second byte can look like a backslash.
    pub is_lead_byte: Option<fn(u8) -> bool>,
}

impl Syntax {
    pub fn set_encoding(&mut self, name: &str) {
        self.is_lead_byte = match name.to_ascii_lowercase().as_str() {
            "sjis" | "cp932" | "shift_jis_2004" => Some(|byte| matches!(byte, 0x81..=0x9f | 0xe0..=0xfc)),
            "gbk" | "big5" | "gb18030" => Some(|byte| matches!(byte, 0x81..=0xfe)),
            _ => None,
        };
    }
}

pub struct Scanner<'a> {
    pub syntax: Syntax,
    /// The line number of the next byte that has not been returned yet.
    pub line: u64,
    input: &'a mut dyn Read,
    is_mysql: bool,
    delimiter: Vec<u8>,
    buffer: Vec<u8>,
    /// The offset of the current item in the buffer. All other positions are relative to this offset.
    start: usize,
}

/// The parentheses, blocks and executable comments that are open at the current position in a statement.
#[derive(Default)]
struct Nesting {
    parentheses: usize,
    /// The depth of PostgreSQL's `BEGIN ATOMIC` block and the `CASE` expressions inside it.
    blocks: usize,
    /// Whether the position is inside MySQL's `/*! … */`, whose content is executed as SQL.
    is_in_executable_comment: bool,
}

const fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}

impl<'a> Scanner<'a> {
    pub fn new(input: &'a mut dyn Read, engine: Engine, syntax: Syntax) -> Self {
        Self { syntax, line: 1, input, is_mysql: engine == Engine::Mysql, delimiter: b";".to_vec(), buffer: Vec::new(), start: 0 }
    }

    pub fn next_item(&mut self) -> Result<Option<Item>> {
        while let Some(byte) = self.byte(0)? {
            if byte.is_ascii_whitespace() {
                self.advance(1);
            } else if self.has_text(0, BOM)? {
                self.advance(BOM.len());
            } else if self.has_text(0, b"--")? || self.is_mysql && byte == b'#' {
                return Ok(Some(Item::Comment(self.take_line()?)));
            } else if byte == b'\\' {
                return Ok(Some(Item::Command(self.take_line()?)));
            } else if let Some(end) = self.block_comment(0)? {
                self.advance(end);
            } else if self.is_mysql && (self.has_text(0, b"delimiter ")? || self.has_text(0, b"delimiter\t")?) {
                let line = self.take_line()?;
                self.delimiter = line.split_whitespace().nth(1).unwrap_or(";").trim_matches(['\'', '"']).into();
            } else if self.is_tool_warning()? {
                self.take_line()?;
            } else if let Some(statement) = Some(self.scan_statement()?).filter(|statement| statement.len() > 0) {
                return Ok(Some(Item::Statement(statement)));
            }
        }
        Ok(None)
    }

    /// Passes the rows after `COPY … FROM stdin` to `write` unchanged, with the line that ends them.
    pub fn copy_rows(&mut self, mut write: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let first = self.line;
        self.take_line()?;
        loop {
            let end = self.line_end(0)?;
            let row = &self.buffer[self.start..self.start + end];
            if matches!(row, b"\\." | b"\\.\r") {
                write(row)?;
                self.advance(end);
                return write(b"\n");
            }
            write(self.buffer.get(self.start..=self.start + end).ok_or_else(|| truncated_error("the rows of the COPY", first))?)?;
            self.advance(end + 1);
        }
    }

    /// Whether a line is a harmless message of the dump tool. `docker exec -t` and `2>&1` mix those into the dump.
    fn is_tool_warning(&mut self) -> Result<bool> {
        const STARTS: [&[u8]; 5] = [
            b"mysqldump: [Warning]",
            b"mysqldump: Deprecated program name",
            b"mysqldump: Error: 'Access denied; you need (at least one of) the PROCESS privilege",
            b"Warning: ",
            b"Enter password:",
        ];
        for start in STARTS {
            if self.is_mysql && self.has_text(0, start)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn scan_statement(&mut self) -> Result<Statement> {
        let mut statement = Statement { line: self.line, ..Statement::default() };
        let (mut at, mut end, mut nesting, mut limit) = (0, 0, Nesting::default(), MAX_TOKENS);
        while let Some(byte) = self.byte(at)? {
            if let Some(length) = self.terminator(at, byte, &statement, &nesting)? {
                statement.is_terminated = true;
                at += length;
                break;
            }
            if let Some(after) = self.space_or_comment(at, byte)? {
                at = after;
                continue;
            }
            if let Some(after) = self.executable_comment_marker(at, byte, &mut nesting)? {
                (at, end) = (after, after);
                continue;
            }
            let token = self.scan_token(at, byte)?;
            (at, end) = (token.range.end, token.range.end);
            self.update_nesting(&token, &statement, &mut nesting);
            if statement.len() == 0 && (self.is_keyword(&token, "INSERT") || self.is_keyword(&token, "REPLACE")) {
                limit = INSERT_TOKENS;
            }
            if statement.len() < limit {
                statement.tokens.push(token);
            } else if limit == MAX_TOKENS {
                return Err(Error::failed(format!("line {}: the statement has more than {MAX_TOKENS} tokens", self.line)));
            }
        }
        statement.text = self.buffer[self.start..self.start + end].to_vec();
        self.advance(at);
        Ok(statement)
    }

    /// Returns the length of the delimiter at offset `at`, if it ends the statement.
    fn terminator(&mut self, at: usize, byte: u8, statement: &Statement, nesting: &Nesting) -> Result<Option<usize>> {
        if !self.is_mysql {
            return Ok((byte == b';' && nesting.parentheses == 0 && nesting.blocks == 0).then_some(1));
        }
        if self.is_delimiter(at, byte)? {
            return Ok(Some(self.delimiter.len()));
        }
        // The MySQL client ends `USE` at the end of its line. The database server splits simple statements at semicolons, even if
        // `DELIMITER` has set another delimiter.
        let starts = |word: &str| statement.tokens.first().is_some_and(|first| self.is_keyword(first, word));
        let ends = match byte {
            b'\n' => statement.len() > 1 && starts("USE"),
            b';' => ["SET", "USE", "DROP", "INSERT", "LOCK", "UNLOCK", "COMMIT"].into_iter().any(starts),
            _ => false,
        };
        Ok((ends && !nesting.is_in_executable_comment).then_some(1))
    }

    fn is_delimiter(&mut self, at: usize, byte: u8) -> Result<bool> {
        if self.delimiter.first() != Some(&byte) {
            return Ok(false);
        }
        self.byte(at + self.delimiter.len() - 1)?;
        Ok(self.buffer[self.start + at..].starts_with(&self.delimiter))
    }

    fn update_nesting(&self, token: &Token, statement: &Statement, nesting: &mut Nesting) {
        match (token.kind, self.buffer[self.start + token.range.start]) {
            (Kind::Symbol, b'(') => nesting.parentheses += 1,
            (Kind::Symbol, b')') => nesting.parentheses = nesting.parentheses.saturating_sub(1),
            (Kind::Word, _) if !self.is_mysql && nesting.parentheses == 0 => {
                let follows = |word| statement.tokens.last().is_some_and(|last| self.is_keyword(last, word));
                if self.is_keyword(token, "ATOMIC") && follows("BEGIN") || nesting.blocks > 0 && self.is_keyword(token, "CASE") {
                    nesting.blocks += 1;
                } else if self.is_keyword(token, "END") {
                    nesting.blocks = nesting.blocks.saturating_sub(1);
                }
            }
            _ => {}
        }
    }

    fn space_or_comment(&mut self, at: usize, byte: u8) -> Result<Option<usize>> {
        match byte {
            b' ' | b'\t' | b'\n' | b'\r' | 0x0c => Ok(Some(at + 1)),
            b'#' if self.is_mysql => self.line_end(at).map(Some),
            b'-' if self.has_text(at, b"--")? && (!self.is_mysql || self.byte(at + 2)?.is_none_or(|next| next <= b' ')) => {
                self.line_end(at).map(Some)
            }
            b'/' => self.block_comment(at),
            _ => Ok(None),
        }
    }

    /// If a block comment that the server ignores starts at offset `at`, returns the offset after it.
    fn block_comment(&mut self, at: usize) -> Result<Option<usize>> {
        if !self.has_text(at, b"/*")? || self.executable_comment(at)?.is_some() {
            return Ok(None);
        }
        let (mut at, mut depth) = (at + 2, 1);
        while depth > 0 {
            match self.byte(at)? {
                None => return Err(truncated_error("a comment", self.line)),
                Some(b'*') if self.has_text(at, b"*/")? => (at, depth) = (at + 2, depth - 1),
                Some(b'/') if !self.is_mysql && self.has_text(at, b"/*")? => (at, depth) = (at + 2, depth + 1),
                Some(_) => at += 1,
            }
        }
        Ok(Some(at))
    }

    /// If a comment that MariaDB executes starts at offset `at`, returns the offset after its opening marker. MariaDB ignores
    /// such comments if they are for MySQL 5.7 or later.
    fn executable_comment(&mut self, at: usize) -> Result<Option<usize>> {
        let is_for_mariadb = self.has_text(at, b"/*M!")?;
        if !self.is_mysql || !is_for_mariadb && !self.has_text(at, b"/*!")? {
            return Ok(None);
        }
        let (mut end, mut version) = (at + 3 + usize::from(is_for_mariadb), 0_u32);
        while let Some(digit) = self.byte(end)?.filter(|byte| byte.is_ascii_digit() && version < 100_000) {
            (end, version) = (end + 1, version * 10 + u32::from(digit - b'0'));
        }
        let is_ignored = version == 999_999 || !is_for_mariadb && (50_700..100_000).contains(&version);
        Ok((!is_ignored).then_some(end))
    }

    fn executable_comment_marker(&mut self, at: usize, byte: u8, nesting: &mut Nesting) -> Result<Option<usize>> {
        let end = match byte {
            b'/' => self.executable_comment(at)?,
            b'*' if nesting.is_in_executable_comment && self.has_text(at, b"*/")? => Some(at + 2),
            _ => None,
        };
        if end.is_some() {
            nesting.is_in_executable_comment = byte == b'/';
        }
        Ok(end)
    }

    fn scan_token(&mut self, at: usize, byte: u8) -> Result<Token> {
        let escapes = self.syntax.backslash_escapes;
        let (kind, end) = match byte {
            b'\'' => (Kind::Literal, self.scan_quoted(at, escapes)?),
            b'"' => (Kind::Quoted, self.scan_quoted(at, escapes && self.is_mysql)?),
            b'`' if self.is_mysql => (Kind::Quoted, self.scan_quoted(at, false)?),
            b'E' | b'e' if !self.is_mysql && self.has_text(at + 1, b"'")? => (Kind::Literal, self.scan_quoted(at + 1, true)?),
            b'$' if !self.is_mysql => self.scan_dollar_quoted(at)?.map_or((Kind::Symbol, at + 1), |end| (Kind::Literal, end)),
            b'\\' if !self.is_mysql || self.byte(at + 1)? != Some(b'N') => {
                return Err(Error::failed(format!("line {}: the statement contains a command for the client", self.line)));
            }
            0..=8 => return Err(Error::failed(format!("line {}: the file contains binary data instead of SQL", self.line))),
            _ if is_word(byte) => (Kind::Word, self.scan_word(at)?),
            _ => (Kind::Symbol, at + 1),
        };
        Ok(Token { kind, range: at..end })
    }

    fn scan_word(&mut self, start: usize) -> Result<usize> {
        let mut at = start;
        while let Some(byte) = self.byte(at)?.filter(|byte| is_word(*byte)) {
            if at > start && self.is_delimiter(at, byte)? {
                break;
            }
            at += self.character_length(at, byte)?;
        }
        Ok(at)
    }

    fn character_length(&mut self, at: usize, byte: u8) -> Result<usize> {
        let is_pair = self.syntax.is_lead_byte.is_some_and(|is_lead| is_lead(byte));
        Ok(1 + usize::from(is_pair && self.byte(at + 1)?.is_some_and(|next| next >= 0x40)))
    }

    /// Returns the offset after the quoted text that starts at `start`.
    fn scan_quoted(&mut self, start: usize, escapes: bool) -> Result<usize> {
        let (quote, mut at) = (self.buffer[self.start + start], start + 1);
        while let Some(byte) = self.byte(at)? {
            if byte == quote && self.byte(at + 1)? != Some(quote) {
                return Ok(at + 1);
            }
            at += if byte == quote || byte == b'\\' && escapes {
                2
            } else if self.syntax.is_lead_byte.is_some() {
                self.character_length(at, byte)?
            } else {
                let rest = &self.buffer[self.start + at + 1..];
                1 + memchr::memchr2(quote, b'\\', rest).unwrap_or(rest.len())
            };
        }
        Err(truncated_error("a quoted text of the statement", self.line))
    }

    fn scan_dollar_quoted(&mut self, start: usize) -> Result<Option<usize>> {
        let mut at = start + 1;
        while self.byte(at)?.is_some_and(|byte| is_word(byte) && byte != b'$') {
            at += 1;
        }
        if self.byte(at)? != Some(b'$') || self.buffer[self.start + start + 1].is_ascii_digit() {
            return Ok(None);
        }
        let tag = self.buffer[self.start + start..=self.start + at].to_vec();
        loop {
            at += 1;
            if self.byte(at + tag.len() - 1)?.is_none() {
                return Err(truncated_error("a quoted text of the statement", self.line));
            }
            if self.buffer[self.start + at..].starts_with(&tag) {
                return Ok(Some(at + tag.len()));
            }
        }
    }

    fn is_keyword(&self, token: &Token, word: &str) -> bool {
        self.buffer[self.start + token.range.start..self.start + token.range.end].eq_ignore_ascii_case(word.as_bytes())
    }

    /// Whether the input at offset `at` starts with `text`, ignoring case.
    fn has_text(&mut self, at: usize, text: &[u8]) -> Result<bool> {
        for (offset, expected) in text.iter().enumerate() {
            if !self.byte(at + offset)?.is_some_and(|byte| byte.eq_ignore_ascii_case(expected)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the offset of the next LF, or of the end of the input.
    fn line_end(&mut self, mut at: usize) -> Result<usize> {
        while self.byte(at)?.is_some_and(|byte| byte != b'\n') {
            let rest = &self.buffer[self.start + at..];
            at += memchr::memchr(b'\n', rest).unwrap_or(rest.len());
        }
        Ok(at)
    }

    fn take_line(&mut self) -> Result<String> {
        let end = self.line_end(0)?;
        let line = String::from_utf8_lossy(&self.buffer[self.start..self.start + end]).trim_end().to_owned();
        let length = end + usize::from(self.byte(end)?.is_some());
        self.advance(length);
        Ok(line)
    }

    fn advance(&mut self, length: usize) {
        self.line += memchr::memchr_iter(b'\n', &self.buffer[self.start..self.start + length]).count() as u64;
        self.start += length;
    }

    fn byte(&mut self, at: usize) -> Result<Option<u8>> {
        while self.start + at >= self.buffer.len() {
            self.buffer.drain(..std::mem::take(&mut self.start));
            if self.buffer.len() > MAX_STATEMENT_BYTES {
                return Err(Error::failed(format!("line {}: the statement is larger than 1 GiB", self.line)));
            }
            if Read::take(&mut *self.input, CHUNK_BYTES).read_to_end(&mut self.buffer).map_err(read_error)? == 0 {
                return Ok(None);
            }
        }
        Ok(Some(self.buffer[self.start + at]))
    }
}

fn truncated_error(what: &str, line: u64) -> Error {
    Error::failed(format!("the dump is cut off: it ends in {what} on line {line}"))
}
