//! Tests finalizers, garbage collection, and the deletion of namespaces and definitions.

use super::requests::{APPS, CLAIMS, CORE, claim, create, delete, deployment, edit, expect, forget_field, get, pods, settle};
use crate::commands::harness::{Lab, TIMEOUT, advance, block_on, eventually, ok, run_with_stdin, with_tiny, words};
use http::Method;
use serde_json::{Value, json};
use std::time::Duration;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const NAMESPACES: &str = "/api/v1/namespaces";
const KEEP: &str = "example.org/keep";

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

fn held(mut object: Value) -> Value {
    object["metadata"]["finalizers"] = json!([KEEP]);
    object
}

fn owned(mut object: Value, owners: &[&Value]) -> Value {
    object["metadata"]["ownerReferences"] = json!(owners);
    object
}

fn reference(owner: &Value) -> Value {
    let (name, uid) = (&owner["metadata"]["name"], &owner["metadata"]["uid"]);
    json!({"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": name, "uid": uid, "blockOwnerDeletion": true})
}

/// Creates an object, and returns a reference to it.
#[track_caller]
fn add(lab: &Lab, path: &str, object: &Value) -> Value {
    reference(&serde_json::from_str(&expect(lab, 201, (Method::POST, path), object)).unwrap())
}

#[track_caller]
fn delete_with(lab: &Lab, path: &str, policy: &str) -> String {
    expect(lab, 200, (Method::DELETE, path), &json!({"propagationPolicy": policy}))
}

#[track_caller]
fn release(lab: &Lab, path: &str) {
    edit(lab, 200, path, |object| object["metadata"]["finalizers"] = json!([]));
}

/// Lets the collector run, and returns the names in a collection. That of a terminating object ends with `!`.
fn left(lab: &Lab, path: &str) -> String {
    advance(Duration::from_secs(3));
    let list = get(lab, path);
    let all =
        list["items"].as_array().unwrap().iter().map(|one| &one["metadata"]).filter(|one| one["name"] != "kube-root-ca.crt");
    let mark = |one: &Value| if one["deletionTimestamp"].is_null() { "" } else { "!" };
    Vec::from_iter(all.map(|one| format!("{}{}", one["name"].as_str().unwrap(), mark(one)))).join(" ")
}

fn replace_leader(lab: &Lab) {
    block_on(lab.cluster.depose_manager()).unwrap();
    settle();
}

#[test]
fn an_object_goes_with_its_last_finalizer_on_every_way_in() {
    with_tiny(1, |lab| {
        let (map, data) = (format!("{MAPS}/a"), format!("{CLAIMS}/data"));
        create(lab, MAPS, &held(named("a")));
        assert!(delete_with(lab, &format!("{map}?dryRun=All"), "Background").contains("deletionTimestamp"));
        assert_eq!(left(lab, MAPS), "a");
        assert!(ok(lab, "manifest delete configmap-a").stderr.contains(KEEP));
        assert_eq!(left(lab, MAPS), "a!");
        edit(lab, 422, &map, |object| object["metadata"]["finalizers"] = json!([KEEP, "example.org/late"]));
        release(lab, &map);
        assert!(get(lab, &map).is_null());

        create(lab, CLAIMS, &held(claim("data")));
        delete(lab, &data);
        assert_eq!(left(lab, CLAIMS), "data!");
        assert!(ok(lab, "volume list").stdout.contains("data"));
        release(lab, &data);
        assert_eq!(left(lab, CLAIMS), "");

        let file = |value: &str| format!("--- {{apiVersion: v1, kind: ConfigMap, metadata: {{name: a}}, data: {{k: {value}}}}}");
        run_with_stdin(lab, "apply --stack shop -f -", &file("old")).assert_code(0);
        edit(lab, 200, &map, |object| *object = held(object.clone()));
        ok(lab, "stack diff shop --exit-code");
        run_with_stdin(lab, "apply --stack shop -f -", &file("new")).assert_code(0);
        ok(lab, "stack delete shop");
        assert_eq!(left(lab, MAPS), "a!");
        release(lab, &map);
        assert_eq!(left(lab, MAPS), "");
    });
}

#[test]
fn dependents_follow_the_propagation_under_any_leader() {
    with_tiny(1, |lab| {
        let [a, b, c] = ["a", "b", "c"].map(|name| add(lab, MAPS, &named(name)));
        let deployments = format!("{APPS}/deployments");
        let child = add(lab, MAPS, &owned(named("child"), &[&a, &b]));
        create(lab, MAPS, &held(owned(named("leaf"), &[&child])));
        create(lab, MAPS, &owned(named("orphan"), &[&c]));
        create(lab, &deployments, &owned(deployment("web", 1, json!({})), &[&b]));
        delete(lab, &format!("{MAPS}/a"));
        delete_with(lab, &format!("{MAPS}/c"), "Orphan");
        assert_eq!(left(lab, MAPS), "b child leaf orphan");
        let owners = |name: &str| get(lab, &format!("{MAPS}/{name}"))["metadata"]["ownerReferences"].clone();
        assert_eq!((owners("child"), owners("orphan")), (json!([b]), Value::Null));

        let cycle = add(lab, MAPS, &owned(named("cycle"), &[&b]));
        edit(lab, 200, &format!("{MAPS}/b"), |b| *b = owned(b.clone(), &[&cycle]));
        assert!(delete_with(lab, &format!("{MAPS}/b"), "Foreground").contains("foregroundDeletion"));
        replace_leader(lab);
        assert_eq!([left(lab, MAPS), left(lab, &deployments)], ["b! child! leaf! orphan", ""]);
        assert!(lab.pods("s1").is_empty());
        release(lab, &format!("{MAPS}/leaf"));
        assert_eq!(left(lab, MAPS), "orphan");
    });
}

#[test]
fn only_an_owner_that_is_known_to_be_gone_counts() {
    with_tiny(1, |lab| {
        let (classes, elsewhere) = (super::requests::CLASSES, format!("{NAMESPACES}/shop/configmaps"));
        create(lab, &format!("{APPS}/deployments"), &deployment("web", 1, json!({})));
        settle();
        let (pod, node) = (reference(&pods(lab, "web")[0]), reference(&get(lab, "/api/v1/nodes/s1")));
        let (space, a) = (add(lab, NAMESPACES, &named("shop")), add(lab, MAPS, &named("a")));
        let unknown = json!({"apiVersion": "example.org/v1", "kind": "ConfigMap", "name": "x", "uid": "1"});
        for (name, owner) in [("pod", &pod), ("node", &node), ("space", &space), ("unknown", &unknown), ("old", &a), ("own", &a)]
        {
            create(lab, MAPS, &owned(named(name), &[owner]));
        }
        forget_field(lab, "configmap-old", "follows_owners");
        // Neither an object of another namespace nor one without a namespace can have this owner.
        create(lab, &elsewhere, &owned(named("stranger"), &[&a]));
        create(lab, classes, &owned(json!({"metadata": {"name": "wide"}, "provisioner": "roost"}), &[&a]));
        replace_leader(lab);
        assert_eq!([left(lab, MAPS), left(lab, &elsewhere)], ["a node old own pod space unknown", ""]);
        for path in [format!("{MAPS}/a"), format!("{NAMESPACES}/shop"), format!("{CORE}/pods/{}", pod["name"].as_str().unwrap())]
        {
            delete(lab, &path);
        }
        edit(lab, 200, &format!("{MAPS}/old"), |old| old["data"] = json!({"k": "v"}));
        create(lab, MAPS, &owned(named("late"), &[&a]));
        let saved = owned(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "saved"}}), &[&a]);
        run_with_stdin(lab, "apply --stack saved -f -", &saved.to_string()).assert_code(0);
        settle();
        assert_eq!([left(lab, MAPS), left(lab, classes)], ["node old saved unknown", "roost wide"]);
    });
}

#[test]
fn a_deployers_reference_does_not_delete_what_a_privileged_pod_reads() {
    with_tiny(1, |lab| {
        ok(lab, "user add dana");
        ok(lab, "user grant dana deployer --project default");
        let dana = block_on(lab.cluster.client_with_token(json!({"role": "user", "user": "dana"}))).unwrap();
        let a = add(lab, MAPS, &named("a"));
        for name in ["plain", "used"] {
            assert_eq!(block_on(dana.relay(Method::POST, MAPS, owned(named(name), &[&a]).to_string().into())).unwrap().0, 201);
        }
        let pod = json!({"hostPID": true, "volumes": [{"name": "v", "configMap": {"name": "used"}}]});
        create(lab, &format!("{APPS}/deployments"), &deployment("web", 1, pod));
        delete(lab, &format!("{MAPS}/a"));
        assert_eq!(left(lab, MAPS), "used");
    });
}

#[test]
fn a_namespace_keeps_its_controller_until_the_finalizers_are_done() {
    with_tiny(1, |lab| {
        ok(lab, "image share tiny");
        for name in ["bank", "shop"] {
            create(lab, NAMESPACES, &named(name));
            create(lab, &format!("{NAMESPACES}/{name}/configmaps"), &held(named("a")));
        }
        create(lab, "/apis/apps/v1/namespaces/shop/deployments", &deployment("operator", 1, json!({})));
        let (shop, maps) = (format!("{NAMESPACES}/shop"), format!("{NAMESPACES}/shop/configmaps"));
        assert!(delete_with(lab, &shop, "Background").contains("the finalizer example.org/keep of ConfigMap a"));
        replace_leader(lab);
        let forced = lab.command(&words("project delete bank --force")).start().wait(Duration::from_secs(120)).assert_code(0);
        assert!(forced.stderr.contains("no controller has completed"), "{}", forced.stderr);
        assert_eq!((left(lab, &maps).as_str(), lab.pods("s1").len()), ("a!", 1));
        expect(lab, 403, (Method::POST, &maps), &named("new"));
        release(lab, &format!("{maps}/a"));
        eventually(TIMEOUT, "the namespace is gone", || get(lab, &shop).is_null());
    });
}

#[test]
fn a_definition_goes_after_its_objects_and_their_dependents() {
    with_tiny(1, |lab| {
        let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
        let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
        let names = json!({"kind": "Widget", "plural": "widgets"});
        let spec = json!({"group": "example.org", "scope": "Namespaced", "names": names, "versions": [version]});
        create(lab, definitions, &json!({"metadata": {"name": "widgets.example.org"}, "spec": spec}));
        create(lab, NAMESPACES, &named("shop"));
        let [here, there] = ["default", "shop"].map(|name| format!("/apis/example.org/v1/namespaces/{name}/widgets"));
        let widget = |name: &str| json!({"apiVersion": "example.org/v1", "kind": "Widget", "metadata": {"name": name}});
        (0..70).for_each(|number| create(lab, &there, &widget(&format!("w{number}"))));
        let kept = add(lab, &here, &held(widget("kept")));
        create(lab, MAPS, &owned(named("part"), &[&kept]));
        delete(lab, &format!("{definitions}/widgets.example.org"));
        replace_leader(lab);
        assert_eq!([definitions, &here, &there, MAPS].map(|path| left(lab, path)), ["widgets.example.org!", "kept!", "", "part"]);
        release(lab, &format!("{here}/kept"));
        assert_eq!([definitions, MAPS].map(|path| left(lab, path)), ["", ""]);
    });
}

#[test]
fn an_account_that_may_not_delete_names_owners_only_for_its_new_objects() {
    with_tiny(1, |lab| {
        let rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
        let rules = json!([{"verbs": ["create", "update"], "apiGroups": [""], "resources": ["configmaps"]}]);
        let (role, subject) = (json!({"kind": "Role", "name": "app"}), json!({"kind": "ServiceAccount", "name": "app"}));
        create(lab, &format!("{CORE}/serviceaccounts"), &named("app"));
        create(lab, &format!("{rbac}/roles"), &json!({"metadata": {"name": "app"}, "rules": rules}));
        create(
            lab,
            &format!("{rbac}/rolebindings"),
            &json!({"metadata": {"name": "app"}, "roleRef": role, "subjects": [subject]}),
        );
        let issued = expect(lab, 201, (Method::POST, &format!("{CORE}/serviceaccounts/app/token")), &json!({"spec": {}}));
        let token = serde_json::from_str::<Value>(&issued).unwrap()["status"]["token"].as_str().unwrap().to_owned();
        let link = ok(lab, "token create --role metrics --link").stdout.parse().unwrap();
        let app = wire::client::Client::from_link(api::cluster::access::Link { token, ..link }).unwrap();
        let [a, _] = ["a", "others"].map(|name| add(lab, MAPS, &named(name)));
        for (method, path, name) in [(Method::POST, MAPS, "own"), (Method::PUT, &format!("{MAPS}/others"), "others")] {
            assert!(block_on(app.relay(method, path, owned(named(name), &[&a]).to_string().into())).unwrap().0.is_success());
        }
        delete(lab, &format!("{CORE}/serviceaccounts/app"));
        delete(lab, &format!("{MAPS}/a"));
        assert_eq!(left(lab, MAPS), "others");
    });
}
