//! Registers health checks, records their results, and handles checks whose TTL expires or that stay critical for too long.

use super::{is_critical, put_if_changed, validate_name};
use crate::{
    command::Report,
    entry::{Change, Check, Entry, Origin, Service, Status},
    state::State,
};
use model::{Error, Result};
use std::collections::BTreeSet;

/// The maximum length of a check's output in characters. Longer output is truncated.
const OUTPUT_MAX: usize = 4096;

impl State {
    /// Returns the changes that register a check. `with` is the service in the same registration, which the check may refer to
    /// before it exists.
    pub(super) fn register_check(&self, check: &Check, with: Option<&Service>, now: u64) -> Result<Vec<Change>> {
        validate_name("check's id", &check.id)?;
        let key = format!("{}/{}", check.node, check.id);
        self.check_not_derived(&key)?;
        let service = format!("{}/{}", check.node, check.service);
        let known = check.service.is_empty() || self.services.get(&service).is_some();
        if !known && with.is_none_or(|service| service.id != check.service) {
            return Err(Error::usage(format!("check {} is about service {}, which is not known", check.id, check.service)));
        }
        let check = Check { origin: Origin::Registered, output: truncate_output(&check.output), ..check.clone() };
        let changes = self.update_deadlines(&key, &check, now);
        Ok(put_if_changed(self, Entry::Check(check)).into_iter().chain(changes).collect())
    }

    /// Adds changes that rewrite each check whose service or node is modified by `changes`. This raises the check's
    /// `ModifyIndex`.
    ///
    /// Traefik watches only the list of service names and the list of checks, and compares each with its last copy. A new address
    /// or port appears in neither list, so the index of a check is the only sign of the change.
    pub(super) fn touch_checks(&self, mut changes: Vec<Change>) -> Vec<Change> {
        let mut keys = BTreeSet::new();
        for change in &changes {
            match &change.entry {
                Some(Entry::Service(service)) => {
                    let checks = self.checks_for(&service.node, &service.id);
                    keys.extend(checks.iter().map(|check| format!("check/{}/{}", check.node, check.id)));
                }
                Some(Entry::Node(node)) if self.nodes.get(&node.name).is_some_and(|old| old.address != node.address) => {
                    keys.extend(self.checks.with_prefix(&format!("{}/", node.name)).map(|(key, _)| format!("check/{key}")));
                }
                _ => {}
            }
        }
        for change in &changes {
            keys.remove(&change.key);
        }
        changes.extend(keys.iter().filter_map(|key| Some(Change { stamp: None, ..self.entry(key)? })));
        changes
    }

    pub(super) fn check_not_derived(&self, key: &str) -> Result<()> {
        match self.checks.get(key) {
            Some(known) if known.origin == Origin::Cluster => {
                Err(Error::conflict(format!("check {} on {} belongs to a container of the cluster", known.id, known.node))
                    .hint("change it there: roost check delete"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn report(&self, report: &Report, now: u64) -> Result<Vec<Change>> {
        let key = format!("{}/{}", report.node, report.check);
        let known = self.checks.get(&key);
        let known = known.ok_or_else(|| Error::not_found(format!("there is no check {} on {}", report.check, report.node)))?;
        self.check_not_derived(&key)?;
        let check = Check { status: report.status, output: truncate_output(&report.output), ..known.value.clone() };
        let changes = self.update_deadlines(&key, &check, now);
        Ok(put_if_changed(self, Entry::Check(check)).into_iter().chain(changes).collect())
    }

    /// Returns the changes that set or clear a check's two deadlines: when its TTL expires, and when its service is deregistered
    /// for being critical too long.
    fn update_deadlines(&self, key: &str, check: &Check, now: u64) -> Vec<Change> {
        let mut changes = Vec::new();
        if check.ttl > 0 {
            changes.push(Change::put(format!("deadline/ttl/{key}"), Entry::Deadline(now.saturating_add(check.ttl))));
        } else if self.deadlines.get(&format!("ttl/{key}")).is_some() {
            changes.push(Change::delete(format!("deadline/ttl/{key}")));
        }
        let name = format!("withdraw/{key}");
        let waits = self.deadlines.get(&name).is_some();
        match is_critical(check.status) && check.withdraw_after > 0 && !check.service.is_empty() {
            true if !waits => {
                changes.push(Change::put(format!("deadline/{name}"), Entry::Deadline(now.saturating_add(check.withdraw_after))))
            }
            false if waits => changes.push(Change::delete(format!("deadline/{name}"))),
            _ => {}
        }
        changes
    }

    /// Returns the changes that make a check critical because its TTL has expired without a report.
    pub(super) fn expire_ttl(&self, key: &str, now: u64) -> Vec<Change> {
        let Some(known) = self.checks.get(key).filter(|check| !is_critical(check.status)) else { return Vec::new() };
        let check = Check { status: Status::Critical, output: "TTL expired".to_owned(), ..known.value.clone() };
        let silent = Check { ttl: 0, ..check.clone() };
        let changes = self.update_deadlines(key, &silent, now);
        [Change::set(Entry::Check(check))].into_iter().chain(changes).collect()
    }

    /// Returns the changes that deregister the service of a check that has been critical for too long.
    pub(super) fn deregister_critical_service(&self, key: &str) -> Vec<Change> {
        let critical = self.checks.get(key).filter(|check| is_critical(check.status));
        critical.map(|check| self.remove_service(&check.node, &check.service)).unwrap_or_default()
    }

    /// Returns the changes that remove a check and its pending deadlines.
    pub(super) fn remove_check(&self, key: &str) -> Vec<Change> {
        if self.checks.get(key).is_none() {
            return Vec::new();
        }
        let deadlines = ["ttl", "withdraw"].map(|kind| format!("{kind}/{key}"));
        let deadlines = deadlines.into_iter().filter(|name| self.deadlines.get(name).is_some());
        [Change::delete(format!("check/{key}"))]
            .into_iter()
            .chain(deadlines.map(|name| Change::delete(format!("deadline/{name}"))))
            .collect()
    }
}

fn truncate_output(output: &str) -> String {
    output.chars().take(OUTPUT_MAX).collect()
}
