//! Problems: conditions that last until something is repaired, such as a full disk. A request that fails has an `Error` with a
//! `Reason` instead.
//!
//! *Invariant:* decisions read a problem's code, object and facts. Its sentence is made from those, and is never parsed.

mod code;

pub use code::ProblemCode;

use crate::{
    object::{ObjectKind, ObjectRef},
    reader::HIDDEN,
};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use std::{collections::BTreeMap, fmt};

/// The fact that holds a description which exists only as text, such as an error of the kernel. It replaces the code's template.
const DETAIL: &str = "detail";

/// Something that is wrong with an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// What is wrong. Clients must accept codes that they do not know.
    pub code: ProblemCode,
    /// The object that has the problem. It is absent if the caller may not see it, or if its kind is from a later release.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "known_object")]
    #[schemars(with = "Option<ObjectRef>")]
    pub object: Option<ObjectRef>,
    /// The facts that the code names. The fact `detail` stands for them if the problem is described only in words, or is hidden.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub facts: BTreeMap<String, String>,
    /// The problem that this one follows from, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Box<Problem>>,
    /// The command to run next.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
}

/// Decodes an object, or `None` if its kind is unknown, so that a later release's problem cannot make a whole report unreadable.
fn known_object<'de, D: Deserializer<'de>>(input: D) -> Result<Option<ObjectRef>, D::Error> {
    let value = serde_json::Value::deserialize(input)?;
    Ok(ObjectRef::deserialize(&value).ok())
}

impl Problem {
    /// Creates a problem with its code's remedy, and without an object or facts.
    pub fn new(code: ProblemCode) -> Self {
        Self { code, object: None, facts: BTreeMap::new(), cause: None, remedy: code.remedy().map(str::to_owned) }
    }

    /// Sets a fact. Its value must not be a sensitive value or a container's output.
    #[must_use]
    pub fn with_fact(mut self, name: &str, value: impl fmt::Display) -> Self {
        self.facts.insert(name.to_owned(), value.to_string());
        self
    }

    /// Describes the problem in words, which follow the heading of its code.
    #[must_use]
    pub fn with_detail(self, detail: impl fmt::Display) -> Self {
        self.with_fact(DETAIL, detail)
    }

    /// Sets the object that has the problem.
    #[must_use]
    pub fn with_object(self, object: ObjectRef) -> Self {
        Self { object: Some(object), ..self }
    }

    /// Sets the problem that this one follows from, if it is known.
    #[must_use]
    pub fn with_cause(self, cause: Option<Self>) -> Self {
        Self { cause: cause.map(Box::new), ..self }
    }

    /// Sets the command to run next.
    #[must_use]
    pub fn with_remedy(self, command: String) -> Self {
        Self { remedy: Some(command), ..self }
    }

    /// Merges problems that are shown as one line. If their codes differ, the result has the code `mixed`. None of these codes may
    /// have a heading.
    pub fn merge(problems: &[Self], mixed: ProblemCode) -> Option<Self> {
        let first = problems.first()?.code;
        let code = if problems.iter().all(|problem| problem.code == first) { first } else { mixed };
        Some(Self::new(code).with_detail(Vec::from_iter(problems.iter().map(Self::to_string)).join("; ")))
    }

    /// Returns the sentence without its heading, for a place that has a heading of its own. A missing fact is shown as `?`.
    pub fn description(&self) -> String {
        if let Some(detail) = self.facts.get(DETAIL) {
            return detail.clone();
        }
        let mut pieces = self.code.template().split('{');
        let mut text = pieces.next().unwrap_or_default().to_owned();
        for (name, rest) in pieces.filter_map(|piece| piece.split_once('}')) {
            text.push_str(self.facts.get(name).map_or("?", String::as_str));
            text.push_str(rest);
        }
        text
    }

    /// Returns the problem and its causes for a caller without access to all projects. The problem's code decides what is hidden,
    /// because a search for stored names would miss addresses, and the names in the default project.
    #[must_use]
    pub fn redacted(mut self) -> Self {
        let object = self.object.take().filter(|object| object.kind == ObjectKind::Server);
        let cause = self.cause.take().map(|cause| Box::new((*cause).redacted()));
        let shown = if self.code.is_public() { self } else { Self::new(self.code).with_detail(HIDDEN) };
        Self { object, cause, ..shown }
    }
}

/// Writes the problem's sentence, which does not include its cause.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.code.heading(), self.description())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json;

    fn full_disk() -> Problem {
        let problem = Problem::new(ProblemCode::DiskNearlyFull).with_fact("space", "1 GiB").with_fact("files", 1000);
        problem.with_object(ObjectRef::new(ObjectKind::Server, "s1"))
    }

    #[test]
    fn a_sentence_is_made_from_the_code_and_the_facts() {
        assert_eq!(full_disk().to_string(), "the disk of this server is nearly full: less than 1 GiB or 1000 files are left");
        assert_eq!(full_disk().description(), "less than 1 GiB or 1000 files are left");
        let relay = Problem::new(ProblemCode::RelayUnavailable).with_fact("error", "no {port}");
        assert_eq!(relay.to_string(), "pods cannot reach the Kubernetes API through port ?: no {port}");
        assert_eq!(Problem::new(ProblemCode::NetworkFailed).with_detail("no link").to_string(), "network: no link");
        let part = Problem::new(ProblemCode::PartDown).with_fact("server", "s1").with_fact("path", "/srv");
        assert_eq!(part.with_fact("fault", "it is starting").to_string(), "s1:/srv: it is starting");
    }

    #[test]
    fn redaction_keeps_only_what_describes_the_server() {
        assert_eq!(full_disk().redacted(), full_disk());
        let network = Problem::new(ProblemCode::NetworkFailed).with_detail("no link for web");
        assert_eq!(network.redacted().to_string(), "network: (hidden)");

        let volume = Problem::new(ProblemCode::VolumeFailed).with_object(ObjectRef::new(ObjectKind::Volume, "payroll"));
        let volume = volume.with_fact("path", "/payroll").with_remedy("roost volume show payroll".to_owned());
        let shown = full_disk().with_cause(Some(volume.with_cause(Some(full_disk())))).redacted();
        assert!(!serde_json::to_string(&shown).unwrap().contains("payroll"), "{shown:?}");
        let cause = shown.cause.unwrap();
        assert_eq!((cause.code, cause.to_string()), (ProblemCode::VolumeFailed, HIDDEN.to_owned()));
        assert_eq!(cause.cause, Some(Box::new(full_disk())));
    }

    #[test]
    fn a_problem_of_a_later_release_is_decoded_and_hidden() {
        let text = r#"{"code": "later", "object": {"kind": "later", "name": "x"}, "facts": {"job": "web"}, "later": 1}"#;
        let problem: Problem = json::from_str(text).unwrap();
        assert_eq!((problem.code, problem.object.is_none()), (ProblemCode::Unknown, true));
        assert_eq!(problem.redacted(), Problem::new(ProblemCode::Unknown).with_detail(HIDDEN));
        assert_eq!(json::from_str::<Problem>(&serde_json::to_string(&full_disk()).unwrap()).unwrap(), full_disk());
    }

    #[test]
    fn merged_problems_are_public_only_if_all_are() {
        let merge = |codes: &[ProblemCode]| {
            let problems = Vec::from_iter(codes.iter().map(|code| Problem::new(*code).with_detail("a")));
            Problem::merge(&problems, ProblemCode::NetworkDegraded).map(|merged| merged.redacted().to_string())
        };
        assert_eq!(merge(&[]), None);
        assert_eq!(merge(&[ProblemCode::HostFirewall, ProblemCode::HostFirewall]).unwrap(), "a; a");
        assert_eq!(merge(&[ProblemCode::HostFirewall, ProblemCode::NetworkDegraded]).unwrap(), HIDDEN);
    }
}
