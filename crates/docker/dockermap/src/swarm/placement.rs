//! Converts between Swarm's constraints and preferences, and a job's placement rules.

use super::{
    Origin, given, invalid_choice,
    spec::{Placement, Preference, Spread},
    values::{Constraint, label_key},
};
use crate::identifier;
use api::{
    Error, Name, Result,
    object::{LabelOperator, LabelRequirement, LabelSelector},
    spec::{PlacementRules, TopologySpread},
};

const HOSTNAME: &str = "kubernetes.io/hostname";
const MANAGER: &str = "node-role.kubernetes.io/control-plane";
/// The subjects of constraints, each with the label that every server has for it.
const SUBJECTS: [(&str, &str); 3] =
    [("node.hostname", HOSTNAME), ("node.platform.os", "kubernetes.io/os"), ("node.platform.arch", "kubernetes.io/arch")];

fn subject_of(label: &str) -> String {
    SUBJECTS.iter().find(|row| row.1 == label).map_or_else(|| format!("node.labels.{label}"), |row| row.0.to_owned())
}

fn label_of(subject: &str) -> Option<&str> {
    label_key(subject).or_else(|| SUBJECTS.iter().find(|row| row.0.eq_ignore_ascii_case(subject)).map(|row| row.1))
}

/// Returns the constraint that equals a requirement, if Swarm can express it.
fn to_constraint(LabelRequirement { key, operator, values }: &LabelRequirement) -> Option<String> {
    match (operator, values.as_slice()) {
        (LabelOperator::Exists, _) if key == MANAGER => Some("node.role==manager".to_owned()),
        (LabelOperator::Absent, _) if key == MANAGER => Some("node.role==worker".to_owned()),
        (LabelOperator::In, [value]) => Some(format!("{}=={value}", subject_of(key))),
        (LabelOperator::NotIn, [value]) => Some(format!("{}!={value}", subject_of(key))),
        _ => None,
    }
}

/// Returns the requirements that all alternative selectors have, and that the client can express.
fn common_requirements(selectors: &[LabelSelector], origin: Origin) -> Vec<LabelRequirement> {
    let is_common = |one: &&LabelRequirement| selectors.iter().all(|selector| selector.0.contains(one));
    let first = selectors.iter().take(1).flat_map(|selector| &selector.0);
    first.filter(is_common).filter(|one| origin.is_api() && to_constraint(one).is_some()).cloned().collect()
}

pub fn describe(rules: &PlacementRules, origin: Origin) -> Placement {
    let mut constraints = Vec::from_iter(rules.require.iter().map(|(key, value)| format!("node.labels.{key}=={value}")));
    if rules.servers.len() == 1 || !origin.is_api() {
        constraints.extend(rules.servers.iter().map(|server| format!("node.hostname=={server}")));
    }
    constraints.extend(common_requirements(&rules.selectors, origin).iter().filter_map(to_constraint));
    let preferred = rules.spread.iter().filter(|rule| rule.max_skew.is_none());
    Placement {
        constraints,
        preferences: preferred.map(|rule| Preference { spread: Spread { descriptor: subject_of(&rule.topology) } }).collect(),
        max_replicas: rules.per_server.unwrap_or_default(),
        platforms: Vec::new(),
    }
}

/// Replaces the rules that [`describe`] shows as constraints. In flags, several host names are alternatives.
pub fn constrain(rules: &mut PlacementRules, constraints: &[String], origin: Origin) -> Result<()> {
    let (shown, mut others) = (common_requirements(&rules.selectors, origin), Vec::new());
    let is_flags = !origin.is_api();
    let servers: &[Name] = if let Origin::Api(references) = origin { references.servers.as_slice() } else { &[] };
    rules.require.clear();
    if rules.servers.len() == 1 || is_flags {
        rules.servers.clear();
    }
    for text in constraints {
        let one = parse(text, servers)?;
        let is_own_label = subject_of(&one.key).starts_with("node.labels.") && !rules.require.contains_key(&one.key);
        match (one.operator, one.values.first()) {
            (LabelOperator::In, value) if is_flags && label_key(text).is_some() => {
                rules.require.insert(one.key, value.cloned().unwrap_or_default());
            }
            (LabelOperator::In, Some(value)) if one.key == HOSTNAME && (rules.servers.is_empty() || is_flags) => {
                rules.servers.push(Name::parse("server", value)?);
            }
            (LabelOperator::In, Some(value)) if is_own_label => drop(rules.require.insert(one.key, value.clone())),
            _ => others.push(one),
        }
    }
    rules.selectors.resize(rules.selectors.len().max(1), LabelSelector::default());
    for selector in &mut rules.selectors {
        selector.0.retain(|one| !shown.contains(one));
        selector.0.extend_from_slice(&others);
    }
    if rules.selectors.iter().any(|selector| selector.0.is_empty()) {
        rules.selectors.clear();
    }
    Ok(())
}

fn parse(text: &str, servers: &[Name]) -> Result<LabelRequirement> {
    let subjects = "== or != with node.id, node.hostname, node.role, node.platform.os, node.platform.arch or node.labels.KEY";
    let invalid = || invalid_choice("a constraint", text, subjects);
    let Constraint { subject, is_equal, value } = Constraint::parse(text).ok_or_else(invalid)?;
    let (key, value) = match (subject, value) {
        ("node.role", "manager" | "worker") => {
            let operator = if (value == "manager") == is_equal { LabelOperator::Exists } else { LabelOperator::Absent };
            return Ok(LabelRequirement { key: MANAGER.to_owned(), operator, values: Vec::new() });
        }
        ("node.id", id) => {
            let server = servers.iter().find(|server| identifier::of_node(server) == id);
            (HOSTNAME, server.ok_or_else(|| Error::not_found(format!("node {id} not found")))?.as_str())
        }
        ("node.platform.arch", "x86_64") => (SUBJECTS[2].1, "amd64"),
        ("node.platform.arch", "aarch64") => (SUBJECTS[2].1, "arm64"),
        _ => (label_of(subject).ok_or_else(invalid)?, value),
    };
    let operator = if is_equal { LabelOperator::In } else { LabelOperator::NotIn };
    Ok(LabelRequirement { key: key.to_owned(), operator, values: Vec::from_iter(given(&value.to_owned())) })
}

/// Replaces the preferences. As in Swarm, one that names no label has no effect.
pub fn prefer(rules: &mut PlacementRules, preferences: &[Preference], service: &str) {
    let selector = LabelSelector::of_labels([(identifier::SERVICE_LABEL.to_owned(), service.to_owned())]);
    let labels = preferences.iter().filter_map(|one| label_of(&one.spread.descriptor));
    rules.spread.retain(|rule| rule.max_skew.is_some());
    rules.spread.extend(labels.map(|key| TopologySpread {
        selector: selector.clone(),
        topology: key.to_owned(),
        max_skew: None,
    }));
}
