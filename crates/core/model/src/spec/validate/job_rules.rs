//! Validation of a job's upgrade limits, its placement by labels and the history of its schedule.

use crate::{
    object::{LabelOperator, LabelRequirement},
    spec::{JobSpec, PlacementRules, Portion},
};

/// The maximum number of a job's placement rules with selectors. Each is evaluated for every server or instance.
const SELECTORS_MAX: usize = 64;
/// The maximum number of completed or failed runs that a schedule keeps. Each is a stored job.
const KEPT_MAX: u32 = 1_000;

pub(super) fn validate(spec: &JobSpec) -> Vec<String> {
    let update = &spec.update;
    let has_portions = update.surge.is_some() || update.unavailable.is_some();
    let kept = spec.schedule.as_ref().and_then(|schedule| schedule.keep_completed.max(schedule.keep_failed));
    let all = [
        (
            update.guard.is_some_and(|guard| !(1..=crate::spec::Guard::SHARE_MAX).contains(&guard.share)),
            "a guard's share of the requests is from 1% to 50%",
        ),
        (
            update.guard.is_some() && (update.has_limits() || update.no_rollback || spec.placement.global),
            "a guard needs an upgrade in batches that may be rolled back",
        ),
        (matches!(update.unavailable, Some(Portion::Percent(101..))), "at most 100% of the instances can be unavailable"),
        (
            update.parallel.is_some() && (has_portions || update.recreate || update.is_exclusive()),
            "parallel has no effect with surge, unavailable, recreate, ordered or exclusive: leave it out",
        ),
        (
            update.recreate && (has_portions || update.ordered || update.keeps(1)),
            "recreate replaces all instances at once: leave out surge, unavailable, ordered, partition and on_replacement",
        ),
        (
            update.is_exclusive() && update.surge.is_some_and(|surge| surge.rounded_up(1) > 0),
            "an ordered or exclusive job has one instance per slot: leave out surge",
        ),
        (
            (update.ordered || update.partition > 0) && (spec.placement.global || spec.is_task()),
            "the instances of a task or a global job have no order: leave out ordered and partition",
        ),
        (kept.is_some_and(|kept| kept > KEPT_MAX), "a schedule keeps at most 1000 completed and 1000 failed runs"),
    ];
    all.into_iter().chain(placement(&spec.placement)).filter(|(wrong, _)| *wrong).map(|(_, why)| why.to_owned()).collect()
}

fn placement(rules: &PlacementRules) -> [(bool, &'static str); 6] {
    let of_servers = rules.selectors.iter().chain(rules.prefer.iter().map(|rule| &rule.selector));
    let of_instances = rules.affinity.iter().map(|rule| &rule.selector).chain(rules.spread.iter().map(|rule| &rule.selector));
    let selectors: Vec<_> = of_servers.chain(of_instances).collect();
    let mut weights = rules.prefer.iter().map(|rule| rule.weight).chain(rules.affinity.iter().filter_map(|rule| rule.weight));
    let mut labels = rules.affinity.iter().map(|rule| &rule.topology).chain(rules.spread.iter().map(|rule| &rule.topology));
    [
        (selectors.len() > SELECTORS_MAX, "a job has at most 64 placement rules with selectors"),
        (
            !selectors.iter().flat_map(|selector| &selector.0).all(is_complete),
            "a selector needs a key, with values for in and not_in, one integer for above and below, and no value otherwise",
        ),
        (weights.any(|weight| !(1..=100).contains(&weight)), "the weight of a preference must be from 1 to 100"),
        (labels.any(String::is_empty), "a topology must name a server label, such as kubernetes.io/hostname"),
        (rules.spread.iter().any(|rule| rule.max_skew == Some(0)), "max_skew cannot be 0: use 1 or more"),
        (
            rules.group.is_some() && !selectors.is_empty(),
            "a group chooses one server for all its jobs: leave out the group, or selectors, prefer, affinity and spread",
        ),
    ]
}

fn is_complete(requirement: &LabelRequirement) -> bool {
    let values = requirement.values.as_slice();
    !requirement.key.is_empty()
        && match requirement.operator {
            LabelOperator::In | LabelOperator::NotIn => !values.is_empty(),
            LabelOperator::Exists | LabelOperator::Absent => values.is_empty(),
            LabelOperator::Above | LabelOperator::Below => matches!(values, [one] if one.parse::<i64>().is_ok()),
        }
}
