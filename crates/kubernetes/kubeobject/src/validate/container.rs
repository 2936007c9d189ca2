//! Rules for containers.

use std::collections::BTreeSet;

use super::field::Field;
use super::syntax::{DATA_KEY, QUALIFIED_NAME, RELATIVE_PATH, SUBDOMAIN, VARIABLE};
use crate::quantity::millis;

const PROBES: &str = "livenessProbe readinessProbe startupProbe";
/// The fields of a pod that a variable can hold, besides single labels and annotations.
const VARIABLE_FIELDS: &str = "metadata.name metadata.namespace metadata.uid spec.nodeName spec.serviceAccountName \
                               status.hostIP status.hostIPs status.podIP status.podIPs";

pub(super) fn check(container: &Field, volumes: &BTreeSet<&str>) {
    container.at("image").required();
    container.at("imagePullPolicy").one_of("Always IfNotPresent Never");
    container.at("terminationMessagePolicy").one_of("File FallbackToLogsOnError");
    let mut names = BTreeSet::new();
    for port in container.list("ports") {
        port.at("name").unique(&mut names).port();
        port.at("containerPort").required().port();
        port.at("hostPort").port();
        port.protocol();
    }
    container.list("env").for_each(|entry| variable(&entry));
    for source in container.list("envFrom") {
        source.at("prefix").follows(VARIABLE);
        source.exactly_one("configMapRef secretRef");
        for reference in source.present("configMapRef secretRef") {
            reference.at("name").required().follows(SUBDOMAIN);
        }
    }
    mounts(container, volumes);
    resources(&container.at("resources"));
    probes_and_hooks(container);
    security(&container.at("securityContext"));
}

/// Checks the further rules for an init container.
pub(super) fn init(container: &Field) {
    for field in container.present(PROBES).into_iter().chain(container.get("lifecycle")) {
        field.only_if(
            container.value["restartPolicy"] == "Always",
            "may not be set for init containers without restartPolicy=Always",
        );
    }
}

fn variable(variable: &Field) {
    variable.at("name").required().follows(VARIABLE);
    let Some(source) = variable.get("valueFrom") else { return };
    source.invalid_if(variable.at("value").is_set(), "may not be specified when `value` is not empty");
    source.exactly_one("fieldRef resourceFieldRef configMapKeyRef secretKeyRef");
    for reference in source.present("configMapKeyRef secretKeyRef") {
        reference.at("name").required().follows(SUBDOMAIN);
        reference.at("key").required().follows(DATA_KEY);
    }
    downward(&source, VARIABLE_FIELDS);
}

/// Checks a reference to one of the pod's `fields`, or to a container's resources.
pub(super) fn downward(source: &Field, fields: &str) {
    if let Some(reference) = source.get("fieldRef") {
        let path = reference.at("fieldPath");
        let entry = path.text().strip_suffix("']").and_then(|text| text.split_once("['"));
        let is_known = path.is_among(fields) || matches!(entry, Some(("metadata.labels" | "metadata.annotations", _)));
        path.invalid_if(!is_known, &format!("must be a label, an annotation, or one of {}", fields.replace(' ', ", ")));
    }
    if let Some(reference) = source.get("resourceFieldRef") {
        let resource = reference.at("resource");
        let is_known = matches!(resource.text().split_once('.'), Some(("limits" | "requests", name)) if is_standard(name));
        resource.invalid_if(!is_known, "must be a limit or request, such as limits.cpu or requests.memory");
    }
}

fn mounts(container: &Field, volumes: &BTreeSet<&str>) {
    let mut paths = BTreeSet::new();
    for mount in container.list("volumeMounts") {
        let (name, path) = (mount.at("name"), mount.at("mountPath"));
        if !volumes.contains(name.text()) {
            name.report("FieldValueNotFound", "Not found: must be the name of one of the pod's volumes".to_owned());
        }
        path.required().invalid_if(!paths.insert(path.text()), "must be unique");
        for (index, part) in mount.present("subPath subPathExpr").iter().enumerate() {
            part.follows(RELATIVE_PATH);
            part.invalid_if(index > 0, "subPathExpr and subPath are mutually exclusive");
        }
        mount.at("mountPropagation").one_of("Bidirectional HostToContainer None");
    }
}

fn is_standard(resource: &str) -> bool {
    matches!(resource, "cpu" | "memory" | "ephemeral-storage") || resource.starts_with("hugepages-")
}

fn resources(resources: &Field) {
    for amounts in resources.present("limits requests") {
        for name in amounts.keys() {
            let amount = amounts.entry(name);
            let is_known = (is_standard(name) || name.contains('/')) && (QUALIFIED_NAME.accepts)(name);
            amount.invalid_if(!is_known, "must be a standard resource, such as cpu or memory, or have a domain as its prefix");
            let Some(size) = millis(amount.value).filter(|_| is_known) else { continue };
            amount.invalid_if(size < 0, "must be greater than or equal to 0");
            let limit = millis(&resources.value["limits"][name]);
            amounts
                .invalid_if(limit.is_some_and(|limit| size > limit), &format!("must be less than or equal to the {name} limit"));
        }
    }
}

fn probes_and_hooks(container: &Field) {
    for probe in container.present(PROBES) {
        handler(&probe, "exec httpGet tcpSocket grpc");
        probe.not_negative("initialDelaySeconds timeoutSeconds periodSeconds successThreshold failureThreshold");
        probe.at("terminationGracePeriodSeconds").at_least(1);
    }
    for threshold in container.present("livenessProbe.successThreshold startupProbe.successThreshold") {
        threshold.invalid_if(threshold.number() != 1, "must be 1");
    }
    container.at("readinessProbe.terminationGracePeriodSeconds").only_if(false, "must not be set for a readiness probe");
    for hook in container.present("lifecycle.postStart lifecycle.preStop") {
        handler(&hook, "exec httpGet tcpSocket sleep");
        hook.not_negative("sleep.seconds");
    }
}

fn handler(handler: &Field, actions: &str) {
    handler.exactly_one(actions);
    if let Some(exec) = handler.get("exec") {
        exec.at("command").required();
    }
    for action in handler.present("httpGet tcpSocket grpc") {
        action.at("port").required().port();
    }
    handler.at("httpGet.scheme").one_of("HTTP HTTPS");
    for name in handler.list("httpGet.httpHeaders").map(|header| header.at("name")) {
        let is_valid = name.text().bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        name.required().invalid_if(!is_valid, "must consist of letters, digits or '-'");
    }
}

/// Checks the security context of a container or pod.
pub(super) fn security(context: &Field) {
    for id in context.present("runAsUser runAsGroup fsGroup").into_iter().chain(context.list("supplementalGroups")) {
        id.between(0, i32::MAX.into());
    }
    for profile in context.present("seccompProfile appArmorProfile") {
        profile.at("type").required().one_of("Localhost RuntimeDefault Unconfined");
    }
    context.at("fsGroupChangePolicy").one_of("Always OnRootMismatch");
    let contradicts = context.value["privileged"] == true && context.value["allowPrivilegeEscalation"] == false;
    context.invalid_if(contradicts, "cannot set `allowPrivilegeEscalation` to false and `privileged` to true");
}
