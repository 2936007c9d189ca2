//! Tests that a visitor gets the parts of one version during a deployment, and that a guard does not delay a rollback.

use super::{Source, TIMEOUT, change, cluster, page};
use lab::{Lab, OUTSIDE, command_line::words, eventually};
use std::{collections::BTreeSet, fs};

const VISITOR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stacks/applications/visitor.mjs");
const DOCKERFILE: &str = "FROM tiny\nCOPY dist /www\nSTOPSIGNAL SIGKILL\nUSER user\n";
/// A Vite project whose script loads another one a moment later. `VERSION` is replaced in each file.
const PROJECT: [(&str, &str); 4] = [
    (
        "index.html",
        r#"<!doctype html><html><head><title>VERSION</title><link rel="icon" href="data:,"></head>
        <body><script type="module" src="/main.js"></script></body></html>"#,
    ),
    ("main.js", r#"import "./main.css"; document.body.dataset.script = "VERSION"; setTimeout(() => import("./chunk.js"), 300);"#),
    ("chunk.js", r#"document.body.dataset.chunk = "VERSION";"#),
    ("main.css", "body { --version: VERSION; }"),
];

/// Builds a version of the project with Vite, and commits the result.
fn commit_build(lab: &Lab, source: &Source<'_>, version: &str) {
    let project = lab.files().join("project");
    fs::create_dir_all(&project).unwrap();
    for (name, text) in PROJECT {
        fs::write(project.join(name), text.replace("VERSION", version)).unwrap();
    }
    let (vite, dist) = (lab::cached("npm", &["vite"]).join("node_modules/.bin/vite"), source.path.join("dist"));
    let line = format!("{} build {} --emptyOutDir --outDir {}", vite.display(), project.display(), dist.display());
    lab.exec_on(OUTSIDE, &words(&line)).timeout(TIMEOUT).run().assert_code(0);
    source.commit(version);
}

#[test]
#[ignore = "long: Chromium loads a Vite build during four deployments"]
fn every_page_gets_its_scripts_and_styles_throughout_deployments() {
    let lab = &cluster(1, &[]);
    let source = Source::new(lab, "shop");
    source.write("Dockerfile", DOCKERFILE);
    commit_build(lab, &source, "1");
    source.push("shop", "main -o url=http://shop.test");
    let (finished, packages) = (lab.files().join("finished"), lab::cached("npm", &["browser"]).join("node_modules"));
    let node = lab.exec_on(OUTSIDE, &["node", VISITOR, &lab.address("s1").to_string(), finished.to_str().unwrap()]);
    let mut visitor = node.env("NODE_PATH", packages.to_str().unwrap()).start();
    let mut wait_for_visit = |version: &str| {
        let before = visitor.stdout().len();
        eventually(TIMEOUT, "the visitor sees the version", || {
            assert!(visitor.is_running(), "{}", visitor.stderr());
            visitor.stdout()[before..].contains(&format!("version {version}"))
        });
    };
    wait_for_visit("1");
    for (version, options) in [("2", "main"), ("3", "main -o min=3 -o max=3"), ("4", "main -o guard=15s -o guard-share=50%")] {
        commit_build(lab, &source, version);
        source.push("shop", options);
        wait_for_visit(version);
    }
    change(lab, "rollback shop");
    wait_for_visit("3");
    fs::write(&finished, "").unwrap();
    visitor.wait(TIMEOUT).assert_code(0);
}

#[test]
#[ignore = "long: starts a guard's trial, and rolls back twice"]
fn a_visitor_stays_on_one_version_during_a_guard_and_no_rollback_waits_for_one() {
    let lab = &cluster(1, &[]);
    let source = Source::new(lab, "shop");
    source.commit("$NUMBER;");
    source.push("shop", "main -o url=http://shop.test -o env=NUMBER=1 -o guard=30m -o guard-share=50%");
    change(lab, "autopilot --name shop -e NUMBER=2 --guard 1s -y");
    // The earlier revision has the guard of 30 minutes.
    change(lab, "rollback shop");
    assert_eq!(page(lab, "shop.test"), "1;");

    let deploy = lab.command(&words("autopilot --name shop -e NUMBER=3 --guard 30m -y"));
    let _deploying = deploy.env("XDG_CONFIG_HOME", lab.files().to_str().unwrap()).start();
    eventually(TIMEOUT, "the trial starts", || page(lab, "shop.test") == "3;");
    let line =
        format!("curl -sf -m 60 --noproxy * -b /dev/null -H Host:shop.test http://{}/cgi-bin/page?[1-5]", lab.address("s1"));
    let visits: BTreeSet<String> = (0..20).map(|_| lab.exec_on(OUTSIDE, &words(&line)).run().assert_code(0).stdout).collect();
    assert_eq!(visits, BTreeSet::from(["1;".repeat(5), "3;".repeat(5)]));
    change(lab, "rollback shop");
    assert!((0..10).all(|_| page(lab, "shop.test") != "3;"));
}
