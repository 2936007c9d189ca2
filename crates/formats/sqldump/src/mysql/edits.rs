//! Rewrites statements that were dumped from another server so that they are valid in the target database.

use crate::{
    InstanceFacts,
    statement::{Kind, Statement},
};

/// Settings that would stop the restored data from reaching the replica, or disturb replication.
const REPLICATION_SETTINGS: &str = "sql_log_bin|skip_replication|server_id|gtid_domain_id|gtid_seq_no|binlog_format";
/// Keywords that can only be followed by the name of a table or routine.
const BEFORE_OBJECT: &str = "FROM|JOIN|INTO|UPDATE|TABLE|TABLES|VIEW|EXISTS|REFERENCES|TRIGGER|PROCEDURE|FUNCTION|EVENT|CALL|\
    SEQUENCE|NEXTVAL|LASTVAL|SETVAL";

/// Disables the assignments of a `SET` that concern the whole server, its replication, or variables that the instance lacks.
pub fn disable_foreign_settings(statement: &mut Statement, facts: &InstanceFacts) {
    let is_unknown = |statement: &Statement, index| !facts.has("setting", &statement.value(index).to_ascii_lowercase());
    for item in statement.split_list(1..statement.len()) {
        let Some(equals) = item.clone().find(|index| statement.matches_at(*index, "=")) else { continue };
        let name = if statement.matches_before(equals, 1, ":") { equals - 2 } else { equals - 1 };
        let is_user_variable = statement.matches_at(item.start, "@") && !statement.matches_at(item.start, "@ @");
        let is_global = (item.start..name).any(|index| statement.matches_at(index, "GLOBAL|PERSIST|PERSIST_ONLY"));
        let writes_foreign = is_global || statement.matches_at(name, REPLICATION_SETTINGS) || is_unknown(statement, name);
        let reads_unknown =
            statement.matches_at(equals + 1, "@ @") && is_unknown(statement, statement.skip(equals + 3, "SESSION|GLOBAL ."));
        if !statement.matches_at(item.start, "STATEMENT") && (!is_user_variable && writes_foreign || reads_unknown) {
            statement.replace(item, "@roost_ignored = 0");
        }
    }
}

/// Removes a database's name from qualified names, so that the statement works in a database of any name.
pub fn unqualify(statement: &mut Statement, database: &str) {
    if database.is_empty() {
        return;
    }
    let is_named = |index: &usize| {
        matches!(statement.kind(*index), Some(Kind::Word | Kind::Quoted))
            && statement.raw(*index).len() >= database.len()
            && statement.value(*index) == database
    };
    let (qualifiers, others): (Vec<usize>, Vec<usize>) = (0..statement.len())
        .filter(is_named)
        .partition(|index| statement.matches_at(index + 1, ".") && !statement.matches_before(*index, 1, ".|@"));
    // If a table or an alias has the database's name, `name.x` can also mean one of its columns.
    let is_database = |index: &usize| {
        let previous = (0..*index).rev().find(|at| !statement.matches_at(*at, "("));
        others.is_empty()
            || statement.matches_at(index + 3, ".|(")
            || statement.matches_at(index + 3, "FOR EACH")
            || previous.is_some_and(|at| statement.matches_at(at, BEFORE_OBJECT) && !statement.matches_before(at, 1, "KEY"))
    };
    for index in qualifiers.into_iter().filter(is_database).collect::<Vec<_>>() {
        statement.replace(index..index + 2, "");
    }
}

/// Removes any database's name from the sequences that a statement uses.
pub fn unqualify_sequences(statement: &mut Statement) {
    for index in 0..statement.len() {
        if statement.matches_at(index, "NEXTVAL|LASTVAL (") && statement.matches_at(index + 3, ".") {
            statement.replace(index + 2..index + 4, "");
        }
    }
}

/// Removes the MySQL table options that MariaDB rejects. Returns those whose removal changes the table's behaviour.
pub fn remove_mysql_table_options(statement: &mut Statement) -> Vec<String> {
    let mut removed = Vec::new();
    if !statement.starts("CREATE|ALTER TABLE") {
        return removed;
    }
    let options = (0..statement.len()).rfind(|index| statement.matches_at(*index, "ENGINE =")).unwrap_or(statement.len());
    for index in 0..statement.len() {
        let is_option = index > options && statement.matches_at(index, "ENCRYPTION|COMPRESSION =");
        let is_parser =
            statement.matches_at(index, "WITH PARSER") && matches!(statement.value(index + 2).as_str(), "ngram" | "mecab");
        if !is_option && !is_parser {
            continue;
        }
        let value = statement.value(index + 2);
        if is_parser {
            removed.push(format!("WITH PARSER {value}"));
        } else if !value.eq_ignore_ascii_case("n") && !value.eq_ignore_ascii_case("none") {
            removed.push(statement.value(index).to_ascii_uppercase());
        }
        statement.replace(index..index + 3, "");
    }
    removed
}
