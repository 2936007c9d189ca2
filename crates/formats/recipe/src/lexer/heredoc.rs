//! Heredocs: blocks of text that follow an instruction, as in a shell.

use serde::{Deserialize, Serialize};

/// A block of text that follows an instruction, introduced by `<<NAME`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heredoc {
    /// The delimiter that ends the heredoc. For `COPY` and `ADD` it is also the file name.
    pub name: String,
    /// Whether the marker is `<<-`, which strips leading tabs from each line.
    pub chomp: bool,
    /// Whether the delimiter is unquoted. Variables in the body are then expanded, if the instruction supports expansion.
    pub expand: bool,
    /// The body as written, including line endings.
    pub content: String,
}

impl Heredoc {
    /// Returns the body, with leading tabs removed if `chomp` is set.
    pub fn chomped(&self) -> String {
        if !self.chomp {
            return self.content.clone();
        }
        self.content.split_inclusive('\n').map(|line| line.trim_start_matches('\t')).collect()
    }
}

/// Parses a word as a heredoc marker: `<<EOF`, `<<-'EOF'`, `3<<EOF` or `<< EOF`. The returned heredoc has no body yet. As in
/// Docker, spaces may follow `<<` but not `<<-`.
pub fn parse_marker(word: &str) -> Option<Heredoc> {
    let rest = word.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix("<<")?;
    let (chomp, rest) = rest.strip_prefix('-').map_or((false, rest), |rest| (true, rest));
    let rest = rest.trim_start();
    if rest.contains('<') {
        return None;
    }
    let (name, quotes) = unquote(rest)?;
    (!name.is_empty()).then_some(Heredoc { name, chomp, expand: !quotes, content: String::new() })
}

/// Whether `word` ends in a bare `<<`, a heredoc marker without a name. The word may contain Unicode whitespace that the lexer
/// does not split at.
pub fn lacks_name(word: &str) -> bool {
    word.rsplit(char::is_whitespace).next().is_some_and(|last| last.trim_start_matches(|c: char| c.is_ascii_digit()) == "<<")
}

/// Returns a heredoc for each marker outside quotes in `line`. As in Docker, a line with an unclosed quote has none.
pub fn find(line: &str) -> Vec<Heredoc> {
    if !line.contains("<<") {
        return Vec::new();
    }
    shell_words(line).iter().filter_map(|word| parse_marker(word)).collect()
}

/// Removes the quotes and escapes from a single word, and also returns whether it had quotes. Returns `None` for several words or
/// an unclosed quote.
fn unquote(text: &str) -> Option<(String, bool)> {
    let (mut word, mut quotes, mut quote) = (String::new(), false, None);
    let mut letters = text.chars();
    while let Some(c) = letters.next() {
        match quote {
            None if c == '\'' || c == '"' => (quote, quotes) = (Some(c), true),
            None if c.is_whitespace() => {
                return letters.all(char::is_whitespace).then_some((word, quotes));
            }
            Some(open) if c == open => quote = None,
            Some('\'') => word.push(c),
            _ if c == '\\' => word.extend(letters.next()),
            _ => word.push(c),
        }
    }
    quote.is_none().then_some((word, quotes))
}

/// Splits a line into shell words, and preserves their quotes and escapes. Spaces after `<<` stay part of the word. Returns no
/// words if a quote is unclosed.
fn shell_words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote = None;
    let mut letters = line.chars().peekable();
    while let Some(c) = letters.next() {
        match quote {
            None if c.is_whitespace() => {
                words.extend((!word.is_empty()).then(|| std::mem::take(&mut word)));
                continue;
            }
            None if c == '\'' || c == '"' => quote = Some(c),
            Some(open) if c == open => quote = None,
            _ => {}
        }
        word.push(c);
        if c == '\\' && quote != Some('\'') {
            word.extend(letters.next());
        }
        if c == '<' && quote.is_none() && letters.next_if_eq(&'<').is_some() {
            word.push('<');
            while let Some(blank) = letters.next_if(|c| matches!(c, ' ' | '\t' | '\r')) {
                word.push(blank);
            }
        }
    }
    words.extend((!word.is_empty()).then_some(word));
    if quote.is_some() { Vec::new() } else { words }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(line: &str) -> Vec<String> {
        find(line)
            .into_iter()
            .map(|doc| format!("{}{}{}", if doc.chomp { "-" } else { "" }, doc.name, if doc.expand { "" } else { "!" }))
            .collect()
    }

    #[test]
    fn markers_are_found_in_lines() {
        for (line, expected) in [
            ("RUN <<EOF", "EOF"),
            ("RUN <<-EOF", "-EOF"),
            ("RUN <<'EOF'", "EOF!"),
            ("RUN <<\"EOF\" cat", "EOF!"),
            ("RUN << EOF", "EOF"),
            ("RUN <<- EOF", ""),
            ("RUN << -EOF", "-EOF"),
            ("RUN 4<<EOF", "EOF"),
            ("COPY <<A <<-B /x/", "A -B"),
            ("RUN <<eo'f'", "eof!"),
            ("RUN <<eo\\'f", "eo'f"),
            ("RUN <<'one two'", "one two!"),
            ("RUN <<$EOF", "$EOF"),
            ("RUN <<  EOF  > foo", "EOF"),
            ("RUN '<<EOF'", ""),
            ("RUN \"<<EOF\"", ""),
            ("RUN cat <<<EOF", ""),
            ("RUN it's <<EOF", ""),
            ("RUN cat<<EOF", ""),
            ("RUN <<", ""),
            ("RUN <<-", ""),
            ("RUN a < b", ""),
        ] {
            assert_eq!(names(line).join(" "), expected, "{line}");
        }
    }

    #[test]
    fn tabs_are_chomped_when_asked() {
        let doc = Heredoc { name: "E".into(), chomp: true, expand: true, content: "\t\ta\n\tb\n c\n".into() };
        assert_eq!(doc.chomped(), "a\nb\n c\n");
        assert_eq!(Heredoc { chomp: false, ..doc }.chomped(), "\t\ta\n\tb\n c\n");
    }
}
