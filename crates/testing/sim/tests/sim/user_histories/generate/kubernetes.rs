//! The steps of kubectl: the StatefulSet `db`, the Deployment `web`, and their claims and volumes.

use super::{Draw, Kind, kind, service::Service};
use crate::user_histories::{
    programs::ALONE,
    step::{FOUND, Intent, Lookup, Request, Step},
};
use serde_json::{Value, json};

const FILE: &str = "objects.json";
const CLAIMS: [&str; 2] = ["data", "kept"];

pub const KINDS: &[Kind] = &[
    kind("kubectl apply of a StatefulSet", 5, stateful_set),
    kind("kubectl apply of a Deployment", 5, deployment),
    kind("kubectl scale", 2, |draw| {
        let (kind, name) = workload(draw)?;
        let (count, path) = (draw.number(0..=2), format!("{}/scale", path(kind, name)));
        let request = Request::new("PATCH", path, json!({"spec": {"replicas": count}}));
        Some(Step::client(format!("kubectl scale {kind}/{name} --replicas {count}"), [request]))
    }),
    kind("kubectl delete of a workload", 4, |draw| workload(draw).map(|(kind, name)| delete(kind, name))),
    kind("kubectl delete pod", 1, |draw| draw.listed.instances.contains("db--sts/1").then(|| delete("pod", "db-0"))),
    kind("an eviction", 1, |draw| {
        let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "db-0"}});
        let path = format!("{}/eviction", path("pod", "db-0"));
        let step = Step::client(format!("kubectl create --raw {path} -f {FILE}"), [Request::new("POST", path, eviction.clone())]);
        draw.listed.instances.contains("db--sts/1").then(|| step.with_file(FILE.to_owned(), eviction))
    }),
    kind("kubectl delete pvc", 4, |draw| {
        let name = draw.any(draw.listed.claims.keys())?;
        let (kind, user) = if name.starts_with("data-db") { ("statefulset", "db") } else { ("deployment", "web") };
        if exists(draw, user) && draw.chance(70) {
            return Some(delete(kind, user).preparing());
        }
        Some(delete("persistentvolumeclaim", &name).means([Intent::DeletesClaim(name)]))
    }),
    kind("kubectl patch pv to retain it", 5, |draw| {
        let claim = draw.any(draw.listed.claims.iter().filter(|(_, (_, is_retained))| !is_retained).map(|(name, _)| name))?;
        Some(on_volume(&claim, "Bound", Some(json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}}))))
    }),
    kind("kubectl patch pv to offer it again", 3, |draw| {
        Some(on_volume(&draw.any(&draw.listed.released)?, "Released", Some(json!({"spec": {"claimRef": null}}))))
    }),
    kind("kubectl delete pv", 1, |draw| Some(on_volume(&draw.any(&draw.listed.released)?, "Released", None))),
];

fn path(kind: &str, name: &str) -> String {
    let group = if ["statefulset", "deployment"].contains(&kind) { "apis/apps" } else { "api" };
    format!("/{group}/v1/namespaces/default/{kind}s/{name}")
}

fn exists(draw: &Draw, workload: &str) -> bool {
    draw.listed.jobs.iter().any(|job| job.trim_end_matches("--sts") == workload)
}

fn workload(draw: &Draw) -> Option<(&'static str, &'static str)> {
    let all = [("statefulset", "db"), ("deployment", "web")];
    draw.user.random.pick(all.into_iter().filter(|(_, name)| exists(draw, name)))
}

fn delete(kind: &str, name: &str) -> Step {
    let request = Request::new("DELETE", path(kind, name), json!({"propagationPolicy": "Background"}));
    Step::client(format!("kubectl delete {kind} {name}"), [request])
}

/// Patches or deletes the PersistentVolume of a claim.
fn on_volume(claim: &str, phase: &str, patch: Option<Value>) -> Step {
    let name = format!("$(kubectl get pv | awk '/{phase} +default.{claim} / {{print $1; exit}}')");
    let (method, line) = match &patch {
        Some(patch) => ("PATCH", format!("kubectl patch pv {name} --type merge -p '{patch}'")),
        None => ("DELETE", format!("kubectl delete pv {name}")),
    };
    let request = Request::new(method, format!("/api/v1/persistentvolumes/{FOUND}"), patch.unwrap_or_default());
    Step::client(line, [request.after(Lookup::PersistentVolume { claim: claim.to_owned(), phase: phase.to_owned() })])
}

/// Sends objects, of which the last is a workload. Now and then it uses `create` or `replace` instead of `apply`.
fn apply(draw: &Draw, mut objects: Vec<Value>) -> Step {
    let name = |object: &Value| object["metadata"]["name"].as_str().unwrap().to_owned();
    let method = match exists(draw, &name(objects.last().unwrap())) {
        _ if draw.chance(80) => "PATCH",
        true => "PUT",
        false => "POST",
    };
    objects.retain(|object| {
        method == "PATCH"
            || object["kind"] != "PersistentVolumeClaim"
            || method == "POST" && !draw.listed.claims.contains_key(&name(object))
    });
    let requests = objects.iter().map(|object| {
        let path = path(&object["kind"].as_str().unwrap().to_lowercase(), &name(object));
        let path = match method {
            "PATCH" => format!("{path}?fieldManager=kubectl&force=true"),
            "POST" => path.rsplit_once('/').unwrap().0.to_owned(),
            _ => path,
        };
        Request::new(method, path, object.clone())
    });
    let verb = match method {
        "PATCH" => "apply --server-side --force-conflicts",
        "POST" => "create",
        _ => "replace",
    };
    let step = Step::client(format!("kubectl {verb} -f {FILE}"), Vec::from_iter(requests));
    step.with_file(FILE.to_owned(), json!({"apiVersion": "v1", "kind": "List", "items": objects}))
}

fn claim_spec() -> Value {
    json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}})
}

/// Returns a workload whose pods mount their volume `data`, and keep the data `keeps` in it.
fn controller(kind: &str, name: &str, service: &Service, keeps: &str) -> Value {
    let variables = json!([{"name": "MODE", "value": service.mode.to_string()}, {"name": "KEEP_DATA", "value": keeps}]);
    let mounts = json!([{"name": "data", "mountPath": "/data"}]);
    let mut main =
        json!({"name": "main", "image": service.image, "imagePullPolicy": "Never", "env": variables, "volumeMounts": mounts});
    if let Some(port) = service.port {
        main["ports"] = json!([{"containerPort": 80, "hostPort": port}]);
    }
    let mut pod = json!({"containers": [main], "terminationGracePeriodSeconds": 1});
    if let Some(server) = &service.server {
        pod["nodeSelector"] = json!({"kubernetes.io/hostname": server});
    }
    let template = json!({"metadata": {"labels": {"app": name}}, "spec": pod});
    let spec = json!({"replicas": service.count, "selector": {"matchLabels": {"app": name}}, "template": template});
    json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
}

fn stateful_set(draw: &Draw) -> Option<Step> {
    let mut set = controller("StatefulSet", "db", &draw.edited_service("statefulset"), &format!("claim/data-@{ALONE}"));
    set["spec"]["serviceName"] = json!("db");
    set["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim_spec()}]);
    Some(apply(draw, vec![set]))
}

fn deployment(draw: &Draw) -> Option<Step> {
    let service = draw.edited_service("deployment");
    let name = if service.volume.as_deref() == Some(CLAIMS[0]) { CLAIMS[0] } else { CLAIMS[1] };
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": claim_spec()});
    let mut deployment = controller("Deployment", "web", &service, &format!("claim/{name}"));
    deployment["spec"]["template"]["spec"]["volumes"] = json!([{"name": "data", "persistentVolumeClaim": {"claimName": name}}]);
    Some(apply(draw, vec![claim, deployment]))
}
