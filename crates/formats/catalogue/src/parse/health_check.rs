//! Parses the `[check]` table, which defines an app's health check.

use super::basic_fields;
use crate::{
    app::Check,
    parse::table_reader::{ErrorCollector, TableReader},
    word_list::join_and,
};

/// Parses the optional `[check]` table, which must have exactly one of `http`, `tcp` and `command`.
pub fn parse_check(fields: &mut TableReader, out: &mut ErrorCollector) -> Option<Check> {
    let path = fields.path("check");
    let mut fields = TableReader::new(format!("{path}."), fields.table("check", out)?);
    let mut checks = Vec::new();
    if let Some(path) = fields.text("http", out) {
        if !path.starts_with('/') || path.contains(char::is_whitespace) {
            let field = fields.path("http");
            out.add(&field, format!("{field} {path:?} is not a path: begin with /"));
        }
        checks.push(("http", Check::Http(path)));
    }
    if let Some(number) = fields.number("tcp", out) {
        let port = api::primitives::port::number(&number.to_string());
        if port.is_none() {
            out.add(fields.path("tcp"), basic_fields::invalid_port_message(&number.to_string()));
        }
        checks.push(("tcp", Check::Tcp(port.unwrap_or_default())));
    }
    if let Some(words) = basic_fields::parse_command(&mut fields, "command", out) {
        checks.push(("command", Check::Command(words)));
    }
    fields.finish(out);
    let words: Vec<&str> = checks.iter().map(|(word, _)| *word).collect();
    match words.as_slice() {
        [_] => {}
        [] => out.add(&path, format!("{path} is empty: give one of http, tcp or command")),
        many => out.add(&path, format!("{path} has {}: give exactly one of http, tcp or command", join_and(many))),
    }
    checks.into_iter().next().map(|(_, check)| check)
}
