//! Sets the `DEFINER` of views, triggers, routines and events to a user of the target database.
//!
//! An object whose definer does not exist fails when it is used, and an object whose definer is root could access every database.

use crate::{script::Script, statement::Statement};
use api::{Error, Result};
use std::ops::Range;

/// Replaces or adds the `DEFINER` clause if the statement defines a view, trigger, routine or event.
///
/// The clause is written on its own line, with doubled spaces, so that the instance can find it. The instance removes those lines
/// for its trial load into a scratch database, in which every object belongs to the loading account.
pub fn assign(statement: &mut Statement, script: &mut Script<'_>) -> Result<()> {
    let Some(clause) = find_clause(statement) else { return Ok(()) };
    let target = script.target;
    let (user, host) = account(statement, clause.clone());
    let is_own = host == "%" && target.users.contains(&user);
    let (user, host) = if is_own || target.options.trusted && target.facts.has("account", &format!("{user}@{host}")) {
        (user, host)
    } else {
        let (new_user, new_host) = match target.users.first() {
            Some(first) => (first.as_str(), "%"),
            None if target.options.trusted => ("root", "localhost"),
            None => {
                return Err(Error::conflict(format!("{} has no user that could own its views and routines", target.database))
                    .hint("give it one with: roost db grant <instance> <user> <database>"));
            }
        };
        if !host.is_empty() {
            script.note("definers were replaced", format!("{user}@{host} with {new_user}@{new_host}"));
        }
        (new_user.to_owned(), new_host.to_owned())
    };
    let line = format!("\nDEFINER  =  `{}`@`{}`\n", user.replace('`', "``"), host.replace('`', "``"));
    if clause.is_empty() {
        let next = statement.value(clause.start);
        statement.replace(clause.start..clause.start + 1, &format!("{line}{next}"));
    } else {
        statement.replace(clause, &line);
    }
    Ok(())
}

/// Returns the token range of the `DEFINER` clause. If the clause is missing, the range is empty and marks where to insert it.
/// Returns `None` for statements that take no definer.
fn find_clause(statement: &Statement) -> Option<Range<usize>> {
    const OBJECTS: &str = "VIEW|TRIGGER|FUNCTION|PROCEDURE|EVENT|PACKAGE";
    if !statement.starts("CREATE|ALTER") || statement.starts("ALTER FUNCTION|PROCEDURE") {
        return None;
    }
    let start = statement.skip(statement.skip(1, "OR REPLACE"), "ALGORITHM = UNDEFINED|MERGE|TEMPTABLE");
    let is_rest = |index: &usize| {
        statement.matches_at(*index, "SQL SECURITY") || statement.matches_at(statement.skip(*index, "AGGREGATE"), OBJECTS)
    };
    if statement.matches_at(start, "DEFINER =") {
        return (start + 3..statement.len()).find(is_rest).map(|end| start..end);
    }
    is_rest(&start).then_some(start..start)
}

fn account(statement: &Statement, clause: Range<usize>) -> (String, String) {
    if clause.is_empty() {
        return Default::default();
    }
    (statement.value(clause.start + 2), (clause.start + 4..clause.end).map(|index| statement.value(index)).collect())
}
