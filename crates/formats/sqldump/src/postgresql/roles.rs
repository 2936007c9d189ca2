//! Rewrites the roles that a dump's statements name, so that they match the roles that exist in the instance.

use super::quote_identifier;
use crate::{Target, script::Script, statement::Statement};
use std::{collections::BTreeSet, ops::Range};

pub enum Verdict {
    Run,
    /// Run the statement, but turn a missing privilege or object into a warning.
    Attempt,
    Skip,
}

pub struct Roles<'a> {
    target: &'a Target,
    /// The roles that own objects in the dump. They are replaced by the target database's owner.
    owners: BTreeSet<String>,
}

impl<'a> Roles<'a> {
    pub const fn new(target: &'a Target) -> Self {
        Self { target, owners: BTreeSet::new() }
    }

    pub fn add_owner(&mut self, name: String) {
        self.owners.insert(name);
    }

    pub fn adapt(&mut self, statement: &mut Statement, script: &mut Script<'_>) -> Verdict {
        let length = statement.len();
        if statement.starts("ALTER") && statement.matches_before(length, 3, "OWNER TO") && !statement.contains("RENAME") {
            self.add_owner(statement.folded_name(length - 1));
            if !statement.matches_before(length, 4, ",") {
                return Verdict::Skip;
            }
            statement.replace(length - 4..length, "");
        } else if statement.starts("CREATE SCHEMA") && statement.matches_before(length, 2, "AUTHORIZATION") && length > 4 {
            statement.replace(length - 2..length, "");
        } else if statement.starts("GRANT|REVOKE") || statement.starts("ALTER DEFAULT PRIVILEGES") {
            return self.adapt_privileges(statement, script);
        } else if statement.starts("CREATE|ALTER POLICY") && !statement.contains("RENAME") {
            let end = statement.find("USING|WITH").unwrap_or(length);
            if statement.find("TO").is_some_and(|to| to < end && !self.replace_list(statement, to + 1..end, script)) {
                script.note("policies for roles that do not exist here were left out", statement.folded_name(2));
                return Verdict::Skip;
            }
        } else if statement.starts("CREATE USER MAPPING FOR") && !self.replace_list(statement, 4..5, script) {
            return Verdict::Skip;
        } else if statement.starts("COMMENT ON POLICY") {
            return Verdict::Attempt;
        }
        Verdict::Run
    }

    fn adapt_privileges(&self, statement: &mut Statement, script: &mut Script<'_>) -> Verdict {
        let length = statement.len();
        let Some(to) = (0..length).rfind(|index| statement.matches_at(*index, "TO|FROM")) else { return Verdict::Run };
        let end = (to..length).find(|index| statement.matches_at(*index, "WITH|GRANTED|CASCADE|RESTRICT")).unwrap_or(length);
        if let Some(at) = statement.find("GRANTED BY") {
            statement.replace(at..at + 3, "");
        }
        if statement.matches_at(3, "FOR ROLE|USER") {
            if !self.replace_list(statement, 5..6, script) {
                return Verdict::Skip;
            }
        } else if statement.starts("ALTER") {
            statement.replace(2..3, &format!("PRIVILEGES FOR ROLE {}", self.owner()));
        }
        if self.replace_list(statement, to + 1..end, script) && self.remove_newer_privileges(statement) {
            Verdict::Attempt
        } else {
            Verdict::Skip
        }
    }

    /// Removes the `MAINTAIN` privilege if the instance is older than PostgreSQL 17, which introduced it. Returns whether any
    /// privilege is left.
    fn remove_newer_privileges(&self, statement: &mut Statement) -> bool {
        let on = statement.find("ON").unwrap_or(0);
        let found = statement.find("MAINTAIN ,|ON").filter(|at| *at < on && self.target.facts.major_version() < 17);
        match found {
            Some(at) if statement.matches_before(at, 1, ",") => statement.replace(at - 1..at + 1, ""),
            Some(at) if statement.matches_at(at + 1, ",") => statement.replace(at..at + 2, ""),
            Some(_) => return false,
            None => {}
        }
        true
    }

    /// Rewrites a list of roles, and drops those that the instance does not have. Returns whether any role is left.
    fn replace_list(&self, statement: &mut Statement, range: Range<usize>, script: &mut Script<'_>) -> bool {
        let mut kept = Vec::new();
        for at in statement.split_list(range.clone()).into_iter().map(|item| item.end.saturating_sub(1)) {
            let name = statement.folded_name(at);
            if statement.matches_at(at, "PUBLIC") {
                kept.push("PUBLIC".to_owned());
            } else if statement.matches_at(at, "CURRENT_USER|CURRENT_ROLE|SESSION_USER|USER") || self.is_replaced_owner(&name) {
                kept.push(self.owner());
            } else if self.target.facts.has("account", &name) {
                kept.push(quote_identifier(&name));
            } else {
                script.note("rights of roles that do not exist here were left out", name);
            }
        }
        statement.replace(range, &kept.join(", "));
        !kept.is_empty()
    }

    /// Whether `name` owned objects in the dump and must be replaced by the role that owns the target database. The target's
    /// users are replaced too, because they act as that role.
    fn is_replaced_owner(&self, name: &str) -> bool {
        let is_here = self.target.facts.has("account", name) && !self.target.users.iter().any(|user| user == name);
        self.owners.contains(name) && (!is_here || name.starts_with("roost_owner_"))
    }

    fn owner(&self) -> String {
        quote_identifier(&format!("roost_owner_{}", self.target.database))
    }
}
