//! Converts the output of pg_dump, pg_dumpall and similar tools.
//!
//! The output script runs as a role without privileges. Work that needs a superuser is encoded in the script's last line instead:
//! the options of the database, the extensions to install before the load, and statements to run after it.

mod archive;
mod locale;
mod roles;

use crate::{
    scanner::{Item, Scanner, Syntax},
    script::Script,
    selection::Admission,
    source::Source,
    statement::Statement,
    wrong_engine,
};
use api::{Error, Result, resource::db::Engine};
use roles::{Roles, Verdict};
use std::{collections::BTreeMap, io::Read};

/// The temporary database name under which the instance loads the dump.
const SCRATCH_DATABASE: &str = "roost_scratch";

const COMPLETE: &str = "the line \"-- PostgreSQL database dump complete\"";
const CLUSTER_COMPLETE: &str = "the line \"-- PostgreSQL database cluster dump complete\"";
const UNRESTRICT: &str = "the closing \\unrestrict";
const COMMIT: &str = "the COMMIT of its last transaction";

/// Patterns of the statements that concern the whole instance: roles, storage and replication. They are omitted from the script.
const INSTANCE_STATEMENTS: [&str; 4] = [
    "CREATE|ALTER|DROP ROLE|USER|GROUP|TABLESPACE|SUBSCRIPTION",
    "COMMENT ON ROLE|TABLESPACE|SUBSCRIPTION",
    "ALTER SYSTEM",
    "REASSIGN|DROP OWNED",
];
/// Patterns of the statements that have no purpose in a new database. The instance computes statistics itself.
const NEEDLESS_STATEMENTS: [&str; 7] = [
    "DROP DATABASE",
    "COMMENT ON EXTENSION",
    "CREATE PROCEDURAL LANGUAGE plpgsql",
    "CREATE OR REPLACE PROCEDURAL LANGUAGE plpgsql",
    "SELECT * FROM pg_catalog . pg_restore_relation_stats|pg_restore_attribute_stats|pg_restore_extended_stats",
    "UPDATE pg_catalog . pg_database",
    "RESET ROLE|SESSION",
];

struct Converter<'a> {
    script: Script<'a>,
    syntax: Syntax,
    is_transcoded: bool,
    roles: Roles<'a>,
    /// The options of each database that the dump creates.
    locales: BTreeMap<String, locale::Options>,
    chosen: ChosenDatabase,
}

/// The options and superuser statements that are collected for the database being restored.
#[derive(Default)]
struct ChosenDatabase {
    locale: Option<locale::Options>,
    extensions: Vec<String>,
    deferred: Vec<String>,
    /// Statements about event triggers. They run last, so that the superuser's other statements do not fire the triggers.
    event_triggers: Vec<String>,
}

pub fn convert(source: Source<'_>, script: Script<'_>) -> Result<Vec<String>> {
    let mut converter = Converter {
        roles: Roles::new(script.target),
        script,
        syntax: Syntax { backslash_escapes: false, is_lead_byte: None },
        is_transcoded: matches!(&source, Source::Text(text) if text.is_transcoded),
        locales: BTreeMap::new(),
        chosen: ChosenDatabase::default(),
    };
    match source {
        Source::Text(mut text) => converter.read(&mut text.stream)?,
        Source::Archive(source) => {
            archive::read(source, &mut |sql: &mut dyn Read| converter.read(sql))?;
            converter.script.has_footer = true;
        }
    }
    if !converter.script.selection.has_chosen() {
        converter.admit()?;
    }
    let Converter { script, chosen, .. } = converter;
    let locales = locale::choices(chosen.locale.as_ref(), script.target);
    script.finish(&[locales.join("\n"), chosen.extensions.concat(), [chosen.deferred, chosen.event_triggers].concat().concat()])
}

fn quote_identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Quotes `text` as a single-line string literal whose meaning does not depend on session settings.
fn quote_literal(text: &str) -> String {
    let escaped = text.replace('\\', "\\\\").replace('\n', "\\n");
    format!("{}'{}'", if escaped == text { "" } else { "E" }, escaped.replace('\'', "''"))
}

/// Returns the database name in the arguments of `\connect`, which are a name or a connection string.
fn connected_database(arguments: &str) -> String {
    let rest = arguments.strip_prefix("-reuse-previous=on").unwrap_or(arguments).trim().trim_end_matches(';');
    let name = match rest.strip_prefix('"').and_then(|rest| rest.rsplit_once('"')) {
        Some((quoted, _)) => quoted.replace("\"\"", "\""),
        None => rest.split_whitespace().next().unwrap_or_default().to_owned(),
    };
    let inner = name.strip_prefix("dbname='").and_then(|rest| rest.strip_suffix('\''));
    inner.map_or(name.clone(), |inner| inner.replace("\\'", "'").replace("\\\\", "\\"))
}

impl Converter<'_> {
    fn read(&mut self, input: &mut dyn Read) -> Result<()> {
        let mut scanner = Scanner::new(input, Engine::Postgresql, self.syntax);
        loop {
            match scanner.next_item()? {
                None => return Ok(()),
                Some(Item::Comment(comment)) => self.handle_comment(&comment)?,
                Some(Item::Command(command)) => self.handle_command(&command, scanner.line.saturating_sub(1).max(1))?,
                Some(Item::Statement(statement)) if statement.starts("COPY") && statement.contains("FROM stdin") => {
                    self.script.check_terminated(&statement)?;
                    let is_kept = self.admit()?;
                    if is_kept {
                        self.script.write_statement(statement)?;
                    }
                    scanner.copy_rows(|row| if is_kept { self.script.write(row) } else { Ok(()) })?;
                }
                Some(Item::Statement(statement)) => self.handle_statement(statement)?,
            }
            scanner.syntax = self.syntax;
        }
    }

    fn handle_comment(&mut self, comment: &str) -> Result<()> {
        let awaited = &mut self.script.pending_endings;
        match comment {
            "-- PostgreSQL database dump" => _ = awaited.insert(COMPLETE),
            "-- PostgreSQL database cluster dump" => _ = awaited.insert(CLUSTER_COMPLETE),
            "-- PostgreSQL database dump complete" => self.script.has_footer |= awaited.remove(COMPLETE),
            "-- PostgreSQL database cluster dump complete" => _ = awaited.remove(CLUSTER_COMPLETE),
            _ if ["-- MySQL dump", "-- MariaDB dump", "-- phpMyAdmin"].iter().any(|start| comment.starts_with(start)) => {
                return Err(wrong_engine("a dump of MySQL or MariaDB", "PostgreSQL"));
            }
            _ => {}
        }
        Ok(())
    }

    /// Handles a psql meta-command. None is passed on to psql: those that dumps use are interpreted or ignored, and all others
    /// are rejected.
    fn handle_command(&mut self, command: &str, line: u64) -> Result<()> {
        match command.split_once(char::is_whitespace).unwrap_or((command, "")) {
            ("\\connect" | "\\c", arguments) => self.script.selection.switch(&connected_database(arguments)),
            ("\\restrict", _) => _ = self.script.pending_endings.insert(UNRESTRICT),
            ("\\unrestrict", _) => _ = self.script.pending_endings.remove(UNRESTRICT),
            ("\\encoding" | "\\set" | "\\unset" | "\\echo" | "\\timing" | "\\pset", arguments) if !arguments.contains('`') => {}
            _ => {
                return Err(Error::failed(format!(
                    "line {line}: the dump contains a command for psql, which a restore does not run"
                )));
            }
        }
        Ok(())
    }

    fn handle_statement(&mut self, statement: Statement) -> Result<()> {
        self.script.check_terminated(&statement)?;
        if statement.starts("BEGIN|START") {
            self.script.pending_endings.insert(COMMIT);
        } else if statement.starts("COMMIT|END|ROLLBACK") {
            self.script.pending_endings.remove(COMMIT);
        }
        let is_about_instance = INSTANCE_STATEMENTS.iter().any(|pattern| statement.starts(pattern))
            && !statement.matches_at(1, "USER MAPPING")
            || statement.starts("GRANT|REVOKE") && (!statement.contains("ON") || statement.contains("ON TABLESPACE|PARAMETER"));
        // Skip `ALTER ROLE … IN DATABASE … SET role` silently: every backup has one for each user, and the instance recreates it.
        if statement.starts("ALTER ROLE")
            && statement.matches_at(3, "IN DATABASE")
            && statement.matches_at(6, "SET")
            && statement.value(7) == "role"
        {
            return Ok(());
        }
        if is_about_instance {
            self.script.note_omitted(&statement);
        } else if statement.starts("CREATE DATABASE") {
            self.script.selection.record_create(&statement.folded_name(2));
            self.locales.insert(statement.folded_name(2), locale::Options::parse(&statement));
        } else if statement.starts("SET") || statement.starts("SELECT pg_catalog . set_config") {
            self.handle_set(statement)?;
        } else if statement.starts("ALTER DATABASE") || statement.starts("COMMENT ON DATABASE") {
            self.handle_database_property(statement)?;
        } else if !self.is_needless(&statement) && self.admit()? {
            self.write_content(statement)?;
        }
        Ok(())
    }

    /// Whether a statement has no purpose in a new database, such as the initial cleanup of `pg_dump --clean`.
    fn is_needless(&self, statement: &Statement) -> bool {
        let is_cleanup = statement.starts("DROP")
            || statement.starts("ALTER TABLE|DOMAIN|FOREIGN") && statement.contains("DROP")
            || statement.starts("SELECT pg_catalog . lo_unlink")
            || statement.starts("CREATE OR REPLACE VIEW") && statement.contains("SELECT NULL : :");
        is_cleanup && !self.script.creates_objects
            || NEEDLESS_STATEMENTS.iter().any(|pattern| statement.starts(pattern))
            || statement.starts("GRANT|REVOKE") && statement.contains("ON DATABASE")
    }

    fn handle_set(&mut self, mut statement: Statement) -> Result<()> {
        if statement.starts("SET SESSION AUTHORIZATION") || statement.starts("SET ROLE") {
            self.roles.add_owner(statement.folded_name(statement.len() - 1));
            return Ok(());
        }
        let at = statement.skip(1, "SESSION|LOCAL");
        let (name, value) = (statement.value(at).to_ascii_lowercase(), statement.value(at + 2));
        let is_unknown = statement.matches_at(at + 1, "=|TO") && !self.script.target.facts.has("setting", &name);
        match name.as_str() {
            _ if is_unknown => return Ok(()),
            "default_tablespace" => return Ok(()),
            "standard_conforming_strings" => self.syntax.backslash_escapes = matches!(value.as_str(), "off" | "false"),
            "client_encoding" if self.is_transcoded => statement.replace(at + 2..statement.len(), "'UTF8'"),
            "client_encoding" => self.syntax.set_encoding(&value),
            _ => {}
        }
        self.script.write_setting(statement)
    }

    /// Handles `ALTER DATABASE` and `COMMENT ON DATABASE`. The restored database gets its comment and settings from the dump, but
    /// the instance manages its owner and limits.
    fn handle_database_property(&mut self, mut statement: Statement) -> Result<()> {
        let at = if statement.starts("ALTER") { 2 } else { 3 };
        let (name, current) = (statement.folded_name(at), &self.script.selection.current);
        if statement.matches_at(at + 1, "OWNER TO") {
            self.roles.add_owner(statement.folded_name(at + 3));
        }
        let is_current = name == *current || current.is_empty() && name == self.script.target.database;
        // pg_dumpall writes a comment for the database `postgres` even if that database is empty.
        let is_default = name == "postgres" && statement.starts("COMMENT");
        if !is_current
            || is_default
            || !statement.matches_at(at + 1, "SET|IS")
            || statement.matches_at(at + 2, "TABLESPACE")
            || !self.admit()?
        {
            return Ok(());
        }
        statement.replace(at..at + 1, SCRATCH_DATABASE);
        self.write_best_effort(statement)
    }

    fn admit(&mut self) -> Result<bool> {
        let admission = self.script.admit(String::new)?;
        if admission == Admission::Restart {
            self.chosen =
                ChosenDatabase { locale: self.locales.get(&self.script.selection.current).cloned(), ..ChosenDatabase::default() };
        }
        Ok(admission != Admission::Skip)
    }

    fn write_content(&mut self, mut statement: Statement) -> Result<()> {
        self.script.creates_objects |= statement.starts("CREATE");
        if statement.starts("CREATE EXTENSION") {
            let at = statement.skip(2, "IF NOT EXISTS");
            let schema = (at + 1..statement.len()).find(|index| statement.matches_at(*index, "SCHEMA"));
            let schema = schema.map_or("NULL".to_owned(), |index| quote_literal(&statement.folded_name(index + 1)));
            self.chosen
                .extensions
                .push(format!("SELECT pg_temp.install({}, {schema});\n", quote_literal(&statement.folded_name(at))));
            return Ok(());
        }
        // The `public` schema and the schemas of extensions already exist when the script starts.
        if statement.starts("CREATE SCHEMA")
            && (statement.len() == 3 || statement.len() == 5 && statement.matches_at(3, "AUTHORIZATION"))
        {
            statement.replace(1..2, "SCHEMA IF NOT EXISTS");
        }
        // Change `ALL` to `USER`: only a superuser can disable the triggers of foreign keys, and a dump adds those keys after the
        // rows anyway.
        if let Some(at) = statement.find("DISABLE|ENABLE TRIGGER ALL").filter(|_| statement.starts("ALTER TABLE")) {
            statement.replace(at + 2..at + 3, "USER");
        }
        let is_event_trigger = statement.starts("CREATE|ALTER EVENT TRIGGER") || statement.starts("COMMENT ON EVENT TRIGGER");
        let needs_superuser = is_event_trigger
            || statement.starts("CREATE|ALTER PUBLICATION")
            || statement.starts("COMMENT ON PUBLICATION")
            || statement.starts("ALTER DEFAULT PRIVILEGES");
        match self.roles.adapt(&mut statement, &mut self.script) {
            Verdict::Skip => Ok(()),
            _ if needs_superuser && !statement.text.iter().any(|byte| b";\\".contains(byte)) => {
                let list = if is_event_trigger { &mut self.chosen.event_triggers } else { &mut self.chosen.deferred };
                list.push(format!("{};\n", String::from_utf8_lossy(&statement.render())));
                Ok(())
            }
            Verdict::Attempt => self.write_best_effort(statement),
            Verdict::Run => self.script.write_statement(statement),
        }
    }

    /// Writes a statement so that a missing privilege or object only causes a warning, as for a grant on an extension's function.
    fn write_best_effort(&mut self, statement: Statement) -> Result<()> {
        let nonce = &self.script.target.nonce;
        self.script.move_to(statement.line)?;
        self.script.write(format!("DO $block{nonce}$ BEGIN EXECUTE $sql{nonce}$").as_bytes())?;
        self.script.write(&statement.render())?;
        let handler = "WHEN insufficient_privilege OR undefined_object OR undefined_function OR undefined_table \
            THEN RAISE WARNING 'a grant, comment or setting was left out: %', SQLERRM";
        self.script.write(format!(" $sql{nonce}$; EXCEPTION {handler}; END $block{nonce}$;\n").as_bytes())
    }
}
