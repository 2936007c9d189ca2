//! Deltas of reports. An agent sends one full report in each session, and then only what has changed.

use super::{HeldPort, InstanceReport, Report, SectionReport, ServerUsage};
use crate::{
    Bytes, InstanceId, Name,
    network::mesh::KeyReport,
    patch::{Gap, Patchable, patch_fields, replace_whole},
    problem::Problem,
    volume::shared_storage::SourceReport,
};
use imbl::OrdMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// One of the numbered reports of an agent's session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReportUpdate {
    /// A random number that identifies the session.
    pub session: u64,
    /// The update's number in the session. A delta applies to the result of the update with the previous number.
    pub sequence: u64,
    /// The report, or its changes.
    pub content: ReportContent,
}

/// A report, or its changes since the previous one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReportContent {
    /// A complete report.
    Full(Box<Report>),
    /// The changes since the previous update.
    Delta(Box<ReportDelta>),
}

/// The manager's answer to a report update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReportReceipt {
    /// Whether the manager lacks the base of the delta, so that the agent must send a full report.
    pub needs_full: bool,
}

/// The difference between two reports of one server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReportDelta {
    /// A patch for each field of the report that changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<BTreeMap<String, serde_json::Value>>")]
    changes: Option<ReportPatch>,
}

impl ReportDelta {
    /// Computes the delta from `old` to `new`.
    pub fn between(old: &Report, new: &Report) -> Self {
        Self { changes: old.patch_to(new) }
    }

    /// Returns the report that follows `old`. The two share their unchanged instances.
    pub fn apply(&self, old: &Report) -> Result<Report, Gap> {
        let mut new = old.clone();
        self.changes.iter().try_for_each(|changes| new.apply_patch(changes)).map(|()| new)
    }
}

patch_fields!(Report => ReportPatch {
    replaced { server: Name, generation: u64, applied: u64, ports: Vec<HeldPort>, keys: KeyReport, coded_problems: Vec<Problem> }
    patched {
        instances: OrdMap<InstanceId, InstanceReport>,
        images: Vec<String>,
        usage: ServerUsage,
        problems: Vec<String>,
        shared: BTreeMap<Name, SourceReport>,
        sections: BTreeMap<String, SectionReport>,
    }
    ignored {}
});

patch_fields!(ServerUsage => UsagePatch {
    replaced { memory: Bytes, cpu_milli: u32, disk_free: Bytes, disk_used: Bytes }
    patched { volumes: BTreeSet<String> }
    ignored {}
});

replace_whole!(InstanceReport, SourceReport, SectionReport);

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{
        collection::{btree_map, vec},
        option,
        prelude::*,
    };
    use serde_json::json;

    fn reports() -> impl Strategy<Value = Report> {
        let instance = option::of(0..2).prop_map(|pid| json!({"phase": "running", "health": "healthy", "pid": pid}));
        let instances = btree_map((0..6u64).prop_map(InstanceId), instance, 0..5);
        let texts = vec((0..4u8).prop_map(|number| number.to_string()), 0..4);
        (0..2u32, instances, texts).prop_map(|(number, instances, texts)| {
            let usage = ServerUsage { cpu_milli: number, volumes: texts.iter().cloned().collect(), ..ServerUsage::default() };
            let coded = Vec::from_iter(texts.iter().map(|text| json!({"code": "port_taken", "facts": {"detail": text}})));
            let report = json!({
                "problems": texts, "coded_problems": coded,
                "server": "s1", "generation": number, "instances": instances, "images": texts, "usage": usage,
                "sections": {"names": {"applied": number, "observed": texts.first()}},
            });
            crate::json::from_value(report).unwrap()
        })
    }

    proptest! {
        #[test]
        fn a_delta_always_turns_the_old_report_into_the_new_one(old in reports(), new in reports()) {
            let text = serde_json::to_string(&ReportDelta::between(&old, &new)).unwrap();
            prop_assert_eq!(text == "{}", old == new);
            prop_assert_eq!(crate::json::from_str::<ReportDelta>(&text).unwrap().apply(&old), Ok(new));
        }
    }
}
