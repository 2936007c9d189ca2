//! Compiles a NetworkPolicy to a policy.

use super::output::{Compiled, Input};
use super::read::{items, selector};
use crate::names;
use api::object::LabelSelector;
use api::resource::Policy;
use api::resource::policy::{PROJECT_LABEL, PolicyPeer, PolicyPort, PolicyRange, PolicyRule};
use api::spec::Protocol;
use kubeobject::Failure;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub(super) fn compile(input: &Input, out: &mut Compiled) -> Result<(), Failure> {
    let spec = &input.document["spec"];
    let direction = |kind: &str, key: &str, peers: &str| {
        let rules = items(&spec[key]).enumerate().map(|(index, one)| rule(input, &format!("spec.{key}[{index}]"), one, peers));
        items(&spec["policyTypes"]).any(|listed| listed == kind).then(|| rules.collect::<Result<Vec<_>, _>>()).transpose()
    };
    let policy = Policy {
        selector: selector(&spec["podSelector"]),
        ingress: direction("Ingress", "ingress", "from")?,
        egress: direction("Egress", "egress", "to")?,
    };
    // Rules for kube-system are meant for DNS, which always works.
    let harmless =
        [input.namespace, "kube-system"].map(|name| LabelSelector::of_labels([(PROJECT_LABEL.to_owned(), name.to_owned())]));
    if policy.rules().flat_map(|rule| &rule.peers).filter_map(|peer| peer.projects.as_ref()).any(|one| !harmless.contains(one)) {
        out.warnings
            .push("namespaceSelector does not lift the isolation of projects, which must also allow the connections".to_owned());
    }
    let name = names::object(input.name).map_err(|error| input.refuse("metadata.name", error.to_string()))?.into_unqualified();
    out.resources.push((name, policy.into()));
    Ok(())
}

fn rule(input: &Input, path: &str, value: &Value, peers: &str) -> Result<PolicyRule, Failure> {
    let mut rule = PolicyRule::default();
    for (index, peer) in items(&value[peers]).enumerate() {
        let path = format!("{path}.{peers}[{index}]");
        if let Some(block) = peer.get("ipBlock") {
            let except = items(&block["except"]).map(|part| read(input, &path, part)).collect::<Result<_, _>>()?;
            rule.ranges.push(PolicyRange { range: read(input, &path, &block["cidr"])?, except });
        } else {
            let projects = peer.get("namespaceSelector").map(selector);
            rule.peers.push(PolicyPeer { selector: selector(&peer["podSelector"]), projects });
        }
    }
    for (index, port) in items(&value["ports"]).enumerate() {
        let path = format!("{path}.ports[{index}]");
        let protocol = match port["protocol"].as_str() {
            None | Some("TCP") => Protocol::Tcp,
            Some("UDP") => Protocol::Udp,
            Some(_) => return Err(input.refuse(format!("{path}.protocol"), "only TCP and UDP are supported")),
        };
        rule.ports.push(PolicyPort {
            port: read(input, &path, &port["port"])?,
            last: read(input, &path, &port["endPort"])?,
            protocol,
        });
    }
    Ok(rule)
}

fn read<T: DeserializeOwned>(input: &Input, path: &str, value: &Value) -> Result<T, Failure> {
    T::deserialize(value).map_err(|_| input.refuse(path, "the port or address range is not valid"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns the policy and the number of warnings.
    fn compiled(spec: Value) -> Option<(Value, usize)> {
        let (document, mut out) = (json!({"spec": spec}), Compiled::default());
        compile(&Input { kind: kubeobject::Kind::NetworkPolicy, name: "p", namespace: "shop", document: &document }, &mut out)
            .ok()?;
        Some((json!(out.resources[0].1)["spec"].clone(), out.warnings.len()))
    }

    #[test]
    fn only_the_listed_directions_are_limited() {
        assert_eq!(
            compiled(json!({"policyTypes": ["Egress"], "ingress": [{}]})),
            Some((json!({"selector": [], "egress": []}), 0))
        );
    }

    #[test]
    fn peers_and_ports_keep_their_meaning() {
        let ingress = |rule: Value| compiled(json!({"policyTypes": ["Ingress"], "ingress": [rule]}));
        let from = json!([{"podSelector": {}}, {"namespaceSelector": {}}, {"ipBlock": {"cidr": "::/0", "except": ["fd00::/8"]}}]);
        let (policy, warnings) =
            ingress(json!({"from": from, "ports": [{"port": 1, "endPort": 9}, {"port": "dns", "protocol": "UDP"}]})).unwrap();
        let expected = json!({
            "peers": [{"selector": []}, {"selector": [], "projects": []}],
            "ranges": [{"range": "::/0", "except": ["fd00::/8"]}],
            "ports": [{"port": 1, "last": 9, "protocol": "tcp"}, {"port": "dns", "protocol": "udp"}],
        });
        assert_eq!((&policy["ingress"][0], warnings), (&expected, 1));
        assert_eq!(ingress(json!({"ports": [{"protocol": "SCTP"}]})), None);
    }
}
