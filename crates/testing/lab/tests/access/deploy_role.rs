//! Tests that the role `deploy:web` can deploy its own job and cannot escalate its privileges.

use crate::{REGISTRY, add_context, assert_fails, curl, file, laptop, ok, words};
use lab::{Lab, OUTSIDE, RootFs};
use serde_json::Value;

const MANIFEST_TYPE: &str = "Content-Type: application/vnd.oci.image.manifest.v1+json";

pub fn a_pipeline_deploys_its_own_job(lab: &Lab, token: &str, admin: &str) {
    RootFs::tiny().file("www/version", "2").write(file(lab, "next.tar").as_ref());
    let push = |name: &str| {
        let (certificates, source) = (file(lab, "."), file(lab, "next.tar"));
        let flags = format!("--dest-cert-dir {certificates} --dest-creds token:{token}");
        let line = format!("skopeo --insecure-policy copy {flags} tarball:{source} docker://10.200.0.1:7445/{name}");
        lab.exec_on(OUTSIDE, &words(&line)).run()
    };
    let deploy = |line: &str| laptop(lab, &format!("--context deploy {line}")).run();
    push("team/web:2").assert_code(0);
    assert_fails(push("team/db:2"), 1, "team/db does not match team/web*");
    deploy("upgradejob web --image team/web:2 --monitor 0").assert_code(0);
    assert_eq!(ok(lab, "exec web/1 cat /www/version"), "2");
    deploy("rollbackjob web --dry-run").assert_code(2);
    assert_fails(deploy("upgradejob node --image team/web:2"), 5, "may not upgrade this job");
    assert_fails(deploy("upgradejob web --memory 1G"), 5, "administrators change the limits");
    assert_fails(deploy("upgradejob web --secret-add db"), 5, "administrators change the secrets");
    assert_fails(deploy("upgradejob web --image tiny"), 5, "tiny does not match team/web*");
    lab.import("private", RootFs::empty().file("key", "private"));
    let digest = lab.json(&words("image show private"))["digest"].as_str().unwrap().to_owned();
    assert_fails(deploy(&format!("upgradejob web --image team/web@{digest}")), 3, "has not been pushed");
    let second = add_context(lab, "node", "--role deploy:node --repository team/web");
    assert_fails(laptop(lab, "--context node upgradejob node --image team/web:2").run(), 5, "has root on a server");
    let own = first_layer(&curl(lab, &second, &[&format!("{REGISTRY}/v2/team/web/manifests/2")]).1);
    assert_eq!(curl(lab, &second, &["-I", &format!("{REGISTRY}/v2/team/web/blobs/{own}")]).0, 200);
    a_digest_gives_no_access_to_other_repositories(lab, token, admin);
}

fn first_layer(manifest: &str) -> String {
    serde_json::from_str::<Value>(manifest).unwrap()["layers"][0]["digest"].as_str().unwrap().to_owned()
}

fn a_digest_gives_no_access_to_other_repositories(lab: &Lab, token: &str, admin: &str) {
    let manifest = curl(lab, admin, &[&format!("{REGISTRY}/v2/private/manifests/latest")]).1;
    let (own, layer) = (format!("{REGISTRY}/v2/team/web"), first_layer(&manifest));
    assert_eq!(curl(lab, token, &["-d", "guess", &format!("{own}/blobs/uploads/?digest={layer}")]).0, 400);
    let attempts = |token| {
        [
            curl(lab, token, &["-X", "POST", &format!("{own}/blobs/uploads/?mount={layer}&from=private")]).0,
            curl(lab, token, &["-X", "PUT", "-H", MANIFEST_TYPE, "--data-binary", &manifest, &format!("{own}/manifests/copy")]).0,
            curl(lab, token, &[&format!("{own}/blobs/{layer}")]).0,
        ]
    };
    assert_eq!(attempts(token), [202, 404, 404]);
    a_copied_configuration_gives_no_layer_access(lab, token, admin, &manifest);
    assert_eq!(attempts(admin), [201, 201, 200]);
}

/// Checks that a token cannot reach another repository's layer through an image configuration. The pushed manifest lists only the
/// token's own blobs, but its configuration names that layer by diff ID. Running the image must fail.
fn a_copied_configuration_gives_no_layer_access(lab: &Lab, token: &str, admin: &str, foreign: &str) {
    let own = format!("{REGISTRY}/v2/team/web");
    let mut forged: Value = serde_json::from_str(&curl(lab, token, &[&format!("{own}/manifests/2")]).1).unwrap();
    forged["config"] = serde_json::from_str::<Value>(foreign).unwrap()["config"].take();
    let digest = forged["config"]["digest"].as_str().unwrap();
    let config = curl(lab, admin, &[&format!("{REGISTRY}/v2/private/blobs/{digest}")]).1;
    assert_eq!(curl(lab, token, &["--data-binary", &config, &format!("{own}/blobs/uploads/?digest={digest}")]).0, 201);
    let put = ["-X", "PUT", "-H", MANIFEST_TYPE, "--data-binary", &forged.to_string(), &format!("{own}/manifests/forged")];
    assert_eq!(curl(lab, token, &put).0, 201);
    let out = lab.roost(&words("run --rm team/web:forged /key"));
    assert!(out.stderr.contains("does not match the image's configuration"), "{out}");
}
