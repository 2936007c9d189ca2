//! Parses the texts that are the same in a service's spec and in the flags of `roost service`.

use api::spec::Restart;

/// A placement constraint, such as `node.labels.disk == ssd`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Constraint<'a> {
    pub subject: &'a str,
    /// Whether the operator is `==`, as opposed to `!=`.
    pub is_equal: bool,
    pub value: &'a str,
}

impl<'a> Constraint<'a> {
    /// Splits a constraint at its operator. Returns `None` if it has none.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (subject, value) = text.split_once("==").or_else(|| text.split_once("!="))?;
        Some(Self { subject: subject.trim(), is_equal: text.contains("=="), value: value.trim() })
    }
}

/// Returns the key of the server's label that a subject names. Roost has one set of labels for a node and its engine.
pub fn label_key(subject: &str) -> Option<&str> {
    subject.strip_prefix("node.labels.").or_else(|| subject.strip_prefix("engine.labels."))
}

/// Returns the restart policy for a restart condition.
pub fn restart_policy(condition: &str) -> Option<Restart> {
    match condition {
        "any" => Some(Restart::Always),
        "on-failure" => Some(Restart::OnFailure),
        "none" => Some(Restart::No),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_constraint_is_split_at_its_operator() {
        for (text, expected) in [
            ("node.labels.disk == ssd", Some(("node.labels.disk", true, "ssd"))),
            ("node.role!=worker", Some(("node.role", false, "worker"))),
            ("node.labels.a==b!=c", Some(("node.labels.a", true, "b!=c"))),
            ("node.hostname=s1", None),
        ] {
            assert_eq!(Constraint::parse(text).map(|one| (one.subject, one.is_equal, one.value)), expected, "{text}");
        }
    }
}
