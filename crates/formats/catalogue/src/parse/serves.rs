//! Parses the `[serves]` table, which lets an app be the database of other apps.

use super::{basic_fields, database};
use crate::{
    app::{App, DatabaseProvider},
    parse::table_reader::{ErrorCollector, TableReader},
};

/// Parses the optional `[serves]` table, and checks that the settings it names exist.
pub fn parse_serves(fields: &mut TableReader, app: &App, out: &mut ErrorCollector) -> Option<DatabaseProvider> {
    let mut fields = TableReader::new("serves.", fields.table("serves", out)?);
    let word = fields.required_line("engine", "which kind of database it is", out);
    let engine = if word.is_empty() { None } else { database::parse_engine("serves.engine", &word, out) };
    let number = fields.number("port", out).unwrap_or_default();
    let port = api::primitives::port::number(&number.to_string());
    if port.is_none() {
        out.add("serves.port", basic_fields::invalid_port_message(&number.to_string()));
    }
    let mut setting = |name: &'static str| {
        let setting = fields.text(name, out)?;
        if !app.settings.contains_key(&setting) {
            let field = format!("serves.{name}");
            out.add(&field, format!("{field} is {setting:?}, and there is no such setting"));
        }
        Some(setting)
    };
    let (database, user, password) = (setting("database"), setting("user"), setting("password"));
    fields.finish(out);
    Some(DatabaseProvider { engine: engine?, port: port?, database, user, password })
}
