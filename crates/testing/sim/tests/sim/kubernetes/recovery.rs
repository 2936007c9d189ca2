//! Tests the procedures with which users of Kubernetes repair or replace their claims.

use super::claims::{DEPLOYMENTS, FILE, database, local_volume, of_class, read, user, volume_path};
use super::requests::{CLAIMS, CLASSES, CORE, SETS, VOLUMES, claim, create, delete, edit, expect, get, nodes, settle};
use crate::commands::harness::{ok, with_tiny};
use http::Method;
use serde_json::{Value, json};

#[test]
fn a_pod_gets_new_claims_for_all_its_templates() {
    with_tiny(1, |lab| {
        let mut set = database(1);
        set["spec"]["volumeClaimTemplates"] = json!([claim("data"), claim("logs")]);
        let mounts = json!([{"name": "data", "mountPath": "/data"}, {"name": "logs", "mountPath": "/logs"}]);
        set["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] = mounts;
        create(lab, SETS, &set);
        for deleted in [&["data", "logs"][..], &["logs"]] {
            settle();
            lab.write("db--sts/1", FILE, "data");
            lab.write("db--sts/1", "/logs/file", "logs");
            deleted.iter().for_each(|name| delete(lab, &format!("{CLAIMS}/{name}-db-0")));
            delete(lab, &format!("{CORE}/pods/db-0"));
            settle();
            let kept = if deleted.len() == 1 { "data" } else { "" };
            assert_eq!((read(lab, "db--sts/1").as_str(), lab.read("db--sts/1", "/logs/file")), (kept, None));
        }
    });
}

#[test]
fn a_pending_pod_leaves_a_cordoned_node_when_its_claim_is_deleted() {
    for class in ["disks", "standard"] {
        with_tiny(2, move |lab| {
            create(lab, CLASSES, &json!({"metadata": {"name": "disks"}, "provisioner": "kubernetes.io/no-provisioner"}));
            create(lab, VOLUMES, &local_volume("a", "s1"));
            create(lab, VOLUMES, &local_volume("b", "s2"));
            let mut set = database(1);
            set["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"] = json!(class);
            create(lab, SETS, &set);
            settle();
            let first = nodes(lab, "db").remove(0);
            ok(lab, &format!("server cordon {first}"));
            delete(lab, &format!("{CORE}/pods/db-0"));
            settle();
            assert_eq!(nodes(lab, "db"), [""]);
            delete(lab, &format!("{CLAIMS}/data-db-0"));
            settle();
            assert_eq!(nodes(lab, "db"), [if first == "s1" { "s2" } else { "s1" }]);
        });
    }
}

#[test]
fn a_pod_of_a_dead_node_starts_elsewhere_once_its_claim_and_the_node_are_deleted() {
    with_tiny(2, |lab| {
        ok(lab, "server cordon s1");
        create(lab, SETS, &database(1));
        settle();
        ok(lab, "server uncordon s1");
        lab.server("s2").power_off();
        settle();
        delete(lab, &format!("{CLAIMS}/data-db-0"));
        expect(lab, 200, (Method::DELETE, &format!("{CORE}/pods/db-0")), &json!({"gracePeriodSeconds": 0}));
        settle();
        assert!(!nodes(lab, "db").contains(&"s1".to_owned()));
        ok(lab, "server delete s2 --force --no-uninstall --yes");
        settle();
        ok(lab, "cluster conflicts db--sts/1 --keep recorded --yes");
        settle();
        assert_eq!((nodes(lab, "db"), read(lab, "db--sts/1")), (vec!["s1".to_owned()], String::new()));
    });
}

#[test]
fn a_reinstalled_claim_gets_its_retained_volume_once_the_old_uid_is_cleared() {
    with_tiny(1, |lab| {
        create(lab, CLASSES, &json!({"metadata": {"name": "keep"}, "provisioner": "roost", "reclaimPolicy": "Retain"}));
        let install = || {
            create(lab, CLAIMS, &of_class(claim("data"), "keep"));
            create(lab, DEPLOYMENTS, &user("web", "data"));
            settle();
        };
        install();
        lab.write("web/1", FILE, "kept");
        let path = volume_path(lab, "data");
        delete(lab, &format!("{DEPLOYMENTS}/web"));
        delete(lab, &format!("{CLAIMS}/data"));
        settle();
        edit(lab, 200, &path, |volume| volume["spec"]["claimRef"]["uid"] = Value::Null);
        install();
        assert_eq!((read(lab, "web/1").as_str(), volume_path(lab, "data")), ("kept", path));
    });
}

#[test]
fn a_bound_claim_can_be_replaced_by_its_manifest() {
    with_tiny(1, |lab| {
        create(lab, VOLUMES, &local_volume("a", "s1"));
        for (name, manifest) in [("own", claim("own")), ("disk", of_class(claim("disk"), "disks"))] {
            create(lab, CLAIMS, &manifest);
            create(lab, DEPLOYMENTS, &user(name, name));
            settle();
            let before = (volume_path(lab, name), lab.container(&format!("{name}/1")).id);
            expect(lab, 200, (Method::PUT, &format!("{CLAIMS}/{name}")), &manifest);
            settle();
            assert_eq!((volume_path(lab, name), lab.container(&format!("{name}/1")).id), before);
        }
    });
}

#[test]
fn a_set_that_is_orphaned_for_a_larger_template_keeps_its_pods_and_claims() {
    with_tiny(1, |lab| {
        create(lab, CLAIMS, &claim("data-db-1"));
        let mut set = database(2);
        create(lab, SETS, &set);
        settle();
        let instances = ["db--sts/1", "db--sts/2"];
        instances.iter().for_each(|name| lab.write(name, FILE, name));
        let before = instances.map(|name| lab.container(name).id);
        edit(lab, 200, &format!("{CLAIMS}/data-db-0"), |claim| claim["spec"]["resources"]["requests"]["storage"] = json!("2Gi"));
        expect(lab, 200, (Method::DELETE, &format!("{SETS}/db")), &json!({"propagationPolicy": "Orphan"}));
        settle();
        set["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"] = json!("2Gi");
        create(lab, SETS, &set);
        settle();
        assert_eq!(instances.map(|name| read(lab, name)), instances);
        assert_eq!(instances.map(|name| lab.container(name).id), before);
    });
}

#[test]
fn the_pod_of_a_completed_job_keeps_a_deleted_claim_until_the_job_goes() {
    with_tiny(1, |lab| {
        create(lab, CLAIMS, &claim("data"));
        let mut template = user("load", "data")["spec"]["template"].clone();
        template["spec"]["restartPolicy"] = json!("Never");
        create(
            lab,
            "/apis/batch/v1/namespaces/default/jobs",
            &json!({"metadata": {"name": "load"}, "spec": {"template": template}}),
        );
        settle();
        lab.exit("load--job/1", 0);
        settle();
        delete(lab, &format!("{CLAIMS}/data"));
        settle();
        assert!(get(lab, &format!("{CLAIMS}/data"))["metadata"]["deletionTimestamp"].is_string());
        delete(lab, "/apis/batch/v1/namespaces/default/jobs/load");
        settle();
        assert_eq!((get(lab, &format!("{CLAIMS}/data")), lab.json(&["volume", "list"])), (Value::Null, json!([])));
    });
}
