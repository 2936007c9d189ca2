//! The defaults of a Service, and what happens to its allocated address and ports in an update.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::edit::{each, fill, set, take};

/// Adds the defaults to a spec that has its type. `old` is the spec that it replaces.
pub(super) fn apply(spec: &mut Value, old: Option<&Value>) {
    if let Some(old) = old {
        carry_fields(spec, old);
        carry_node_ports(spec, old);
    }
    each(spec, "ports", |port| {
        if port["targetPort"] == 0 {
            take(port, "targetPort");
        }
        let defaults = json!({"protocol": "TCP", "targetPort": port["port"]});
        fill(port, defaults);
    });
    if spec["sessionAffinity"] == "ClientIP" {
        fill(spec, json!({"sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 10_800}}}));
    } else {
        take(spec, "sessionAffinityConfig");
    }
    if has_address(spec) {
        let defaults = json!({
            "ipFamilies": ["IPv4"], "ipFamilyPolicy": "SingleStack", "internalTrafficPolicy": "Cluster",
            "clusterIPs": spec["clusterIP"].as_str().map(|address| [address]),
            "externalTrafficPolicy": is_external(spec).then_some("Cluster"),
            "allocateLoadBalancerNodePorts": is_balanced(spec).then_some(true),
        });
        fill(spec, defaults);
    }
}

fn has_address(spec: &Value) -> bool {
    spec["type"] != "ExternalName"
}

fn is_balanced(spec: &Value) -> bool {
    spec["type"] == "LoadBalancer"
}

fn has_node_ports(spec: &Value) -> bool {
    spec["type"] == "NodePort" || is_balanced(spec)
}

fn is_external(spec: &Value) -> bool {
    has_node_ports(spec) || (has_address(spec) && spec["externalIPs"].is_array())
}

/// Keeps the address, and removes the unchanged fields that the new type does not have.
fn carry_fields(spec: &mut Value, old: &Value) {
    let groups = [
        (has_address(spec), "clusterIP clusterIPs ipFamilies ipFamilyPolicy internalTrafficPolicy"),
        (is_external(spec), "externalTrafficPolicy"),
        (is_balanced(spec), "allocateLoadBalancerNodePorts loadBalancerClass healthCheckNodePort"),
    ];
    for key in groups.into_iter().filter(|(applies, _)| !applies).flat_map(|(_, keys)| keys.split(' ')) {
        if spec[key] == old[key] {
            take(spec, key);
        }
    }
    if has_address(spec) {
        fill(spec, json!({"clusterIP": old["clusterIP"]}));
    }
}

/// Gives each port the node port of its old namesake, or removes the old node ports if the new type has none.
fn carry_node_ports(spec: &mut Value, old: &Value) {
    let name = |port: &Value| port["name"].as_str().unwrap_or_default().to_owned();
    let allocated = |spec: &Value| -> BTreeMap<String, i64> {
        spec["ports"].as_array().into_iter().flatten().filter_map(|port| Some((name(port), port["nodePort"].as_i64()?))).collect()
    };
    let before = allocated(old);
    let requested: BTreeSet<i64> = allocated(spec).into_values().collect();
    if has_node_ports(spec) {
        each(spec, "ports", |port| {
            if port["nodePort"].is_null() {
                let number = before.get(&name(port)).filter(|number| !requested.contains(*number));
                set(port, "nodePort", json!(number));
            }
        });
    } else if requested.is_subset(&before.into_values().collect()) {
        each(spec, "ports", |port| drop(take(port, "nodePort")));
    }
}
