//! Converts a container command that is written as one string into an argument vector.

/// Splits a command into arguments. Returns `None` if a quote is not closed. The command is wrapped in `/bin/sh -c` only if it
/// uses shell syntax, so other commands work in images without a shell.
pub fn command(text: &str) -> Option<Vec<String>> {
    let words = shlex::split(text)?;
    Some(if has_shell_syntax(text) { ["/bin/sh", "-c", text].map(str::to_owned).into() } else { words })
}

fn has_shell_syntax(text: &str) -> bool {
    let mut quote = None;
    text.chars().any(|sign| {
        quote = if quote == Some(sign) { None } else { quote.or(matches!(sign, '"' | '\'').then_some(sign)) };
        quote.is_none() && ";|&<>$`".contains(sign)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_syntax_outside_quotes_needs_a_shell() {
        for (text, program) in
            [("a b", "a"), ("a 'b; \"c'", "a"), ("a; b", "/bin/sh"), ("a 'b' && c", "/bin/sh"), ("a $B", "/bin/sh")]
        {
            assert_eq!(command(text).unwrap()[0], program, "{text}");
        }
        assert_eq!(command("a; 'b"), None);
    }
}
