//! Parses and applies `--chmod` values: octal modes, or chmod's symbolic modes, which depend on the file's current permissions.

use crate::error::Problem;
use serde::{Deserialize, Serialize};

/// A change to a file's permissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Sets exactly these permission bits.
    Octal(u32),
    /// Symbolic clauses such as `u=rwX,go=rX`, applied in order.
    Symbolic(Vec<Clause>),
}

/// One clause of a symbolic mode, such as `go+r`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clause {
    /// The affected classes as a bit mask: user (4), group (2), others (1).
    who: u8,
    /// The operator: `+`, `-` or `=`.
    change: char,
    /// The permission letters out of `rwxXst`, or one of `u`, `g` and `o` to copy that class's permissions.
    what: String,
}

const PERMISSION_MASK: u32 = 0o7777;
const SET_USER: u32 = 0o4000;
const SET_GROUP: u32 = 0o2000;
const STICKY: u32 = 0o1000;
const ANY_EXECUTE: u32 = 0o111;

impl Mode {
    /// Parses the value of `--chmod`.
    pub fn parse(text: &str) -> Result<Self, Problem> {
        let wrong = || Problem::Mode { text: text.to_owned() };
        if text.starts_with(|c: char| c.is_ascii_digit()) {
            let bits = u32::from_str_radix(text, 8).ok().filter(|bits| *bits <= PERMISSION_MASK);
            return bits.map(Self::Octal).ok_or_else(wrong);
        }
        let mut clauses = Vec::new();
        for part in text.split(',') {
            parse_clauses(part, &mut clauses).ok_or_else(wrong)?;
        }
        Ok(Self::Symbolic(clauses))
    }

    /// Returns the new permissions of a file whose current permissions are `current`.
    pub fn apply(&self, current: u32, is_directory: bool) -> u32 {
        match self {
            Self::Octal(bits) => *bits,
            Self::Symbolic(clauses) => {
                clauses.iter().fold(current & PERMISSION_MASK, |bits, clause| clause.apply(bits, is_directory))
            }
        }
    }
}

/// Parses one comma-separated part of a symbolic mode, such as `go+rX-w`, and appends a clause for each operator.
fn parse_clauses(part: &str, clauses: &mut Vec<Clause>) -> Option<()> {
    let begin = part.find(['+', '-', '='])?;
    let (who, mut rest) = part.split_at(begin);
    let bits = |c| match c {
        'u' => Some(4),
        'g' => Some(2),
        'o' => Some(1),
        'a' => Some(7),
        _ => None,
    };
    let who = who.chars().try_fold(0, |sum, c| bits(c).map(|bits| sum | bits))?;
    while let Some(change) = rest.chars().next() {
        let after = &rest[1..];
        let end = after.find(['+', '-', '=']).unwrap_or(after.len());
        let (what, next) = after.split_at(end);
        let letters = what.chars().all(|c| "rwxXst".contains(c)) || ["u", "g", "o"].contains(&what);
        if !letters {
            return None;
        }
        clauses.push(Clause { who: if who == 0 { 7 } else { who }, change, what: what.to_owned() });
        rest = next;
    }
    Some(())
}

impl Clause {
    fn apply(&self, current: u32, is_directory: bool) -> u32 {
        let (who, wanted) = self.bits(current, is_directory);
        match self.change {
            '+' => current | wanted,
            '-' => current & !wanted,
            _ => (current & !who) | wanted,
        }
    }

    /// Returns the mask of all bits of the affected classes, and the bits that this clause names.
    fn bits(&self, current: u32, is_directory: bool) -> (u32, u32) {
        let (mut who, mut wanted) = (0, 0);
        let permissions = self.permissions(current, is_directory);
        for (person, shift, special, letter) in [(4, 6, SET_USER, 's'), (2, 3, SET_GROUP, 's'), (1, 0, STICKY, 't')] {
            if self.who & person == 0 {
                continue;
            }
            who |= 0o7 << shift | special;
            wanted |= permissions << shift;
            if self.what.contains(letter) {
                wanted |= special;
            }
        }
        (who, wanted)
    }

    /// Returns the read, write and execute bits that this clause names, as one octal digit.
    fn permissions(&self, current: u32, is_directory: bool) -> u32 {
        let one = |c| match c {
            'r' => 4,
            'w' => 2,
            'x' => 1,
            'X' if is_directory || current & ANY_EXECUTE != 0 => 1,
            'u' => current >> 6 & 7,
            'g' => current >> 3 & 7,
            'o' => current & 7,
            _ => 0,
        };
        self.what.chars().fold(0, |bits, c| bits | one(c))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn apply_to_file(mode: &str, had: u32) -> u32 {
        Mode::parse(mode).unwrap().apply(had, false)
    }

    #[test]
    fn modes_apply_as_in_chmod() {
        assert_eq!(apply_to_file("755", 0o644), 0o755);
        assert_eq!(apply_to_file("0640", 0o777), 0o640);
        assert_eq!(apply_to_file("+x", 0o644), 0o755);
        assert_eq!(apply_to_file("u=rwX,go=rX", 0o600), 0o644);
        assert_eq!(apply_to_file("u=rwX,go=rX", 0o700), 0o755);
        assert_eq!(Mode::parse("u=rwX,go=rX").unwrap().apply(0o600, true), 0o755);
        assert_eq!(apply_to_file("g=u", 0o640), 0o660);
        assert_eq!(apply_to_file("go-rwx", 0o777), 0o700);
        assert_eq!(apply_to_file("u+s,+t", 0o755), 0o5755);
        assert_eq!(apply_to_file("a=r+w", 0o000), 0o666);
        assert_eq!(apply_to_file("o=", 0o777), 0o770);
    }

    #[test]
    fn invalid_modes_are_rejected() {
        for bad in ["", "8", "77777", "rwx", "u=q", "x+r", "0o755", "u+rw,", "755x", "+ü"] {
            assert!(Mode::parse(bad).is_err(), "{bad}");
        }
        assert_eq!(
            Mode::parse("899").unwrap_err().to_string(),
            "899 is not a file mode: write octal digits up to 7777, as in 755, or symbols, as in u=rwX,go=rX"
        );
    }
}
