//! Splits a command that is written as one string into words.
//!
//! The rules are Docker Compose's, which differ from a shell's: `#` starts no comment, a backslash escapes any character inside
//! double quotes, and the command ends at an unquoted operator.

use crate::{
    context::Context,
    yaml::{Node, Value},
};
use api::Result;

pub fn split(node: &mut Node, context: &mut Context) -> Result<()> {
    let Some(text) = node.text() else { return Ok(()) };
    let invalid = || node.at.error("the command has an unclosed quote, an unquoted parenthesis or a final backslash");
    let (words, operator) = words(text).ok_or_else(invalid)?;
    if let Some(operator) = operator {
        let line = node.at.line;
        context.warn(
            &node.at,
            format!("the command on line {line} ends at the unquoted {operator}; to use a shell, write sh -c '…'"),
        );
    }
    words.iter().try_for_each(|_| context.budget.add_value(0, &node.at))?;
    node.value = Value::List(words.into_iter().map(|word| Node::new(Value::Text(word), &node.at)).collect());
    Ok(())
}

/// Returns the words, and the operator that ended them early.
fn words(text: &str) -> Option<(Vec<String>, Option<char>)> {
    let (mut words, mut word) = (Vec::new(), None::<String>);
    // `quote` is an open quote, and `substitution` is the character that closes an open `$(` or backquote.
    let (mut quote, mut substitution) = (None, None);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let mut literal = Some(c);
        match (c, quote, substitution) {
            ('\\', None | Some('"'), _) => literal = Some(chars.next().map(unescape)?),
            (_, Some(open), _) if c == open => (quote, literal) = (None, None),
            (_, Some(_), _) => {}
            (_, None, Some(close)) if c == close => substitution = None,
            ('"' | '\'', None, None) => (quote, literal) = (Some(c), None),
            (_, None, Some(_)) => {}
            ('`', ..) => substitution = Some('`'),
            ('(', ..) if word.as_ref().is_some_and(|word| word.ends_with('$')) => substitution = Some(')'),
            ('(' | ')', ..) => return None,
            (' ' | '\t' | '\r' | '\n', ..) => {
                words.extend(word.take());
                continue;
            }
            (';' | '&' | '|' | '<' | '>', ..) => {
                // The number in `2>` belongs to the operator.
                words.extend(word.filter(|word| c != '>' || !word.bytes().all(|byte| byte.is_ascii_digit())));
                return Some((words, Some(c)));
            }
            _ => {}
        }
        word.get_or_insert_default().extend(literal);
    }
    words.extend(word);
    (quote.is_none() && substitution.is_none()).then_some((words, None))
}

fn unescape(c: char) -> char {
    match c {
        'n' => '\n',
        't' => '\t',
        other => other,
    }
}
