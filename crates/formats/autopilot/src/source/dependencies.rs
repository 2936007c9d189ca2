//! Finds the database drivers among the dependencies that a folder declares.

use super::Files;
use api::resource::db::Engine;

/// The files that declare dependencies.
pub const DEPENDENCY_FILES: [&str; 13] = [
    "Cargo.toml",
    "Gemfile",
    "Pipfile",
    "build.gradle",
    "build.gradle.kts",
    "composer.json",
    "go.mod",
    "mix.exs",
    "package.json",
    "pom.xml",
    "prisma/schema.prisma",
    "pyproject.toml",
    "requirements.txt",
];

const POSTGRESQL: [&str; 14] = [
    "asyncpg",
    "ext-pdo_pgsql",
    "ext-pgsql",
    "pg",
    "pg8000",
    "pgx",
    "postgres",
    "postgresql",
    "postgrex",
    "pq",
    "psycopg",
    "psycopg2",
    "psycopg2-binary",
    "tokio-postgres",
];
const MYSQL: [&str; 12] = [
    "aiomysql",
    "ext-mysqli",
    "ext-pdo_mysql",
    "mariadb",
    "mariadb-java-client",
    "mysql",
    "mysql-connector-j",
    "mysql-connector-python",
    "mysql2",
    "mysqlclient",
    "myxql",
    "pymysql",
];
const SQLITE: [&str; 7] = ["aiosqlite", "better-sqlite3", "ecto_sqlite3", "go-sqlite3", "rusqlite", "sqlite", "sqlite3"];
/// The keys whose values describe a package, and may mention a database that it does not use.
const DESCRIPTIVE_KEYS: [&str; 6] = ["description", "keywords", "name", "<description", "<name", "module"];

/// Returns the parts of a file that name what the application needs at run time.
fn declarations(name: &str, text: &str) -> Vec<String> {
    if name.ends_with(".json") {
        let file: serde_json::Value = api::json::from_str(text).unwrap_or_default();
        let sections = ["dependencies", "require"].into_iter().filter_map(|key| file[key].as_object());
        return sections.flat_map(|section| section.keys().filter(|package| !package.starts_with("@types/")).cloned()).collect();
    }
    let is_descriptive = |line: &str| line.split([' ', '=', '>']).next().is_some_and(|key| DESCRIPTIVE_KEYS.contains(&key));
    let lines = text.lines().map(str::trim).filter(|line| !line.ends_with("// indirect") && !is_descriptive(line));
    let code = lines.filter(|line| !line.starts_with("//") && !line.starts_with("<!--"));
    code.map(|line| line.split('#').next().unwrap_or(line).to_lowercase()).collect()
}

/// Returns the first of these drivers that a file names, as in `package.json has pg`.
pub fn find(files: &Files, drivers: &[&str]) -> Option<String> {
    files.iter().filter(|(name, _)| DEPENDENCY_FILES.contains(&name.as_str())).find_map(|(name, text)| {
        let all = declarations(name, text);
        let mut words = all.iter().flat_map(|line| line.split(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c)));
        words.find(|word| drivers.contains(word)).map(|driver| format!("{name} has {driver}"))
    })
}

/// Returns each engine for which the files have a driver, with the evidence.
pub fn engines(files: &Files) -> Vec<(Engine, String)> {
    let all = [(Engine::Postgresql, &POSTGRESQL[..]), (Engine::Mysql, &MYSQL[..])];
    all.into_iter().filter_map(|(engine, drivers)| Some((engine, find(files, drivers)?))).collect()
}

/// Returns the evidence that the application uses SQLite.
pub fn sqlite(files: &Files) -> Option<String> {
    find(files, &SQLITE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drivers_are_found_only_among_dependencies() {
        for (name, text, expected) in [
            ("package.json", r#"{"dependencies": {"pg": "8"}, "devDependencies": {"mysql2": "3"}}"#, Some(Engine::Postgresql)),
            ("package.json", r#"{"description": "mysql", "dependencies": {"@types/pg": "8", "jpg": "1"}}"#, None),
            ("package.json", "not JSON", None),
            ("requirements.txt", "Django==5\nPyMySQL>=1 # not psycopg2\n", Some(Engine::Mysql)),
            ("pyproject.toml", "description = \"a mysql tool\"\ndependencies = [\"psycopg[binary]\"]", Some(Engine::Postgresql)),
            (
                "go.mod",
                "require (\n github.com/jackc/pgx/v5 v5\n github.com/go-sql-driver/mysql v1 // indirect\n)",
                Some(Engine::Postgresql),
            ),
            ("Gemfile", "# gem 'pg'\ngem 'rails'", None),
        ] {
            let found: Vec<Engine> =
                engines(&[(name.to_owned(), text.to_owned())].into()).into_iter().map(|(engine, _)| engine).collect();
            assert_eq!(found, Vec::from_iter(expected), "{text}");
        }
    }
}
