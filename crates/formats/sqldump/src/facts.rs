//! Queries a database instance's system catalogs for its collations, settings, accounts and locale.

use api::resource::db::Engine;
use std::collections::{BTreeMap, BTreeSet};

/// The collations, settings, accounts and other properties of a database instance, as sets of names by kind.
#[derive(Default)]
pub struct InstanceFacts(BTreeMap<String, BTreeSet<String>>);

const MYSQL_QUERY: &str = "
    SELECT CONCAT('collation ', collation_name) FROM information_schema.collations;
    SELECT CONCAT('setting ', LOWER(variable_name)) FROM information_schema.system_variables;
    SELECT CONCAT('account ', user, '@', host) FROM mysql.user;
    SELECT CONCAT('locale CHARACTER SET ', default_character_set_name, ' COLLATE ', default_collation_name)
        FROM information_schema.schemata WHERE schema_name = BINARY '{database}';";

/// The query for PostgreSQL. The columns for the ICU locale have different names in different versions, so the row is read as
/// JSON.
const POSTGRESQL_QUERY: &str = "
    SELECT 'collation ' || collname FROM pg_collation;
    SELECT 'setting ' || lower(name) FROM pg_settings;
    SELECT 'account ' || rolname FROM pg_roles;
    SELECT 'version ' || current_setting('server_version_num');
    SELECT format('locale ENCODING %L LC_COLLATE %L LC_CTYPE %L', pg_encoding_to_char(encoding), datcollate, datctype)
        || CASE j->>'datlocprovider'
            WHEN 'i' THEN format(' LOCALE_PROVIDER icu ICU_LOCALE %L', coalesce(j->>'datlocale', j->>'daticulocale'))
            WHEN 'b' THEN format(' LOCALE_PROVIDER builtin BUILTIN_LOCALE %L', j->>'datlocale') ELSE '' END
        || coalesce(' ICU_RULES ' || quote_literal(translate(j->>'daticurules', chr(10), ' ')), '')
        FROM pg_database d, to_jsonb(d) j WHERE datname = '{database}';";

impl InstanceFacts {
    /// Returns the SQL that prints the instance's collations, settings, accounts and locale, one per line. `database` is not
    /// escaped, so it must have been validated.
    pub fn query(engine: Engine, database: &str) -> String {
        (if engine == Engine::Mysql { MYSQL_QUERY } else { POSTGRESQL_QUERY }).replace("{database}", database)
    }

    /// Reads the output of [`Self::query`].
    pub fn parse(output: &str) -> Self {
        let mut facts = Self::default();
        for (kind, name) in output.lines().filter_map(|line| line.split_once(' ')) {
            facts.0.entry(kind.to_owned()).or_default().insert(name.to_owned());
        }
        facts
    }

    /// The locale and encoding of the database as options of `CREATE DATABASE`, if the database exists.
    pub fn locale(&self) -> Option<&str> {
        self.single("locale")
    }

    /// Returns PostgreSQL's major version, or 0 if it is unknown.
    pub(crate) fn major_version(&self) -> u32 {
        self.single("version").and_then(|number| number.parse::<u32>().ok()).unwrap_or(0) / 10_000
    }

    pub(crate) fn has(&self, kind: &str, name: &str) -> bool {
        self.0.get(kind).is_some_and(|names| names.contains(name))
    }

    fn single(&self, kind: &str) -> Option<&str> {
        self.0.get(kind)?.first().map(String::as_str)
    }
}
