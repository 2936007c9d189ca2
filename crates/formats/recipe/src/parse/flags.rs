//! Parses the flags of an instruction, such as `--link`, `--from=build` and `--exclude=*.md --exclude=*.txt`.

use crate::{error::Problem, suggest};

/// The kind of value that a flag accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlagKind {
    /// A boolean: no value, `true` or `false`.
    Switch,
    /// A string. The flag may appear only once.
    Text,
    /// A string. The flag may be repeated.
    RepeatedText,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flags {
    values: Vec<(&'static str, String)>,
}

impl Flags {
    /// Validates raw flags against `known`. `instruction` is only used in error messages.
    pub fn parse(instruction: &'static str, raw_flags: &[String], known: &[(&'static str, FlagKind)]) -> Result<Self, Problem> {
        let mut flags = Self { values: Vec::new() };
        for flag in raw_flags {
            let text = flag.strip_prefix("--").unwrap_or(flag);
            let (name, value) = text.split_once('=').map_or((text, None), |(name, value)| (name, Some(value)));
            let Some((name, takes)) = known.iter().find(|(known, _)| *known == name).copied() else {
                return Err(unknown_flag(instruction, name, known));
            };
            if takes != FlagKind::RepeatedText && flags.texts(name).next().is_some() {
                return Err(Problem::RepeatedFlag { instruction, flag: name });
            }
            flags.values.push((name, parse_value(name, takes, value)?));
        }
        Ok(flags)
    }

    /// Returns the value of a flag that may appear only once.
    pub fn text(&self, name: &str) -> Option<String> {
        self.texts(name).next().map(str::to_owned)
    }

    /// Returns all values of a flag, in order.
    pub fn texts<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.values.iter().filter(move |(given, _)| *given == name).map(|(_, text)| text.as_str())
    }

    /// Returns the value of a boolean flag, or `None` if the flag is absent.
    pub fn switch(&self, name: &str) -> Option<bool> {
        self.texts(name).next().map(|text| text == "true")
    }
}

fn parse_value(flag: &'static str, takes: FlagKind, value: Option<&str>) -> Result<String, Problem> {
    match (takes, value) {
        (FlagKind::Switch, None) => Ok("true".to_owned()),
        (FlagKind::Switch, Some(value)) => match value.to_ascii_lowercase().as_str() {
            value @ ("true" | "false") => Ok(value.to_owned()),
            _ => Err(Problem::FlagSwitch { flag, value: value.to_owned() }),
        },
        (_, None) => Err(Problem::FlagValue { flag }),
        (_, Some(value)) => Ok(value.to_owned()),
    }
}

fn unknown_flag(instruction: &'static str, flag: &str, known: &[(&'static str, FlagKind)]) -> Problem {
    if known.is_empty() {
        return Problem::NoFlags { instruction, flag: flag.to_owned() };
    }
    let known: Vec<String> = known.iter().map(|(name, _)| format!("--{name}")).collect();
    let known: Vec<&str> = known.iter().map(String::as_str).collect();
    let hint = suggest::hint(&format!("--{flag}"), "it has", &known);
    Problem::UnknownFlag { instruction, flag: flag.to_owned(), hint }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEST_FLAGS: [(&str, FlagKind); 3] =
        [("from", FlagKind::Text), ("link", FlagKind::Switch), ("exclude", FlagKind::RepeatedText)];

    fn read(flags: &[&str]) -> Result<Flags, String> {
        let given: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
        Flags::parse("COPY", &given, &TEST_FLAGS).map_err(|problem| problem.to_string())
    }

    #[test]
    fn values_and_switches() {
        let flags = read(&["--from=a=b", "--link", "--exclude=1", "--exclude=2"]).unwrap();
        assert_eq!(flags.text("from").as_deref(), Some("a=b"));
        assert_eq!(flags.switch("link"), Some(true));
        assert_eq!(flags.texts("exclude").collect::<Vec<_>>(), ["1", "2"]);
        assert_eq!(read(&["--link=FALSE"]).unwrap().switch("link"), Some(false));
        assert_eq!(read(&[]).unwrap().switch("link"), None);
    }

    #[test]
    fn invalid_flags_are_rejected() {
        let says = |flag: &str| read(&[flag]).unwrap_err();
        assert_eq!(says("--form=x"), "COPY has no flag --form: did you mean --from?");
        assert_eq!(says("--size=x"), "COPY has no flag --size: it has --from, --link, --exclude");
        assert_eq!(says("--from"), "--from needs a value: write --from=…");
        assert_eq!(says("--link=maybe"), "--link=maybe is neither true nor false");
        assert_eq!(read(&["--from=a", "--from=b"]).unwrap_err(), "COPY has --from twice: remove one");
        assert_eq!(
            Flags::parse("USER", &["--x".to_owned()], &[]).unwrap_err().to_string(),
            "USER has no flags, but --x was given"
        );
    }
}
