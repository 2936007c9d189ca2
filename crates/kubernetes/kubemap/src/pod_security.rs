//! Checks a pod template against the Pod Security Standards of Kubernetes 1.34.
//!
//! See <https://kubernetes.io/docs/concepts/security/pod-security-standards/>.

use serde_json::Value;

/// The label of a namespace that names the level which its pods must meet.
pub const ENFORCE_LABEL: &str = "pod-security.kubernetes.io/enforce";

const BASELINE_CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];
/// The safe sysctls below `net.ipv4.`. The only other one is `kernel.shm_rmid_forced`.
const SAFE_IPV4_SYSCTLS: [&str; 11] = [
    "ip_local_port_range",
    "ip_local_reserved_ports",
    "ip_unprivileged_port_start",
    "ping_group_range",
    "tcp_fin_timeout",
    "tcp_keepalive_intvl",
    "tcp_keepalive_probes",
    "tcp_keepalive_time",
    "tcp_rmem",
    "tcp_syncookies",
    "tcp_wmem",
];

/// A level of the standards. Each includes the rules of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    Privileged,
    Baseline,
    Restricted,
}

impl Level {
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "privileged" => Some(Self::Privileged),
            "baseline" => Some(Self::Baseline),
            "restricted" => Some(Self::Restricted),
            _ => None,
        }
    }

    /// Returns what must change in the spec of a pod to meet this level. Settings that Roost refuses or ignores in every pod, such
    /// as those of SELinux, are not checked.
    pub fn violations(self, spec: &Value) -> Vec<String> {
        if self == Self::Privileged {
            return Vec::new();
        }
        let mut all: Vec<String> = broken(pod_rules(spec)).map(|rule| format!("the pod {rule}")).collect();
        for container in items(&spec["containers"]).chain(items(&spec["initContainers"])) {
            let own = &container["securityContext"];
            let strict = broken(restricted_rules(own, &spec["securityContext"])).filter(|_| self == Self::Restricted);
            let rules = broken(baseline_rules(container)).chain(strict);
            all.extend(rules.map(|rule| format!("container {} {rule}", container["name"])));
        }
        all
    }
}

/// Whether a rule is broken, and what it demands.
type Rule = (bool, &'static str);

fn broken<const N: usize>(rules: [Rule; N]) -> impl Iterator<Item = &'static str> {
    rules.into_iter().filter(|(is_broken, _)| *is_broken).map(|(_, rule)| rule)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn is_unconfined(context: &Value) -> bool {
    ["seccompProfile", "appArmorProfile"].into_iter().any(|profile| context[profile]["type"] == "Unconfined")
}

fn pod_rules(spec: &Value) -> [Rule; 4] {
    let is_safe = |name: &str| {
        name == "kernel.shm_rmid_forced" || name.strip_prefix("net.ipv4.").is_some_and(|rest| SAFE_IPV4_SYSCTLS.contains(&rest))
    };
    let context = &spec["securityContext"];
    [
        (["hostNetwork", "hostPID", "hostIPC"].into_iter().any(|key| spec[key] == true), "must not use the host's namespaces"),
        (items(&spec["volumes"]).any(|volume| !volume["hostPath"].is_null()), "must not have a hostPath volume"),
        (items(&context["sysctls"]).any(|one| !one["name"].as_str().is_some_and(is_safe)), "may set only safe sysctls"),
        (is_unconfined(context), "must not have an Unconfined profile"),
    ]
}

fn baseline_rules(container: &Value) -> [Rule; 5] {
    let own = &container["securityContext"];
    let is_default = |name: &Value| name.as_str().is_some_and(|name| BASELINE_CAPABILITIES.contains(&name));
    [
        (own["privileged"] == true, "must not be privileged"),
        (!items(&own["capabilities"]["add"]).all(is_default), "may add only default capabilities"),
        (items(&container["ports"]).any(|port| port["hostPort"].as_u64() > Some(0)), "must not have a hostPort"),
        (own["procMount"] == "Unmasked", "must not have procMount: Unmasked"),
        (is_unconfined(own), "must not have an Unconfined profile"),
    ]
}

fn restricted_rules(own: &Value, pod: &Value) -> [Rule; 6] {
    let setting = |name: &str| own.get(name).unwrap_or(&pod[name]);
    [
        (own["allowPrivilegeEscalation"] != false, "must set allowPrivilegeEscalation: false"),
        (*setting("runAsNonRoot") != true || pod["runAsNonRoot"] == false, "must have runAsNonRoot: true"),
        (own["runAsUser"] == 0 || pod["runAsUser"] == 0, "must not have runAsUser: 0"),
        (setting("seccompProfile")["type"].is_null(), "must have the seccompProfile RuntimeDefault"),
        (!items(&own["capabilities"]["drop"]).any(|name| name == "ALL"), "must drop the capabilities ALL"),
        (items(&own["capabilities"]["add"]).any(|name| name != "NET_BIND_SERVICE"), "may add only NET_BIND_SERVICE"),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_setting_breaks_its_level_and_the_stricter_one() {
        let own = json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]}});
        let container = json!({"name": "a", "securityContext": own});
        let context = json!({"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}});
        let safe = json!({"securityContext": context, "containers": [container], "initContainers": [container]});
        for (place, key, value, levels) in [
            ("", "hostNetwork", json!(false), 0),
            ("", "hostPID", json!(true), 2),
            ("", "volumes", json!([{"hostPath": {"path": "/"}}]), 2),
            ("/securityContext", "sysctls", json!([{"name": "net.ipv4.tcp_syncookies"}]), 0),
            ("/securityContext", "sysctls", json!([{"name": "net.core.somaxconn"}]), 2),
            ("/securityContext", "seccompProfile", Value::Null, 1),
            ("/containers/0", "ports", json!([{"hostPort": 80}]), 2),
            ("/containers/0/securityContext", "runAsUser", json!(0), 1),
            ("/containers/0/securityContext", "runAsNonRoot", json!(false), 1),
            ("/containers/0/securityContext/capabilities", "add", json!(["CHOWN"]), 1),
            ("/containers/0/securityContext/capabilities", "add", json!(["NET_RAW"]), 2),
            ("/initContainers/0/securityContext", "privileged", json!(true), 2),
            ("/initContainers/0", "securityContext", Value::Null, 1),
        ] {
            let mut spec = safe.clone();
            spec.pointer_mut(place).unwrap()[key] = value;
            let refused =
                [Level::Restricted, Level::Baseline, Level::Privileged].map(|level| !level.violations(&spec).is_empty());
            assert_eq!(refused, [levels > 0, levels > 1, false], "{place}/{key}");
        }
    }
}
