//! Tests Kubernetes manifests as the files of a stack.

use crate::commands::harness::{Lab, Output, TIMEOUT, eventually, fails, ok, with_tiny, words};
use api::InstanceId;
use driver::DriverError;
use std::{fs, time::Duration};

/// The simulated time that a change may take, which covers one that makes no progress.
const CHANGE: Duration = Duration::from_secs(900);
const WEB: &str = "---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - {name: web, image: tiny, command: [sleep, '600'], env: [{name: MODE, value: old}], resources: {requests: {cpu: 10m}}}
";
const SERVICE: &str = "--- {apiVersion: v1, kind: Service, metadata: {name: web},
  spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}}\n";
const SECRET: &str = "--- {apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {word: old}}\n";
const CLAIM: &str = "--- {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}}\n";
const AUTOSCALER: &str = "--- {apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: {name: web},
  spec: {minReplicas: 2, maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}}\n";

#[track_caller]
fn run(lab: &Lab, line: &str, documents: &[&str]) -> Output {
    lab.command(&words(&format!("{line} --stack shop -f -"))).stdin(documents.concat()).start().wait(CHANGE)
}

fn instances(lab: &Lab) -> Vec<Option<InstanceId>> {
    lab.job("web").instances.iter().map(|instance| instance.id).collect()
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

#[test]
fn manifests_are_planned_exported_and_undone() {
    with_tiny(2, |lab| {
        let first = [WEB, SERVICE, SECRET].concat();
        run(lab, "apply", &[&first]).assert_code(0);
        ok(lab, "job scale web 2");
        run(lab, "plan", &[&first]).assert_code(0);
        ok(lab, "stack diff shop --exit-code");
        let export = ok(lab, "stack export --all").stdout;
        assert!(
            ["jobs:", "secrets:", "word:", "managedFields", "clusterIP"].iter().all(|part| !export.contains(part)),
            "{export}"
        );
        run(lab, "plan", &[&ok(lab, "stack export shop").stdout]).assert_code(0);

        let second = first.replace("old", "new");
        let plan = run(lab, "plan", &[&second]).assert_code(2).stdout;
        assert_has(&plan, "spec.template.spec.containers.web.env.MODE: old -> new (causes the restart)");
        assert_has(&plan, "data.word: (hidden) -> (hidden)");
        assert_eq!(plan.lines().count(), 5, "{plan}");
        run(lab, "apply", &[&second]).assert_code(0);
        lab.command(&words("stack undo shop")).start().wait(CHANGE).assert_code(0);
        run(lab, "plan", &[&first]).assert_code(0);
        assert_eq!(lab.job("web").spec.count, 2);
    });
}

#[test]
fn an_image_is_fetched_and_an_autoscaler_keeps_its_count() {
    with_tiny(1, |lab| {
        let web = WEB.replace("  selector:", "  replicas: 1\n  selector:").replace("tiny", "registry.example/web:1");
        assert_has(&run(lab, "apply --pull never", &[&web]).assert_code(3).stderr, "no image");
        lab.server("s1").fakes.images.faults.fail("pull", 0, DriverError::fatal("no registry answers"));
        assert_has(&run(lab, "apply", &[AUTOSCALER, &web]).assert_code(0).stderr, "fetch   image registry.example/web:1");
        assert_eq!(lab.job("web").spec.count, 2);
        run(lab, "plan", &[AUTOSCALER, &web]).assert_code(0);
    });
}

#[test]
fn a_failed_rollout_or_a_missing_claim_rolls_the_stack_back() {
    with_tiny(1, |lab| {
        run(lab, "apply", &[WEB, SERVICE, SECRET]).assert_code(0);
        let before = instances(lab);
        for (line, cause) in [
            ("      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]\n", "\"data\" not found"),
            ("      volumes: [{name: data, configMap: {name: absent}}]\n  progressDeadlineSeconds: 20\n", "rolled back"),
        ] {
            let web = WEB.replace("env:", "volumeMounts: [{name: data, mountPath: /data}], env:");
            assert_has(&run(lab, "apply", &[&web, line, &SECRET.replace("old", "new")]).assert_code(7).stderr, cause);
            ok(lab, "stack diff shop --exit-code");
            eventually(TIMEOUT, "only the first instance runs", || instances(lab) == before);
        }
    });
}

#[test]
fn a_claim_goes_only_with_its_data() {
    with_tiny(1, |lab| {
        run(lab, "apply", &[WEB, CLAIM, SECRET]).assert_code(0);
        assert_has(&run(lab, "apply", &[SERVICE]).assert_code(0).stderr, "keep    manifest persistentvolumeclaim-data");
        assert_eq!(ok(lab, "job list -q").stdout + &ok(lab, "secret list -q").stdout, "");
        fails(lab, "stack delete shop --remove-data", 2, "add -y");
        ok(lab, "volume show data");
        ok(lab, "stack delete shop --remove-data -y");
        eventually(TIMEOUT, "the volume is deleted", || ok(lab, "volume list -q").stdout.is_empty());
    });
}

#[test]
fn namespaces_select_and_create_projects() {
    with_tiny(1, |lab| {
        let namespace = "--- {apiVersion: v1, kind: Namespace, metadata: {name: blue, labels: {team: a}}}\n";
        let role = "--- {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: reader}}\n";
        let [blue, default] = ["blue", "default"].map(|name| SECRET.replace("login", &format!("login, namespace: {name}")));
        assert_has(&run(lab, "apply", &[&blue]).assert_code(3).stderr, "roost project add blue");
        run(lab, "--project default apply", &[namespace, &blue]).assert_code(2);
        run(lab, "plan", &[namespace, &blue]).assert_code(2);
        fails(lab, "project show blue", 3, "blue");
        assert_has(&run(lab, "apply", &[namespace, role, &blue]).assert_code(0).stderr, "clusterrole-reader is left out");
        run(lab, "plan", &[namespace, role, &blue]).assert_code(0);
        run(lab, "apply", &[&blue, &default]).assert_code(0);
        assert_eq!(ok(lab, "stack ls -q").stdout + &ok(lab, "--project blue stack ls -q").stdout, "shop\nshop\n");
    });
}

#[test]
fn a_directory_may_have_json_and_files_from_windows() {
    with_tiny(1, |lab| {
        let directory = lab.files().join("shop");
        fs::create_dir(&directory).unwrap();
        let windows = format!("\u{feff}{WEB}").replace('\n', "\r\n");
        fs::write(directory.join("web.yaml"), windows.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
        let map = r#"{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}"#;
        for (name, text) in [("map.json", map), ("package.json", "[]"), ("old.yml", "# unused\n"), ("other.txt", SECRET)] {
            fs::write(directory.join(name), text).unwrap();
        }
        ok(lab, &format!("apply -f {}", directory.display()));
        run(lab, "plan", &[map, "\n", WEB]).assert_code(0);
        fails(lab, &format!("apply -f {}/other.txt", directory.display()), 4, "would remove them all");
    });
}
