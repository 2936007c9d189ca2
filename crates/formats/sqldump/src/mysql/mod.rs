//! Converts the dumps of mysqldump, mariadb-dump, phpMyAdmin, Adminer and similar tools.

pub mod collation;
mod definer;
mod edits;

use crate::{
    TRUSTED_HINT,
    scanner::{Item, Scanner, Syntax},
    script::Script,
    selection::Admission,
    source::Text,
    statement::{Kind, Statement},
    wrong_engine,
};
use api::{Error, Result, resource::db::Engine};
use std::collections::BTreeMap;

/// The session settings that a dump without a header needs: its tables may refer to later tables, and its rows may have an
/// `AUTO_INCREMENT` id of 0.
const PREAMBLE: &str = "SET foreign_key_checks = 0, innodb_strict_mode = 0, sql_mode = 'STRICT_TRANS_TABLES,NO_AUTO_VALUE_ON_ZERO', \
    autocommit = 1, max_statement_time = 0, sql_safe_updates = 0;";
/// The settings that `mysqldump --compact` relies on and does not write.
const COMPACT_PREAMBLE: &str = "SET sql_mode = 'NO_AUTO_VALUE_ON_ZERO', time_zone = '+00:00';";
/// The statement delimiter that the script uses for statements that contain semicolons.
const DELIMITER: &str = ";;;";

const COMPLETED: &str = "the line \"-- Dump completed\"";
const RESTORED_SETTINGS: &str = "the closing SET statements";
const COMMIT: &str = "the COMMIT of its last transaction";
const UNLOCK: &str = "the UNLOCK TABLES after its last table";

/// Patterns of the statements that concern the whole instance: accounts, privileges and replication. They are omitted from the
/// script.
const INSTANCE_STATEMENTS: [&str; 7] = [
    "CREATE|ALTER|DROP|RENAME USER|ROLE",
    "CREATE OR REPLACE USER|ROLE",
    "GRANT|REVOKE",
    "CHANGE MASTER|REPLICATION",
    "START|STOP|RESET SLAVE|REPLICA|MASTER|ALL",
    "SET PASSWORD|ROLE",
    "SET DEFAULT ROLE",
];
const PLAIN_STATEMENTS: &str = "CREATE|ALTER|DROP|RENAME|TRUNCATE|INSERT|REPLACE|UPDATE|DELETE|SELECT|WITH|DO|SET|SHOW|\
    START|COMMIT|ROLLBACK|SAVEPOINT|RELEASE|ANALYZE|OPTIMIZE|CHECK|REPAIR";
/// Statements that run SQL which is computed while the dump loads. `DEFINER` clauses in that SQL cannot be replaced.
const DYNAMIC_STATEMENTS: &str = "CALL|PREPARE|EXECUTE|DEALLOCATE|BEGIN|IF|CASE|FOR|WHILE|LOOP|REPEAT";

struct Converter<'a> {
    script: Script<'a>,
    syntax: Syntax,
    is_transcoded: bool,
    has_set_sql_mode: bool,
    is_compact: bool,
    /// The name of the database in mysqldump's header.
    header_name: String,
    /// The character set and collation of each database that the dump creates.
    locales: BTreeMap<String, String>,
}

pub fn convert(mut text: Text<'_>, script: Script<'_>) -> Result<Vec<String>> {
    let syntax = Syntax { backslash_escapes: true, is_lead_byte: None };
    let mut converter = Converter {
        script,
        syntax,
        is_transcoded: text.is_transcoded,
        has_set_sql_mode: false,
        is_compact: false,
        header_name: String::new(),
        locales: BTreeMap::new(),
    };
    let mut scanner = Scanner::new(&mut text.stream, Engine::Mysql, syntax);
    while let Some(item) = scanner.next_item()? {
        match item {
            Item::Comment(comment) => converter.handle_comment(&comment)?,
            Item::Command(command) if command == "\\-" => {}
            Item::Command(_) => return Err(client_command(scanner.line.saturating_sub(1).max(1))),
            Item::Statement(statement) => converter.handle_statement(statement)?,
        }
        scanner.syntax = converter.syntax;
    }
    if !converter.script.selection.has_chosen() {
        converter.admit()?;
    }
    converter.script.write(b"COMMIT;\n")?;
    converter.script.finish(&[])
}

fn client_command(line: u64) -> Error {
    Error::failed(format!("line {line}: the dump contains a command for the client, which a restore does not run"))
}

impl Converter<'_> {
    fn handle_comment(&mut self, comment: &str) -> Result<()> {
        let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| comment.starts_with(prefix));
        if starts(&["-- PostgreSQL database"]) {
            return Err(wrong_engine("a dump of PostgreSQL", "MariaDB"));
        } else if starts(&["-- MySQL dump 1", "-- MariaDB dump 1", "-- Dump created by MySQL pump"]) {
            self.script.pending_endings.insert(COMPLETED);
        } else if starts(&["-- Dump completed", "-- Dump end time"]) {
            self.script.pending_endings.clear();
            self.script.has_footer = true;
        } else if let Some((_, name)) = comment.split_once("Database: ").filter(|_| starts(&["-- Host: "])) {
            name.clone_into(&mut self.header_name);
            self.script.selection.name_current(name);
        }
        Ok(())
    }

    fn handle_statement(&mut self, mut statement: Statement) -> Result<()> {
        if statement.starts("SYSTEM|SOURCE|CONNECT|TEE|PAGER|EDIT") {
            return Err(client_command(statement.line));
        }
        if statement.starts("USE") {
            let name: String = (1..statement.len()).map(|index| statement.value(index)).collect();
            self.script.selection.switch(&name);
            return self.script.check_terminated(&statement);
        }
        self.track_completeness(&statement);
        let after_create = statement.skip(1, "OR REPLACE");
        // Drop table locks: mariadb-dump locks one table at a time, and a locked table cannot use a sequence that is not locked.
        if statement.starts("LOCK|UNLOCK") {
            return self.script.check_terminated(&statement);
        }
        // Percona Server's mysqldump probes for RocksDB in `/*!50112` comments, so drop those too.
        if statement.starts("FLUSH") || statement.starts("DROP DATABASE|SCHEMA") || statement.text.starts_with(b"/*!50112") {
            return self.script.check_terminated(&statement);
        } else if INSTANCE_STATEMENTS.iter().any(|pattern| statement.starts(pattern)) {
            self.script.note_omitted(&statement);
            return self.script.check_terminated(&statement);
        }
        for (old, new) in collation::replace_unknown(&mut statement, &self.script.target.facts) {
            self.script.note("collations that this MariaDB lacks were replaced", format!("{old} with {new}"));
        }
        if statement.starts("CREATE") && statement.matches_at(after_create, "DATABASE|SCHEMA") {
            self.create_database(&statement, statement.skip(after_create + 1, "IF NOT EXISTS"))
        } else if statement.starts("SET") && !statement.starts("SET STATEMENT") && !statement.contains("SELECT") {
            self.handle_set(statement)
        } else if statement.starts("ALTER DATABASE|SCHEMA") {
            self.alter_database(statement)
        } else {
            self.write_content(statement)
        }
    }

    /// Tracks whether the dump is complete. Dump tools start a transaction, lock a table or save settings, and undo that later,
    /// so a dump that ends in between is truncated.
    fn track_completeness(&mut self, statement: &Statement) {
        let awaited = &mut self.script.pending_endings;
        if statement.starts("START TRANSACTION") || is_begin(statement) {
            awaited.insert(COMMIT);
        } else if statement.starts("COMMIT|ROLLBACK") {
            awaited.remove(COMMIT);
        } else if statement.starts("LOCK") {
            awaited.insert(UNLOCK);
        } else if statement.starts("UNLOCK") {
            awaited.remove(UNLOCK);
        } else if statement.starts("SET")
            && let Some(at) = statement.find("@ OLD_CHARACTER_SET_CLIENT|OLD_SQL_MODE|OLD_FOREIGN_KEY_CHECKS")
        {
            if statement.matches_at(at + 2, "=") {
                awaited.insert(RESTORED_SETTINGS);
            } else {
                self.script.has_footer |= awaited.remove(RESTORED_SETTINGS);
            }
        }
    }

    fn create_database(&mut self, statement: &Statement, name_at: usize) -> Result<()> {
        self.script.check_terminated(statement)?;
        let (name, locale) = (statement.value(name_at), collation::database_options(statement, name_at + 1));
        self.script.selection.record_create(&name);
        if !locale.is_empty() && !self.script.target.options.keep_locale {
            self.locales.insert(name, locale);
        }
        Ok(())
    }

    /// Rewrites an `ALTER DATABASE` so that it applies to the target database, or omits it if it concerns another. mysqldump
    /// writes such statements around a routine that was created while the database had another collation.
    fn alter_database(&mut self, mut statement: Statement) -> Result<()> {
        if !statement.matches_at(2, "DEFAULT|CHARACTER|CHARSET|COLLATE|COMMENT") {
            let (name, current) = (statement.value(2), &self.script.selection.current);
            if !current.is_empty() && name != *current && name != self.header_name {
                self.script.note_omitted(&statement);
                return Ok(());
            }
            statement.replace(2..3, "");
        }
        if self.script.target.options.keep_locale { Ok(()) } else { self.write_content(statement) }
    }

    fn handle_set(&mut self, mut statement: Statement) -> Result<()> {
        self.script.check_terminated(&statement)?;
        if let Some(at) = statement
            .find("sql_mode =")
            .filter(|at| !statement.matches_before(*at, 1, "@") || statement.matches_before(*at, 2, "@"))
        {
            self.syntax.backslash_escapes = !statement.value(at + 2).to_ascii_uppercase().contains("NO_BACKSLASH_ESCAPES");
            self.has_set_sql_mode = true;
        }
        if !self.is_compact && !self.has_set_sql_mode && statement.starts("SET @ saved_cs_client") {
            self.is_compact = true;
            // Sequences come before the first table, so the script's initial settings may already have been written without
            // these.
            if self.script.selection.has_chosen() {
                self.script.write(COMPACT_PREAMBLE.as_bytes())?;
            }
        }
        if statement.starts("SET NAMES") && self.is_transcoded && !statement.value(2).starts_with("utf8") {
            statement.replace(2..statement.len(), "utf8mb4");
        } else if statement.starts("SET NAMES") {
            self.syntax.set_encoding(&statement.value(2));
        }
        edits::disable_foreign_settings(&mut statement, &self.script.target.facts);
        self.script.write_setting(statement)
    }

    fn admit(&mut self) -> Result<Admission> {
        let (target, is_compact) = (self.script.target, self.is_compact);
        let locale = self.locales.get(&self.script.selection.current).map(String::as_str).or(target.facts.locale());
        self.script.admit(|| {
            let locale = locale.map(|options| format!("ALTER DATABASE {options};")).unwrap_or_default();
            format!("{locale}{PREAMBLE}{}", if is_compact { COMPACT_PREAMBLE } else { "" })
        })
    }

    /// Writes a statement of the dump's current database, if that is the database being restored.
    fn write_content(&mut self, mut statement: Statement) -> Result<()> {
        let is_transaction = statement.starts("START TRANSACTION") || statement.starts("COMMIT") || is_begin(&statement);
        // phpMyAdmin starts a transaction before it names the first database, and commits after the last one.
        if is_transaction && !self.script.selection.has_chosen() {
            return self.script.check_terminated(&statement);
        }
        if !is_transaction && self.admit()? == Admission::Skip {
            return self.script.check_terminated(&statement);
        }
        self.check_kind(&statement)?;
        self.script.check_terminated(&statement)?;
        self.script.creates_objects |= statement.starts("CREATE");
        for name in [&self.script.selection.current, &self.header_name, &self.script.target.database] {
            edits::unqualify(&mut statement, name);
        }
        if statement.starts("SET") {
            edits::disable_foreign_settings(&mut statement, &self.script.target.facts);
        }
        for option in edits::remove_mysql_table_options(&mut statement) {
            self.script.note("table options that MariaDB lacks were left out", option);
        }
        // A column default qualifies its sequence with a database name, even in a dump that names no database elsewhere.
        if self.script.selection.current.is_empty() && statement.starts("CREATE TABLE") {
            edits::unqualify_sequences(&mut statement);
        }
        definer::assign(&mut statement, &mut self.script)?;
        self.write(statement)
    }

    fn check_kind(&self, statement: &Statement) -> Result<()> {
        let line = statement.line;
        if statement.starts(PLAIN_STATEMENTS) && !statement.starts("SET STATEMENT") || is_begin(statement) {
            Ok(())
        } else if !statement.starts(DYNAMIC_STATEMENTS) && !statement.starts("SET") {
            Err(Error::failed(format!("line {line} is not an SQL statement that a dump can contain")))
        } else if self.script.target.options.trusted {
            Ok(())
        } else {
            Err(Error::failed(format!("line {line}: the dump runs a procedure or computed SQL")).hint(TRUSTED_HINT))
        }
    }

    fn write(&mut self, mut statement: Statement) -> Result<()> {
        if !statement.tokens.iter().any(|token| token.kind == Kind::Symbol && statement.text[token.range.start] == b';') {
            return self.script.write_statement(statement);
        }
        // MySQL 8 dumps a trigger's final semicolon inside the `/*! … */` comment, where it is a syntax error, so remove it.
        let last = statement.len() - 1;
        if statement.matches_at(last, ";") {
            statement.replace(last..last + 1, "");
        }
        self.script.move_to(statement.line.saturating_sub(1))?;
        self.script.write(format!("\nDELIMITER {DELIMITER}\n").as_bytes())?;
        self.script.write(&statement.render())?;
        self.script.write(format!(" {DELIMITER}\nDELIMITER ;\n").as_bytes())
    }
}

fn is_begin(statement: &Statement) -> bool {
    statement.starts("BEGIN") && statement.skip(1, "WORK") == statement.len()
}
