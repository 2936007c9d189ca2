//! Runs a process's command in a shell, in such a way that its program gets the stop signal.
//!
//! Debian's `sh` stays the parent of the program that it starts, and forwards no signal. The program would be killed without notice
//! when its stop times out.

/// The keywords and built-in commands of shells, which `exec` cannot run or would run differently.
const SHELL_WORDS: &str = ". alias break case cd command continue declare do done echo elif else esac eval exec exit export false fi for \
    getopts hash if jobs kill let local printf pwd read readonly return set shift source test then time times true type ulimit umask \
    unalias unset until wait while";

/// Returns the arguments that run a shell command. Its last program replaces the shell, if that cannot change what the command does.
pub fn arguments(command: &str) -> [String; 3] {
    let mut script = command.to_owned();
    if let Some(offset) = last_program(command) {
        script.insert_str(offset, "exec ");
    }
    ["/bin/sh".to_owned(), "-c".to_owned(), script]
}

/// Returns the offset of the program's name in the last command of a list.
fn last_program(command: &str) -> Option<usize> {
    let words = split(command)?;
    // A trap needs the shell, and a script that the shell reads may set one or define functions.
    let needs_shell = |words: &[(usize, &str)]| match words {
        [(_, "." | "source"), (_, file), ..] => !file.ends_with("/activate"),
        _ => words.iter().any(|(_, word)| ["trap", "eval"].contains(word)),
    };
    let mut commands = words.split(|(_, word)| [";", "&", "|"].contains(word));
    if commands.clone().any(needs_shell) {
        return None;
    }
    let has_only = |word: &str, marks: &str| word.chars().all(|c| c.is_ascii_alphanumeric() || marks.contains(c));
    let is_assignment = |word: &str| word.split_once('=').is_some_and(|(name, _)| has_only(name, "_"));
    let &(offset, program) = commands.next_back()?.iter().find(|(_, word)| !is_assignment(word))?;
    (has_only(program, "_-./") && !SHELL_WORDS.split(' ').any(|word| word == program)).then_some(offset)
}

/// Splits a line into words and separators, with their offsets. Returns `None` if it has a subshell, a function or a second line.
fn split(command: &str) -> Option<Vec<(usize, &str)>> {
    let (mut words, mut closers, mut start, mut previous) = (Vec::new(), Vec::new(), 0, ' ');
    let mut characters = command.char_indices().chain([(command.len(), ' ')]);
    while let Some((offset, character)) = characters.next() {
        match (closers.last().copied(), character) {
            (Some(closer), _) if closer == character => closers.truncate(closers.len() - 1),
            (Some('\''), _) => {}
            (_, '\\') => _ = characters.next(),
            (_, '{') if previous == '$' => closers.push('}'),
            (inside, '(') if previous == '$' || inside == Some(')') => closers.push(')'),
            (Some('"'), '\'') => {}
            (_, '"' | '\'' | '`') => closers.push(character),
            (None, '(' | ')') => return None,
            (None, '#') if start == offset => break,
            (None, '&' | '|') if matches!(previous, '<' | '>') => {}
            (None, '&') if command[offset..].starts_with("&>") => return None,
            (None, ' ' | '\t' | ';' | '&' | '|') => {
                words.extend((start < offset).then(|| (start, &command[start..offset])));
                words.extend((!character.is_whitespace()).then(|| (offset, &command[offset..=offset])));
                start = offset + 1;
            }
            _ => {}
        }
        previous = character;
    }
    (closers.is_empty() && !command.contains('\n')).then_some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_program_replaces_the_shell() {
        for expected in [
            "exec celery --app shop worker",
            "exec gunicorn -b :${PORT:-80} -w $(($(nproc) * 2)) 'app:create()' 2>&1 # then; stop",
            "./migrate && cd src;QUEUE='a b' NAME=\"it's é\" exec bin/work a\\;b",
            ". venv/bin/activate && exec python -c \"a; b\"",
            "until ready; do sleep 1; done; exec serve `a; b`",
        ] {
            assert_eq!(arguments(&expected.replace("exec ", ""))[2], expected);
        }
    }

    #[test]
    fn a_command_that_needs_its_shell_is_unchanged() {
        for command in [
            "exec serve",
            "a & b & wait",
            "serve &",
            "serve &> log",
            "while work; do sleep 1; done > log",
            "trap clean EXIT; serve",
            ". ./functions; serve",
            "f() { a; }; f",
            "{ a; b; }",
            "a # first\nb",
            "$COMMAND",
            "A=1",
            "serve 'unclosed",
            "",
        ] {
            assert_eq!(arguments(command)[2], command);
        }
    }
}
