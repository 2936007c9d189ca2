//! Compiles a Service to a virtual service.

use api::object::LabelSelector;
use api::resource::Vservice;
use api::resource::vservice::{Exposure, TargetPort, VservicePort};
use api::spec::{Protocol, Spread};
use kubeobject::Failure;
use serde_json::Value;

use super::output::{Compiled, Input};
use super::read;
use crate::names;

pub(super) fn compile(input: &Input<'_>, compiled: &mut Compiled) -> Result<(), Failure> {
    let spec = &input.document["spec"];
    // A shortened name would not be the one that clients resolve.
    let name =
        names::object(input.name).ok().filter(|name| name.as_str() == input.name).map(api::project::LocalName::into_unqualified);
    let limit = api::resource::manifest::PROJECT_NAME_MAX;
    let name = name.ok_or_else(|| input.refuse("metadata.name", format!("a Service's name has at most {limit} characters")))?;
    let vservice = match spec["externalName"].as_str().filter(|_| spec["type"] == "ExternalName") {
        Some(host) => Vservice { alias: Some(host.to_owned()), ..Vservice::default() },
        None => with_instances(input, spec)?,
    };
    if vservice.expose == Exposure::Servers {
        warn_about_load_balancer(input, compiled);
    }
    compiled.resources.push((name, vservice.into()));
    Ok(())
}

/// Reports the settings of a LoadBalancer that the table of fields cannot express.
fn warn_about_load_balancer(input: &Input<'_>, compiled: &mut Compiled) {
    if input.document["spec"]["allocateLoadBalancerNodePorts"] == false {
        compiled.warnings.push("spec.allocateLoadBalancerNodePorts: has no effect. Node ports are always opened.".to_owned());
    }
    for key in read::text_map(&input.document["metadata"]["annotations"]).into_keys() {
        let field = format!("metadata.annotations[{key}]");
        if key.contains("load-balancer") || key.starts_with("metallb.") {
            compiled.warnings.push(format!("{field}: has no effect. The ports are open on every server."));
        }
    }
}

fn with_instances(input: &Input<'_>, spec: &Value) -> Result<Vservice, Failure> {
    let selector = LabelSelector::of_labels(read::text_map(&spec["selector"]));
    let address = match spec["clusterIP"].as_str() {
        None | Some("" | "None") => None,
        Some(text) => Some(text.parse().map_err(|_| input.refuse("spec.clusterIP", "a Service has only an IPv4 address"))?),
    };
    let ports = spec["ports"].as_array().into_iter().flatten().enumerate();
    Ok(Vservice {
        selector: Some(selector).filter(|selector| !selector.0.is_empty()),
        address,
        headless: spec["clusterIP"] == "None",
        alias: None,
        ports: ports.map(|(index, one)| port(input, index, one)).collect::<Result<_, _>>()?,
        expose: match spec["type"].as_str() {
            Some("NodePort") => Exposure::NodePorts,
            Some("LoadBalancer") if spec["loadBalancerClass"].is_null() => Exposure::Servers,
            Some("LoadBalancer") if spec["allocateLoadBalancerNodePorts"] != false => Exposure::NodePorts,
            _ => Exposure::Cluster,
        },
        spread: if spec["sessionAffinity"] == "ClientIP" { Spread::Source } else { Spread::Turns },
        unready: spec["publishNotReadyAddresses"] == true,
        endpoints: Vec::new(),
        local_in_cluster: spec["internalTrafficPolicy"] == "Local",
        local_on_servers: spec["externalTrafficPolicy"] == "Local",
    })
}

fn port(input: &Input<'_>, index: usize, port: &Value) -> Result<VservicePort, Failure> {
    let number = |field: &str| read::port(&port[field]);
    let protocol = match port["protocol"].as_str() {
        None | Some("TCP") => Protocol::Tcp,
        Some("UDP") => Protocol::Udp,
        Some(_) => return Err(input.refuse(format!("spec.ports[{index}].protocol"), "Roost forwards only TCP and UDP")),
    };
    Ok(VservicePort {
        name: port["name"].as_str().unwrap_or_default().to_owned(),
        port: number("port").unwrap_or_default(),
        target: port["targetPort"].as_str().and_then(TargetPort::parse).or(number("targetPort").map(TargetPort::Number)),
        protocol,
        node_port: number("nodePort"),
        published: false,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn settings_without_effect_are_reported() {
        let warnings = |annotations: Value| {
            let spec = json!({"type": "LoadBalancer", "allocateLoadBalancerNodePorts": false});
            let document = json!({"metadata": {"annotations": annotations}, "spec": spec});
            let input = Input { kind: kubeobject::Kind::Service, name: "web", namespace: "default", document: &document };
            crate::compile::compile(&input).ok().map(|compiled| compiled.warnings.len())
        };
        assert_eq!(warnings(json!({"networking.gke.io/load-balancer-type": "External"})), Some(2));
        assert_eq!(warnings(json!({"networking.gke.io/load-balancer-type": "Internal"})), None);
        assert_eq!(warnings(json!({"service.beta.kubernetes.io/load-balancer-source-ranges": "10.0.0.0/8"})), None);
    }

    #[test]
    fn empty_selector_selects_nothing_and_zero_ports_are_unset() {
        let input = Input { kind: kubeobject::Kind::Service, name: "web", namespace: "default", document: &Value::Null };
        let spec = json!({"selector": {}, "ports": [{"port": 80, "targetPort": "http"}, {"port": 81, "targetPort": 0}]});
        let vservice = with_instances(&input, &spec).unwrap();
        assert_eq!(vservice.selector, None);
        assert_eq!(vservice.ports[0].target, Some(TargetPort::Name("http".to_owned())));
        assert_eq!(vservice.ports[1].target, None);
        assert!(with_instances(&input, &json!({"ports": [{"port": 80, "protocol": "SCTP"}]})).is_err());
    }
}
