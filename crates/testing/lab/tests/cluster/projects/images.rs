//! Tests images, builds, clones, snapshots and the built-in registry in projects.

use lab::{
    Lab,
    command_line::{ok, words},
};
use serde_json::{Value, json};

const REGISTRY: &str = "127.0.0.1:7445";

fn two_projects() -> Lab {
    let lab = Lab::with_tiny(1);
    ok(&lab, "project add shop");
    ok(&lab, "project add blog");
    lab
}

#[track_caller]
fn refused(lab: &Lab, line: &str, message: &str) {
    let output = lab.roost(&words(line));
    assert!(output.code != 0 && output.stderr.contains(message), "{line}: {}", output.stderr);
}

fn user_token(lab: &Lab, user: &str, role: &str, project: &str) -> String {
    ok(lab, &format!("user add {user}"));
    ok(lab, &format!("user grant {user} {role} --project {project}"));
    ok(lab, &format!("token create --user {user}")).text().to_owned()
}

/// Returns the status and the JSON body of a response from the registry. An empty token is not sent.
fn request(lab: &Lab, token: &str, path: &str, more: &[&str]) -> (u16, Value) {
    let (url, login) = (format!("http://{REGISTRY}/v2/{path}"), format!("token:{token}"));
    let mut argv = vec!["curl", "-s", "--max-time", "10", "-w", "\n%{http_code}", &url];
    if !token.is_empty() {
        argv.extend(["-u", &login]);
    }
    argv.extend(more);
    let output = lab.exec_on("s1", &argv).run().assert_code(0);
    let (body, status) = output.stdout.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), serde_json::from_str(body).unwrap_or_default())
}

#[test]
fn the_registry_serves_each_project_to_its_users() {
    let lab = two_projects();
    let (alice, bob) = (user_token(&lab, "alice", "deployer", "shop"), user_token(&lab, "bob", "deployer", "blog"));
    let viewer = user_token(&lab, "carol", "viewer", "shop");
    let old = ok(&lab, "token create --registry --push").text().to_owned();
    let layout = format!("dir:{}", lab.files().join("copy").display());
    let skopeo = |line: String| lab.exec_on("s1", &words(&format!("skopeo --insecure-policy copy {line}"))).run();
    let pull = |token: &str, name: &str| {
        skopeo(format!("--src-tls-verify=false --src-creds token:{token} docker://{REGISTRY}/{name} {layout}"))
    };
    let push = |token: &str, name: &str| {
        skopeo(format!("--dest-tls-verify=false --dest-creds token:{token} {layout} docker://{REGISTRY}/{name}"))
    };
    pull(&old, "tiny").assert_code(0);
    for token in [&bob, &viewer, &old] {
        assert_ne!(push(token, "shop/app").code, 0);
    }
    push(&alice, "shop/app").assert_code(0);
    pull(&alice, "shop/app").assert_code(0);
    assert_eq!(lab.json(&words("--project shop image show app"))["name"], "app:latest");

    ok(&lab, "registry set --anonymous-pull true");
    let (_, manifest) = request(&lab, &alice, "shop/app/manifests/latest", &[]);
    for (token, status, listed) in
        [(&*alice, 200, json!(["shop/app"])), (&*bob, 404, json!([])), (&*old, 404, json!(["tiny"])), ("", 401, json!(["tiny"]))]
    {
        assert_eq!(request(&lab, token, "shop/app/manifests/latest", &[]).0, status);
        assert_eq!(request(&lab, token, "_catalog", &[]).1["repositories"], listed);
    }
    let blob = manifest["config"]["digest"].as_str().unwrap();
    assert_eq!(request(&lab, &bob, &format!("blog/app/blobs/{blob}"), &[]).0, 404);
    let mount = |token: &str, to: &str| {
        request(&lab, token, &format!("{to}/blobs/uploads/?mount={blob}&from=shop/app"), &["-X", "POST"]).0
    };
    assert_eq!((mount(&alice, "shop/other"), mount(&bob, "blog/app")), (201, 202));
    let (_, answer) = request(&lab, &bob, "blog/app/manifests/1", &["-X", "PUT", "--data-binary", &manifest.to_string()]);
    assert_eq!(answer["errors"][0]["code"], "MANIFEST_BLOB_UNKNOWN");

    // The server has these layers, and reads them from the registry all the same.
    ok(&lab, &format!("--project blog image pull {REGISTRY}/tiny"));
    refused(&lab, &format!("image show {REGISTRY}/tiny"), "no image");
    ok(&lab, "image tag tiny team/tiny");
    refused(&lab, "project add team", "team/tiny");
}

#[test]
fn builds_clones_and_snapshots_stay_in_their_project() {
    let lab = two_projects();
    refused(&lab, "--project shop image show tiny", "no image");
    ok(&lab, "image share tiny");
    let context = lab.files().join("context");
    std::fs::create_dir(&context).unwrap();
    let build = |project: &str, text: &str| {
        std::fs::write(context.join("Dockerfile"), text).unwrap();
        lab.roost(&["--project", project, "build", "-t", "app", &context.display().to_string()])
    };
    let digests = ["shop", "blog"].map(|project| {
        let text =
            "FROM tiny\nRUN --mount=type=cache,target=/c test ! -e /c/x && : > /c/x && cat /proc/sys/kernel/random/uuid > /id\n";
        build(project, text).assert_code(0);
        lab.json(&["--project", project, "image", "show", "app"])["digest"].as_str().unwrap().to_owned()
    });
    assert_ne!(digests[0], digests[1], "the step was taken from another project's cache");
    let pinned = format!("{REGISTRY}/x@{}", digests[0]);
    let copy = format!("FROM tiny\nCOPY --from={pinned} /id /id\n");
    assert_ne!(build("blog", &copy).code, 0);
    refused(&lab, &format!("--project blog image tag {pinned} mine"), "no image");
    refused(&lab, &format!("--project blog image push {} {REGISTRY}/mine", digests[0]), "no image");
    build("shop", &copy).assert_code(0);

    ok(&lab, "--project shop run -d --init --name c1 app sleep 600");
    for line in ["commit c1 saved", "clone c1 c2", "snapshot c1 before", "snapshot restore c1 before"] {
        refused(&lab, &format!("--project blog {line}"), "c1");
        ok(&lab, &format!("--project shop {line}"));
    }
    let archive = lab.files().join("saved.tar").display().to_string();
    ok(&lab, &format!("--project shop image save saved -o {archive}"));
    ok(&lab, &format!("--project blog image load -i {archive}"));
    ok(&lab, "--project blog image show saved");
    refused(&lab, "image show saved", "no image");
}
