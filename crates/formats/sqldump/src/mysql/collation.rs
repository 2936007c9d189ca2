//! Replaces the collations of MySQL 8 and of newer MariaDB with the closest ones that the instance has.

use crate::{InstanceFacts, statement::Statement};

/// Maps MySQL's language codes in collation names to MariaDB's names for the same rules.
const LANGUAGES: [(&str, &str); 22] = [
    ("cs", "czech"),
    ("da", "danish"),
    ("de_pb", "german2"),
    ("eo", "esperanto"),
    ("es", "spanish"),
    ("es_trad", "spanish2"),
    ("et", "estonian"),
    ("gl", "spanish"),
    ("hr", "croatian"),
    ("hu", "hungarian"),
    ("is", "icelandic"),
    ("la", "roman"),
    ("lt", "lithuanian"),
    ("lv", "latvian"),
    ("nb", "danish"),
    ("nn", "danish"),
    ("pl", "polish"),
    ("ro", "romanian"),
    ("sk", "slovak"),
    ("sl", "slovenian"),
    ("sv", "swedish"),
    ("tr", "turkish"),
];

/// Whether the instance has the collation `name`. MariaDB lists its `uca1400` collations once, without a character set.
pub fn exists(name: &str, facts: &InstanceFacts) -> bool {
    facts.has("collation", name) || name.find("uca1400").is_some_and(|at| facts.has("collation", &name[at..]))
}

/// Returns the replacement for a collation that the instance lacks. It preserves the sensitivity to case and accents, on which
/// unique keys depend.
pub fn substitute(name: &str, facts: &InstanceFacts) -> Option<String> {
    if exists(name, facts) {
        return None;
    }
    let (prefix, rules) = name.split_once("_0900_").or_else(|| name.split_once("_uca1400_"))?;
    let (charset, code) = prefix.split_once('_').unwrap_or((prefix, ""));
    let language = LANGUAGES.iter().find(|(known, _)| *known == code).map(|(_, name)| format!("{name}_")).unwrap_or_default();
    let rules = rules.trim_end_matches("_ks");
    let pad = if name.contains("_0900_") || rules.contains("nopad") { "nopad_" } else { "" };
    let older = if rules.ends_with("ai_ci") { format!("unicode_520_{pad}ci") } else { format!("{pad}bin") };
    let choices = [format!("{charset}_uca1400_{language}nopad_{rules}"), format!("{charset}_{older}")];
    choices.into_iter().find(|choice| exists(choice, facts))
}

/// Replaces the collations in a statement that the instance lacks, and returns each old name with its replacement.
pub fn replace_unknown(statement: &mut Statement, facts: &InstanceFacts) -> Vec<(String, String)> {
    let mut replaced = Vec::new();
    if statement.starts("INSERT|REPLACE") {
        return replaced;
    }
    for index in 1..statement.len() {
        let is_assigned =
            statement.matches_before(index, 2, "COLLATE|collation_connection|collation_database|collation_server =");
        if !is_assigned && !statement.matches_before(index, 1, "COLLATE") {
            continue;
        }
        let old = statement.value(index).to_ascii_lowercase();
        if let Some(new) = substitute(&old, facts) {
            statement.replace(index..index + 1, &new);
            replaced.push((old, new));
        }
    }
    replaced
}

/// Returns the character set and collation among the options of a `CREATE DATABASE`, which start at token `first`.
pub fn database_options(statement: &Statement, first: usize) -> String {
    let mut options = Vec::new();
    for index in (first..statement.len()).filter(|index| statement.matches_at(*index, "SET|CHARSET|COLLATE")) {
        let option = if statement.matches_at(index, "COLLATE") { "COLLATE" } else { "CHARACTER SET" };
        let at = statement.skip(index + 1, "=");
        let value = statement.edits.get(&at).cloned().unwrap_or_else(|| statement.value(at));
        options.push(format!("{option} `{}`", value.replace('`', "``")));
    }
    options.join(" ")
}
