//! The locale and encoding of the restored database.

use super::quote_literal;
use crate::{Target, statement::Statement};
use std::collections::BTreeMap;

/// The options of `CREATE DATABASE` that decide how text is stored and sorted.
const KEYS: [&str; 8] =
    ["ENCODING", "LOCALE", "LC_COLLATE", "LC_CTYPE", "LOCALE_PROVIDER", "ICU_LOCALE", "ICU_RULES", "BUILTIN_LOCALE"];

#[derive(Clone)]
pub struct Options(BTreeMap<&'static str, String>);

impl Options {
    pub fn parse(statement: &Statement) -> Self {
        let value = |key: &'static str| {
            let at = (3..statement.len()).find(|index| statement.matches_at(*index, key))?;
            Some((key, statement.value(statement.skip(at + 1, "="))))
        };
        let mut options: BTreeMap<_, _> = KEYS.into_iter().filter_map(value).collect();
        // Omit `LOCALE_PROVIDER libc`: it is the default, and PostgreSQL 14 does not support the option.
        options.retain(|key, value| *key != "LOCALE_PROVIDER" || value != "libc");
        Self(options)
    }

    fn render(&self, keys: &[&str]) -> String {
        let options = self.0.iter().filter(|(key, _)| keys.contains(*key));
        options.map(|(key, value)| format!("{key} {}", quote_literal(value))).collect::<Vec<_>>().join(" ")
    }
}

/// Returns the sets of `CREATE DATABASE` options that the instance tries in turn, best first. Fallbacks are needed because the
/// instance's container image may lack the dump's locale.
pub fn choices(dumped: Option<&Options>, target: &Target) -> Vec<String> {
    let present = target.facts.locale().unwrap_or("ENCODING 'UTF8'").to_owned();
    let Some(dumped) = dumped.filter(|dumped| !target.options.keep_locale && !dumped.0.is_empty()) else { return vec![present] };
    let mut choices = vec![dumped.render(&KEYS)];
    let is_utf8 = dumped.0.get("ENCODING").is_none_or(|name| name.to_ascii_uppercase().replace('-', "") == "UTF8");
    let neutral = if is_utf8 { "LC_COLLATE 'C.UTF-8' LC_CTYPE 'C.UTF-8'" } else { "LC_COLLATE 'C' LC_CTYPE 'C'" };
    if dumped.0.contains_key("ICU_LOCALE") {
        choices.push(format!("{} {neutral}", dumped.render(&["ENCODING", "LOCALE_PROVIDER", "ICU_LOCALE"])));
    }
    if !present.starts_with(&dumped.render(&["ENCODING"])) {
        choices.push(format!("{} {neutral}", dumped.render(&["ENCODING"])));
    }
    choices.push(present);
    choices
}
