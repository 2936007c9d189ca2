//! Splits a file into logical lines, one per instruction: joins continuation lines, drops comments and attaches heredocs.

use super::{
    heredoc::{self, Heredoc},
    words,
};
use crate::{
    dockerfile::language::Kind,
    error::{Error, Location, Problem},
};
use std::iter::Peekable;

/// The maximum size of a build file in bytes, which bounds all later work. Docker allows 64 KiB per line, and only a generated
/// file would reach this limit.
pub const MAX_FILE_BYTES: usize = 1024 * 1024;

/// The character for escapes and line continuations, unless `# escape=` sets another.
pub const DEFAULT_ESCAPE: char = '\\';

/// A file that is split into logical lines, before its instructions are parsed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lines {
    /// The character for escapes and line continuations.
    pub escape: char,
    /// The value of the `# syntax=` directive, if present.
    pub syntax: Option<String>,
    /// The value of the `# check=` directive, if present.
    pub check: Option<String>,
    /// The non-empty logical lines, in order.
    pub lines: Vec<Line>,
}

/// A logical line: the text of one instruction, which may span several lines of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The number of the first line in the file, counted from 1.
    pub first: u32,
    /// The number of the last line in the file, including heredocs.
    pub last: u32,
    /// The text with continuation lines joined, and without comments and empty lines.
    pub text: String,
    /// The original text, including comments, continuation lines and heredocs.
    pub source: String,
    /// The heredocs that follow the instruction.
    pub heredocs: Vec<Heredoc>,
}

/// Splits a file into logical lines.
pub fn read(kind: Kind, text: &str) -> Result<Lines, Error> {
    if text.len() > MAX_FILE_BYTES {
        return Err(Location::File(kind).error(Problem::FileTooLarge { size: text.len(), max: MAX_FILE_BYTES }));
    }
    let text = model::primitives::text::normalise(text);
    let physical = text.split_inclusive('\n').zip(1..);
    let mut reader =
        Reader { kind, escape: DEFAULT_ESCAPE, syntax: None, check: None, physical: physical.peekable(), source: String::new() };
    reader.read_directives()?;
    let mut lines = Vec::new();
    while let Some(line) = reader.next_logical_line()? {
        lines.push(line);
    }
    Ok(Lines { escape: reader.escape, syntax: reader.syntax, check: reader.check, lines })
}

struct Reader<'a, I: Iterator<Item = (&'a str, u32)>> {
    kind: Kind,
    escape: char,
    syntax: Option<String>,
    check: Option<String>,
    physical: Peekable<I>,
    /// The original text of the logical line that is being read.
    source: String,
}

impl<'a, I: Iterator<Item = (&'a str, u32)>> Reader<'a, I> {
    fn error(&self, line: u32, problem: Problem) -> Error {
        Location::Line(self.kind, line).error(problem)
    }

    /// Reads the parser directives, which must precede everything else, including comments.
    fn read_directives(&mut self) -> Result<(), Error> {
        let mut escaped = false;
        while let Some((line, number)) = self.physical.peek().copied() {
            let Some((name, value)) = parse_directive(line) else { break };
            let seen = match name.as_str() {
                "syntax" => self.syntax.replace(value).is_some(),
                "check" => self.check.replace(value).is_some(),
                "escape" => {
                    self.escape = match value.as_str() {
                        "\\" => '\\',
                        "`" => '`',
                        _ => return Err(self.error(number, Problem::BadEscape { value })),
                    };
                    std::mem::replace(&mut escaped, true)
                }
                _ => break,
            };
            if seen {
                return Err(self.error(number, Problem::RepeatedDirective { name }));
            }
            self.physical.next();
        }
        Ok(())
    }

    /// Returns the next line of the file with its number, and appends it to `source`.
    fn next_physical_line(&mut self) -> Result<Option<(&'a str, u32)>, Error> {
        let Some((line, number)) = self.physical.next() else { return Ok(None) };
        if line.contains('\0') {
            return Err(self.error(number, Problem::Nul));
        }
        self.source.push_str(line);
        Ok(Some((line, number)))
    }

    /// Returns the next logical line, skipping comments and empty lines.
    fn next_logical_line(&mut self) -> Result<Option<Line>, Error> {
        loop {
            self.source.clear();
            let Some((line, first)) = self.next_physical_line()? else { return Ok(None) };
            if is_comment(line) {
                continue;
            }
            let (begun, continues) = strip_continuation(line.trim_start(), self.escape);
            if begun.is_empty() && !continues {
                continue;
            }
            let mut last = first;
            let mut text = begun.to_owned();
            if continues {
                last = self.read_continuation(&mut text, last)?;
            }
            if text.trim().is_empty() {
                continue;
            }
            let mut heredocs = Vec::new();
            for begun in heredoc::find(&text_with_markers(&text, self.escape)) {
                let (heredoc, end) = self.read_heredoc(begun, first)?;
                last = end;
                heredocs.push(heredoc);
            }
            let source = self.source.trim_end_matches(['\r', '\n']).trim_start().to_owned();
            return Ok(Some(Line { first, last, text, source, heredocs }));
        }
    }

    /// Appends the continuation lines to `text`, and returns the number of the last one.
    fn read_continuation(&mut self, text: &mut String, mut last: u32) -> Result<u32, Error> {
        while let Some((line, number)) = self.next_physical_line()? {
            last = number;
            if is_comment(line) || line.trim().is_empty() {
                continue;
            }
            let (part, continues) = strip_continuation(line, self.escape);
            text.push_str(part);
            if !continues {
                break;
            }
        }
        Ok(last)
    }

    /// Reads the body of a heredoc whose marker is on `marker_line`. Also returns the line number of the closing delimiter.
    fn read_heredoc(&mut self, mut heredoc: Heredoc, marker_line: u32) -> Result<(Heredoc, u32), Error> {
        while let Some((line, number)) = self.next_physical_line()? {
            let end = line.trim_end_matches(['\r', '\n']);
            let end = if heredoc.chomp { end.trim_start_matches('\t') } else { end };
            if end == heredoc.name {
                return Ok((heredoc, number));
            }
            heredoc.content.push_str(line);
        }
        Err(self.error(marker_line, Problem::OpenHeredoc { name: heredoc.name }))
    }
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with('#')
}

/// Parses a `# name = value` directive, and converts the name to lower case.
fn parse_directive(line: &str) -> Option<(String, String)> {
    let (name, value) = line.trim().strip_prefix('#')?.split_once('=')?;
    let (name, value) = (name.trim(), value.trim());
    let word = name.starts_with(|c: char| c.is_ascii_alphabetic()) && name.chars().all(|c| c.is_ascii_alphanumeric());
    (word && !value.is_empty()).then(|| (name.to_ascii_lowercase(), value.to_owned()))
}

/// Strips the line ending and a trailing escape character, and returns whether the line continues. A doubled escape character
/// does not continue the line.
fn strip_continuation(line: &str, escape: char) -> (&str, bool) {
    let line = line.trim_end_matches(['\r', '\n']);
    match line.trim_end_matches([' ', '\t']).strip_suffix(escape) {
        Some(before) if !before.ends_with(escape) => (before, true),
        _ => (line, false),
    }
}

/// Returns the part of a line that may contain heredoc markers: the arguments of `RUN`, `COPY` or `ADD` (also after `ONBUILD`),
/// unless they are a JSON list. Flags are excluded, so quotes and `<<` in them have no effect.
fn text_with_markers(text: &str, escape: char) -> String {
    if !text.contains("<<") {
        return String::new();
    }
    let split = words::split(text, escape);
    let split = if split.name.eq_ignore_ascii_case("ONBUILD") { words::split(&split.rest, escape) } else { split };
    let has = ["RUN", "COPY", "ADD"].iter().any(|name| split.name.eq_ignore_ascii_case(name));
    if has && !matches!(words::parse_exec_form(&split.rest), Ok(Some(_))) { split.rest } else { String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(text: &str) -> Vec<String> {
        read(Kind::Dockerfile, text)
            .unwrap()
            .lines
            .into_iter()
            .map(|line| format!("{}-{} {}", line.first, line.last, line.text))
            .collect()
    }

    fn error_message(text: &str) -> String {
        read(Kind::Dockerfile, text).unwrap_err().to_string()
    }

    #[test]
    fn lines_are_joined() {
        assert_eq!(texts("RUN a \\\n  b\\\nc\nRUN d"), ["1-3 RUN a   bc", "4-4 RUN d"]);
        assert_eq!(texts("RUN a \\  \n b"), ["1-2 RUN a  b"], "blanks after the escape character");
        assert_eq!(texts("RUN a\\\\\nRUN b"), ["1-1 RUN a\\\\", "2-2 RUN b"], "an escaped one continues nothing");
        assert_eq!(texts("RUN a \\"), ["1-1 RUN a "], "at the end of the file");
        assert_eq!(texts("\n\n  RUN a\r\n"), ["3-3 RUN a"]);
        assert_eq!(texts("\u{feff}RUN a"), ["1-1 RUN a"]);
    }

    #[test]
    fn comments_and_empty_lines_inside_are_left_out() {
        assert_eq!(texts("# x\nRUN a \\\n# why\n\n  # and why\n && b # c\n# y\n"), ["2-6 RUN a  && b # c"]);
    }

    #[test]
    fn directives_come_first() {
        let read = |text: &str| super::read(Kind::Dockerfile, text).unwrap();
        let lines = read("# Syntax = docker/dockerfile:1\n#escape=`\n# check=skip=all\nRUN a `\n b\\\nRUN c");
        assert_eq!(
            (lines.escape, lines.syntax.as_deref(), lines.check.as_deref()),
            ('`', Some("docker/dockerfile:1"), Some("skip=all"))
        );
        assert_eq!(lines.lines.iter().map(|line| line.text.as_str()).collect::<Vec<_>>(), ["RUN a  b\\", "RUN c"]);
        assert_eq!(read("# hello\n# escape=`\n").escape, '\\', "after a comment it is a comment");
        assert_eq!(read("# other=1\n# escape=`\n").escape, '\\', "an unknown one is a comment");
        assert_eq!(error_message("# escape=x\n"), "Dockerfile line 1: escape=x is not possible: write escape=\\ or escape=`");
        assert_eq!(
            error_message("# syntax=a\n# syntax=b\n"),
            "Dockerfile line 2: the directive syntax appears a second time: remove one"
        );
    }

    #[test]
    fn heredocs_are_taken_out() {
        let line = |text: &str| read(Kind::Dockerfile, text).unwrap().lines.remove(0);
        let run = line("RUN <<EOF\n# not a comment\n\tx \\\nEOF\nRUN y");
        assert_eq!((run.first, run.last, run.heredocs[0].content.as_str()), (1, 4, "# not a comment\n\tx \\\n"));
        assert_eq!(run.source, "RUN <<EOF\n# not a comment\n\tx \\\nEOF");
        let two = line("COPY <<a <<-\"b\" \\\n /x/\n1\na\n\t2\n\tb\n");
        assert_eq!(two.heredocs.iter().map(Heredoc::chomped).collect::<Vec<_>>(), ["1\n", "2\n"]);
        assert_eq!((two.heredocs[0].expand, two.heredocs[1].expand), (true, false));
        assert_eq!(line("ONBUILD RUN <<E\nx\nE\n").heredocs.len(), 1);
        assert_eq!(line("RUN [\"<<E\"]\nRUN b").heredocs.len(), 0);
        assert_eq!(line("ENV a=<<E\nRUN b").heredocs.len(), 0);
        assert_eq!(
            error_message("FROM x\nRUN <<EOF\na\n"),
            "Dockerfile line 2: the heredoc EOF never ends: write EOF alone on a line below it"
        );
    }

    #[test]
    fn binary_and_oversized_files_are_rejected() {
        assert_eq!(error_message("FROM x\nRUN a\0b"), "Dockerfile line 2: the line contains a NUL byte, which is not allowed");
        assert_eq!(error_message(&"#\n".repeat(600_000)), "Dockerfile: it has 1200000 bytes, and a file may have 1048576");
    }
}
