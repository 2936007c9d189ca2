//! The subresources of a pod that are streams: `log`, `exec`, `attach` and `portforward`.

mod command;
mod forward;
mod logs;
mod upgrade;

use crate::Call;
use api::Name;
use axum::{extract::Request, http::Method, response::Response};
use kubeobject::{
    failure::{Failure, Reason, Result},
    resource::Kind,
};
use service::{kubernetes::manifests::failure, workloads::instances::Instance};
use wire::identity::Principal;

/// Serves a request for one of the subresources.
pub async fn serve(call: Call, request: Request) -> Result<Response> {
    let (parts, _) = request.into_parts();
    let subresource = call.target.subresource.as_deref().unwrap_or_default();
    if parts.method != Method::GET && (parts.method != Method::POST || subresource == "log") {
        return Err(Failure::new(Reason::MethodNotAllowed, format!("pods/{subresource} does not allow {}", parts.method)));
    }
    let instance = find_instance(&call, parts.extensions.get::<Principal>().unwrap_or(&Principal::Anonymous))?;
    if subresource == "log" {
        return logs::serve(&call, &instance, select_container(&call, &instance)?).await;
    }
    let entry = instance.enter(&call.actor).map_err(failure)?;
    match subresource {
        "exec" | "attach" => command::serve(&call, parts, entry, select_container(&call, &instance)?),
        "portforward" => forward::serve(&call, parts, entry),
        _ => Err(Failure::new(Reason::NotFound, format!("pods have no subresource {subresource:?}"))),
    }
}

fn find_instance(call: &Call, caller: &Principal) -> Result<Instance> {
    let name = call.target.name.as_deref().unwrap_or_default();
    let find = |name: &str| call.namespaces().view(&call.actor, Kind::Pod).find_pod(name);
    let pod = find(name).ok_or_else(|| Failure::not_found(Kind::Pod, name))?;
    let other = call.parameter("container").filter(|wanted| pod.containers.iter().all(|own| own.as_str() != *wanted));
    let ephemeral =
        other.zip(pod.placement.as_ref()).and_then(|(container, at)| find(&kubemap::ephemeral::pod_name(at.id, container)));
    let pod = ephemeral.unwrap_or(pod);
    let placement = pod.placement.ok_or_else(|| Failure::bad_request(format!("pod {name} does not have a host assigned")))?;
    call.services.instances().instance(&pod.workload, placement.id, caller.to_string()).map_err(failure)
}

/// Returns the container that the request names, or else the pod's only one apart from init containers.
fn select_container(call: &Call, instance: &Instance) -> Result<Name> {
    let pod = call.target.name.as_deref().unwrap_or_default();
    let containers = instance.template().map(|template| &template.containers[..]).unwrap_or_default();
    if let Some(name) = call.parameter("container") {
        let found = containers.iter().find(|container| container.name.as_str() == name).map(|container| container.name.clone());
        return found.ok_or_else(|| Failure::bad_request(format!("container {name} is not valid for pod {pod}")));
    }
    // The other containers start after the init containers.
    let is_init = |name: &Name| containers.iter().flat_map(|container| &container.after).any(|after| after.name == *name);
    let names: Vec<&Name> = containers.iter().map(|container| &container.name).filter(|name| !is_init(name)).collect();
    if let [only] = names[..] {
        return Ok(only.clone());
    }
    let choices = names.into_iter().map(Name::as_str).collect::<Vec<_>>().join(" ");
    Err(Failure::bad_request(format!("a container name must be specified for pod {pod}, choose one of: [{choices}]")))
}
