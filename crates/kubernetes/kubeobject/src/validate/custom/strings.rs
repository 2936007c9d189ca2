//! The patterns and formats of strings in custom resources.

use std::net::{Ipv4Addr, Ipv6Addr};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use regex::Regex;

use crate::validate::syntax::{CIDR, DNS_LABEL, SUBDOMAIN};

/// The formats that Kubernetes checks and Roost does not. Both ignore formats that they do not know.
pub(super) const UNCHECKED_FORMATS: &str = "bsonobjectid creditcard hexcolor isbn isbn10 isbn13 rgbcolor ssn";

pub(super) fn has_format(text: &str, format: &str) -> bool {
    let is_date = |text: &str| text.len() == 10 && text.parse::<jiff::civil::Date>().is_ok();
    let hex_digits = |separators: &[char]| {
        let digits = text.replace(separators, "");
        if digits.bytes().all(|byte| byte.is_ascii_hexdigit()) { digits.len() } else { 0 }
    };
    match format {
        "byte" => STANDARD.decode(text).is_ok(),
        "cidr" => (CIDR.accepts)(text),
        "date" => is_date(text),
        "date-time" | "datetime" => {
            let is_complete = |(date, time): (&str, &str)| is_date(date) && time.get(5..6) == Some(":") && !time.contains('[');
            text.split_once(['T', 't']).is_some_and(is_complete) && text.parse::<jiff::Timestamp>().is_ok()
        }
        "duration" => {
            let mut units = text.split(|letter: char| letter.is_ascii_digit()).skip(1);
            text == "0"
                || units.any(|unit| unit.trim_start().to_lowercase().starts_with(['n', 'u', 'µ', 'm', 's', 'h', 'd', 'w']))
        }
        "email" => text.rsplit_once('@').is_some_and(|(user, host)| !user.is_empty() && !host.is_empty()),
        "hostname" => (SUBDOMAIN.accepts)(&text.replace(char::is_alphabetic, "a")),
        "ipv4" => text.parse::<Ipv4Addr>().is_ok(),
        "ipv6" => text.parse::<Ipv6Addr>().is_ok(),
        "k8s-long-name" => (SUBDOMAIN.accepts)(text),
        "k8s-short-name" => (DNS_LABEL.accepts)(text),
        "mac" => text.contains([':', '-', '.']) && matches!(hex_digits(&[':', '-', '.']), 12 | 16 | 40),
        "uri" => text.starts_with('/') || (text.starts_with(char::is_alphabetic) && text.contains(':')),
        "uuid" | "uuid3" | "uuid4" | "uuid5" => hex_digits(&['-']) == 32 && text.replace('-', "")[12..].starts_with(&format[4..]),
        _ => true,
    }
}

/// Compiles a pattern in Go's syntax, whose classes are ASCII, and which takes more punctuation literally than Rust's.
pub(super) fn compile(pattern: &str) -> Option<Regex> {
    let (mut translated, mut rest) = (String::new(), pattern);
    while !rest.is_empty() {
        if let Some(quoted) = rest.strip_prefix(r"\Q") {
            let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            translated += &regex::escape(literal);
            rest = after;
            continue;
        }
        match next_token(&mut rest)? {
            "[" => class(&mut rest, &mut translated)?,
            "{" if !is_repetition(rest) => translated += r"\{",
            token => translated += token,
        }
    }
    Regex::new(&translated).ok()
}

/// Whether the text after an opening brace is a count, as in `2}`, `2,}` or `2,5}`.
fn is_repetition(text: &str) -> bool {
    text.starts_with(|letter: char| letter.is_ascii_digit())
        && text.trim_start_matches(|letter| matches!(letter, '0'..='9' | ',')).starts_with('}')
}

/// Takes one character or escape, and returns it in Rust's syntax.
fn next_token<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let length = match rest.as_bytes() {
        [b'\\', b'p' | b'P' | b'x', b'{', ..] => rest.find('}')? + 1,
        [b'\\', b'x', ..] => 4,
        [b'\\', b'p' | b'P', ..] => 3,
        [b'\\', ..] => 2,
        _ => rest.chars().next()?.len_utf8(),
    };
    let token;
    (token, *rest) = rest.split_at_checked(length)?;
    Some(match token {
        r"\d" => "[0-9]",
        r"\D" => "[^0-9]",
        r"\w" => "[[:word:]]",
        r"\W" => "[[:^word:]]",
        r"\s" => r"[\t\n\f\r ]",
        r"\S" => r"[^\t\n\f\r ]",
        r"\b" => r"(?-u:\b)",
        r"\<" | r"\>" => &token[1..],
        _ => token,
    })
}

/// Translates a class, from after its opening bracket.
fn class(rest: &mut &str, translated: &mut String) -> Option<()> {
    let literal = |token: &str| if token.len() == 1 { regex::escape(token) } else { token.to_owned() };
    translated.push('[');
    if rest.starts_with('^') {
        *translated += next_token(rest)?;
    }
    loop {
        let name = rest.strip_prefix("[:").map(|name| name.trim_start_matches(|letter| matches!(letter, 'a'..='z' | '^')));
        if let Some(after) = name.and_then(|after| after.strip_prefix(":]")) {
            *translated += &rest[..rest.len() - after.len()];
            *rest = after;
        } else {
            let token = next_token(rest)?;
            *translated += &literal(token);
            let is_set = matches!(token.as_bytes(), [b'[', _, ..] | [b'\\', b'p' | b'P', ..]);
            if !is_set && rest.starts_with('-') && !rest.starts_with("-]") {
                *translated += next_token(rest)?;
                *translated += &literal(next_token(rest)?);
            }
        }
        if rest.starts_with(']') {
            *translated += next_token(rest)?;
            return Some(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_have_the_meaning_that_go_gives_them() {
        for (pattern, accepted, refused) in [
            (r"^[\w-.]+$", "a-b.c", "é"),
            (r"^\d{2,}$", "12", "١٢"),
            (r"^(?i)(abort|\p{L})?$", "Abort", "1"),
            (r"^{{.*}}$", "{{a}}", "{a}"),
            (r"^[][a&&b~~]+$", "[&~]", "c"),
            (r"^[+--[:upper:]]\<\Q.*\E$", ",<.*", "A<a"),
            (r"^[^\s\x41-\x{43}]\/$", "D/", "B/"),
        ] {
            let compiled = compile(pattern).unwrap();
            assert!(compiled.is_match(accepted) && !compiled.is_match(refused), "{pattern}");
        }
        assert!(["(", "[a", "\\", "(?!a)", "\\é"].into_iter().all(|pattern| compile(pattern).is_none()));
    }
}
