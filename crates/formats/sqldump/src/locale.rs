//! The locale and encoding that a user chooses for a new database.

use crate::{InstanceFacts, mysql::collation};
use api::{Error, Result, resource::db::Engine};

/// A locale (for MariaDB, a collation) and an encoding (a character set). Each may be left to its default.
pub struct Locale<'a> {
    /// The locale or collation.
    pub name: Option<&'a str>,
    /// The encoding or character set.
    pub encoding: Option<&'a str>,
}

impl Locale<'_> {
    /// Returns the statement that creates the database, or `None` if it already exists with this locale. `database` must have
    /// been validated.
    pub fn create_database(&self, engine: Engine, database: &str, facts: &InstanceFacts) -> Result<Option<String>> {
        let is_plain = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"_-.@".contains(&b));
        if let Some(wrong) = self.name.into_iter().chain(self.encoding).find(|text| !is_plain(text)) {
            return Err(Error::usage(format!("{wrong:?} is not the name of a locale or an encoding")));
        }
        let options = if engine == Engine::Mysql { self.mysql_options(facts)? } else { self.postgresql_options(facts)? };
        match facts.locale() {
            None if engine == Engine::Mysql => Ok(Some(format!("CREATE DATABASE `{database}` {options}"))),
            None => Ok(Some(format!("CREATE DATABASE \"{database}\" TEMPLATE template0 {options}"))),
            Some(present) if present == options || present.starts_with(&format!("{options} COLLATE ")) => Ok(None),
            Some(present) => Err(Error::conflict(format!("the database {database} exists already, with {present}"))
                .hint("--locale and --encoding apply to a new database: leave them out, or choose another name")),
        }
    }

    fn mysql_options(&self, facts: &InstanceFacts) -> Result<String> {
        let encoding = self.encoding.map(|name| name.to_ascii_lowercase().replace("utf-8", "utf8mb4"));
        let Some(name) = self.name.map(str::to_ascii_lowercase) else {
            return Ok(format!("CHARACTER SET {}", encoding.as_deref().unwrap_or("utf8mb4")));
        };
        let name = collation::substitute(&name, facts).unwrap_or(name);
        if !collation::exists(&name, facts) {
            return Err(Error::usage(format!("MariaDB has no collation {name}")).hint("name one such as utf8mb4_unicode_ci"));
        }
        let implied = name.split('_').next().filter(|prefix| *prefix != "uca1400").unwrap_or("utf8mb4");
        Ok(format!("CHARACTER SET {} COLLATE {name}", encoding.as_deref().unwrap_or(implied)))
    }

    /// Returns the `CREATE DATABASE` options for PostgreSQL. Falls back to ICU, because images seldom have the C library's
    /// language locales.
    fn postgresql_options(&self, facts: &InstanceFacts) -> Result<String> {
        let encoding = self.encoding.unwrap_or("UTF8").to_ascii_uppercase().replace('-', "");
        let neutral = if encoding == "UTF8" { "C.UTF-8" } else { "C" };
        let libc = |name: &str| format!("ENCODING '{encoding}' LC_COLLATE '{name}' LC_CTYPE '{name}'");
        let name = self.name.unwrap_or(neutral);
        if name == neutral || facts.has("collation", &name.replace("UTF-8", "utf8")) {
            return Ok(libc(name));
        }
        let tag = name.split('.').next().unwrap_or(name).replace('_', "-");
        if facts.has("collation", &format!("{}-x-icu", tag.split("-u-").next().unwrap_or(&tag))) {
            return Ok(format!("{} LOCALE_PROVIDER icu ICU_LOCALE '{tag}'", libc(neutral)));
        }
        Err(Error::usage(format!("PostgreSQL has no locale {name}")).hint("use C, C.UTF-8, or a language such as de-DE"))
    }
}
