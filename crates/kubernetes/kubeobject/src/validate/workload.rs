//! Rules for the kinds that run pods from a template, and for autoscalers and disruption budgets.

use serde_json::{Value, json};

use super::field::Field;
use super::syntax::{DNS_LABEL, PATH_SEGMENT, SCHEDULE, TIME_ZONE};
use super::{data, metadata, pod};
use crate::defaults::JOB_LABEL;
use crate::selector::Labels;

fn selects(selector: &Value, labels: &Value) -> bool {
    Labels::of_value(selector).matches(|key| labels[key].as_str())
}

fn selector(spec: &Field) {
    let (field, labels) = (spec.at("selector"), spec.at("template.metadata.labels"));
    field.required().invalid_if(field.is_set() && field.is_empty(), "must not be empty");
    metadata::selector(&field);
    let matches = selects(field.value, labels.value);
    labels.invalid_if(field.is_set() && !matches, "`selector` does not match template `labels`");
}

fn template(spec: &Field) {
    let claims: Vec<_> = spec.list("volumeClaimTemplates").map(|claim| claim.at("metadata.name").text()).collect();
    metadata::labels_and_annotations(&spec.at("template.metadata"));
    pod::check(&spec.at("template.spec"), &claims);
}

/// Checks what all workloads share whose pods keep running.
pub(super) fn replicated(spec: &Field) {
    spec.not_negative("replicas minReadySeconds revisionHistoryLimit");
    selector(spec);
    template(spec);
    spec.at("template.spec.restartPolicy").one_of("Always");
    spec.at("template.spec.activeDeadlineSeconds").only_if(false, "only Pods, Jobs and CronJobs have a deadline");
}

/// Checks a count or percentage of pods, and returns its number.
fn amount(field: &Field) -> i64 {
    field.at_least(0);
    let Some(text) = field.value.as_str() else { return field.number() };
    let percentage = text.strip_suffix('%').and_then(|digits| digits.parse::<u32>().ok());
    field.invalid_if(percentage.is_none(), "must be an integer, or a percentage such as 25%");
    percentage.map_or(1, i64::from)
}

/// Checks an amount that cannot exceed all pods, and returns its number.
fn share(field: &Field) -> i64 {
    let number = amount(field);
    field.invalid_if(field.value.is_string() && number > 100, "must not be greater than 100%");
    number
}

fn strategy(strategy: &Field, types: &str) {
    strategy.at("type").one_of(types);
    strategy.at("rollingUpdate").only_if(strategy.value["type"] == "RollingUpdate", "needs the strategy `type` RollingUpdate");
}

pub(super) fn deployment(spec: &Field) {
    replicated(spec);
    strategy(&spec.at("strategy"), "Recreate RollingUpdate");
    if let Some(limits) = spec.get("strategy.rollingUpdate") {
        let unavailable = limits.at("maxUnavailable");
        let numbers = [share(&unavailable), amount(&limits.at("maxSurge"))];
        unavailable.invalid_if(numbers == [0, 0], "may not be 0 when `maxSurge` is 0");
    }
    let deadline = spec.at("progressDeadlineSeconds");
    deadline.invalid_if(deadline.number() <= spec.at("minReadySeconds").number(), "must be greater than minReadySeconds");
}

pub(super) fn daemon_set(spec: &Field) {
    replicated(spec);
    spec.at("updateStrategy.type").one_of("OnDelete RollingUpdate");
    if spec.value["updateStrategy"]["type"] == "RollingUpdate" {
        let limits = spec.at("updateStrategy.rollingUpdate");
        let (unavailable, surge) = (limits.at("maxUnavailable"), limits.at("maxSurge"));
        let numbers = [share(&unavailable), share(&surge)];
        unavailable.missing_if(numbers == [0, 0], "cannot be 0 when maxSurge is 0");
        surge.invalid_if(!numbers.contains(&0), "may not be set when maxUnavailable is non-zero");
    }
}

pub(super) fn stateful_set(spec: &Field) {
    replicated(spec);
    strategy(&spec.at("updateStrategy"), "OnDelete RollingUpdate");
    spec.not_negative("updateStrategy.rollingUpdate.partition ordinals.start");
    spec.at("podManagementPolicy").one_of("OrderedReady Parallel");
    spec.at("serviceName").follows(DNS_LABEL);
    for policy in spec.at("persistentVolumeClaimRetentionPolicy").present("whenDeleted whenScaled") {
        policy.one_of("Delete Retain");
    }
    spec.list("volumeClaimTemplates").for_each(|claim| data::claim(&claim.at("spec")));
}

pub(super) fn job(spec: &Field, name: &str) {
    job_template(spec);
    selector(spec);
    let is_generated = selects(&spec.value["selector"], &json!({JOB_LABEL: name, "job-name": name}));
    spec.at("selector").invalid_if(spec.value["manualSelector"] != true && !is_generated, "needs `manualSelector`");
}

fn job_template(spec: &Field) {
    template(spec);
    spec.not_negative("parallelism completions activeDeadlineSeconds backoffLimit backoffLimitPerIndex ttlSecondsAfterFinished");
    spec.at("completionMode").one_of("Indexed NonIndexed");
    spec.at("podReplacementPolicy").one_of("Failed TerminatingOrFailed");
    if spec.value["completionMode"] == "Indexed" {
        spec.at("completions").required();
    }
    let restart = spec.at("template.spec.restartPolicy");
    restart.missing_if(restart.text() == "Always", "valid values: \"OnFailure\", \"Never\"");
}

pub(super) fn cron_job(spec: &Field) {
    spec.at("schedule").required().follows(SCHEDULE);
    spec.at("timeZone").follows(TIME_ZONE);
    spec.at("concurrencyPolicy").one_of("Allow Forbid Replace");
    spec.not_negative("startingDeadlineSeconds successfulJobsHistoryLimit failedJobsHistoryLimit");
    spec.at("jobTemplate.spec.selector").only_if(false, "the selector is generated");
    job_template(&spec.at("jobTemplate.spec"));
}

pub(super) fn autoscaler(spec: &Field) {
    spec.at("scaleTargetRef.kind").required().follows(PATH_SEGMENT);
    spec.at("scaleTargetRef.name").required().follows(PATH_SEGMENT);
    spec.at("minReplicas").at_least(1);
    spec.at("maxReplicas").required().at_least(spec.at("minReplicas").number().max(1));
    spec.list("metrics").for_each(|entry| metric(&entry));
    for rules in spec.present("behavior.scaleUp behavior.scaleDown") {
        rules.at("stabilizationWindowSeconds").between(0, 3600);
        rules.at("selectPolicy").one_of("Disabled Max Min");
        for policy in rules.list("policies") {
            policy.at("type").required().one_of("Percent Pods");
            policy.at("value").required().at_least(1);
            policy.at("periodSeconds").required().between(1, 1800);
        }
    }
}

fn metric(metric: &Field) {
    const SOURCES: &str = "containerResource external object pods resource";
    metric.at("type").required().one_of("ContainerResource External Object Pods Resource");
    metric.exactly_one(SOURCES);
    let Some(key) = SOURCES.split(' ').find(|key| key.eq_ignore_ascii_case(metric.at("type").text())) else { return };
    let source = metric.at(key);
    source.at(if matches!(key, "resource" | "containerResource") { "name" } else { "metric.name" }).required();
    let target = source.at("target");
    target.at("type").required().one_of("AverageValue Utilization Value");
    target.at("averageUtilization").at_least(1);
    target.present("averageValue value").iter().for_each(data::positive);
    if key != "object" {
        target.exactly_one("averageUtilization averageValue value");
    }
}

pub(super) fn disruption_budget(spec: &Field) {
    for (index, limit) in spec.present("minAvailable maxUnavailable").iter().enumerate() {
        share(limit);
        spec.invalid_if(index > 0, "minAvailable and maxUnavailable cannot be both set");
    }
    metadata::selector(&spec.at("selector"));
    spec.at("unhealthyPodEvictionPolicy").one_of("AlwaysAllow IfHealthyBudget");
}
