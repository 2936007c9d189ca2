//! Tests `export`, `import`, `save`, `load` and `diff`, and registry logins and mirrors.

use crate::{shell, with_images};
use lab::Lab;
use std::fs;

/// Runs a shell line that must succeed and returns its trimmed standard output.
#[track_caller]
fn ok(lab: &Lab, line: &str) -> String {
    shell(lab, line).run().assert_code(0).stdout.trim().to_owned()
}

#[test]
fn containers_and_images_go_through_archives() {
    lab::share!(
        with_images(&["web:1", "registry.example/team/web:2"]),
        [diff_lists_changes_and_export_writes_all_files, saved_images_are_loaded_under_their_names,]
    );
}

fn diff_lists_changes_and_export_writes_all_files(lab: &Lab) {
    ok(lab, "docker run -d --name web -v data:/data -v /own --tmpfs /tmp stand-in");
    assert_eq!(ok(lab, "docker diff web"), "", "mounts do not count as changes");
    let script = "mkdir -p /new/deep; touch /new/deep/file /data/mounted /tmp/x /own/y; rm /stand-in; chmod 700 /usr/local; rm -r /usr/local/apache2; \
                  mkdir /usr/local/apache2; echo x >> /etc/passwd; touch /usr/gone; rm /usr/gone";
    ok(lab, &format!("docker exec web sh -c '{script}'"));
    let changes = "C /etc\nC /etc/passwd\nA /new\nA /new/deep\nA /new/deep/file\nD /stand-in\nC /usr\nC /usr/local\nC /usr/local/apache2\n\
                   D /usr/local/apache2/conf";
    assert_eq!(ok(lab, "docker diff web"), changes);
    let told: serde_json::Value = serde_json::from_str(&ok(lab, "docker diff web -o json")).unwrap();
    assert_eq!(told[5], serde_json::json!({ "path": "/stand-in", "kind": "deleted" }));
    ok(lab, "docker cp web:/ whole && test -f whole/new/deep/file && rmdir whole/proc whole/sys");
    for state in ["runs", "is stopped"] {
        let names = ok(
            lab,
            "docker export web | tar -t | sed 's|^\\./||' | grep -E '^(new/deep/file|data/.*|proc/.*|stand-in|etc/passwd)$'",
        );
        let mut names: Vec<&str> = names.lines().collect();
        names.sort_unstable();
        assert_eq!(names, ["data/", "etc/passwd", "new/deep/file", "proc/"], "when it {state}");
        ok(lab, "docker stop -t 1 web");
    }
    assert_eq!(ok(lab, "docker diff web"), changes, "when it is stopped");
    ok(lab, "docker export -o web.tar web && docker import web.tar copy:1 && docker export web | docker import - copy:2");
    assert_eq!(ok(lab, "docker run --rm --entrypoint /bin/sh copy:1 -c 'ls /new/deep'"), "file");
    assert_eq!(ok(lab, "docker images --format '{{.Tag}}' copy | sort"), "1\n2");
    ok(lab, "docker export -o /dev/null web && test -c /dev/null");
    shell(lab, "docker export -o . web").run().assert_code(2);
    shell(lab, "docker diff nobody").run().assert_code(3);
}

fn saved_images_are_loaded_under_their_names(lab: &Lab) {
    fs::create_dir_all(lab.files().join("other")).unwrap();
    fs::write(lab.files().join("other/Dockerfile"), "FROM tiny\nENV A=1\nRUN echo x > /file\nCMD [\"cat\", \"/file\"]\n")
        .unwrap();
    lab.ok(&["build", &lab.files().join("other").display().to_string(), "-t", "other"]);
    let steps = ok(lab, "docker history --format '{{.CreatedBy}}|{{.Size}}' --no-trunc other | head -n 3");
    let steps: Vec<&str> = steps.lines().collect();
    assert!(steps[0].contains("CMD") && steps[0].ends_with("|0B"), "{steps:?}");
    assert!(steps[1].contains("echo x > /file") && !steps[1].ends_with("|0B"), "{steps:?}");
    assert_eq!(ok(lab, "docker history -q other | head -n 2 | tail -n 1"), "<missing>");

    ok(lab, "docker save -o all.tar web:1 other registry.example/team/web:2");
    ok(lab, "docker save other | gzip > other.tar.gz");
    ok(lab, "docker rmi web:1 other registry.example/team/web:2");
    let loaded = ok(lab, "docker load -q -i all.tar | sort");
    assert_eq!(loaded, "Loaded image: other:latest\nLoaded image: registry.example/team/web:2\nLoaded image: web:1");
    assert_eq!(ok(lab, "docker run --rm other"), "x");
    assert_eq!(ok(lab, "docker run --rm other other"), "x", "the container is called like its image");
    assert_eq!(ok(lab, "docker run --rm web:1 echo still there"), "still there");
    assert_eq!(ok(lab, "docker load < other.tar.gz"), "Loaded image: other:latest");
    let refused = shell(lab, "docker import all.tar one").run().assert_code(1).stderr;
    assert!(refused.contains("holds 2 images") && refused.contains("roost load"), "{refused}");
    shell(lab, "docker save other nobody -o half.tar").run().assert_code(3);
    shell(lab, "ls half.tar").run().assert_code(2);
    shell(lab, "head -c 20000 all.tar | docker load").run().assert_code(1);
}

#[test]
fn registry_access_uses_logins_and_mirrors() {
    let lab = with_images(&[]);
    let token = lab.ok(&["token", "create", "--registry", "--push"]).text().to_owned();
    fs::create_dir_all(lab.files().join("here")).unwrap();
    fs::write(lab.files().join("here/token"), &token).unwrap();
    let here = "127.0.0.1:7445";
    let with = |line: &str| format!("export DOCKER_CONFIG=$PWD/docker; {line}");
    shell(&lab, &with(&format!("docker push stand-in {here}/team/web:1"))).run().assert_code(1);
    shell(&lab, &with(&format!("echo wrong | docker login -u me --password-stdin {here}"))).run().assert_code(1);
    shell(&lab, "ls docker").run().assert_code(2);
    let said = ok(&lab, &with(&format!("docker login -u me --password-stdin {here} < token")));
    assert_eq!(said, "Login Succeeded");
    ok(&lab, &with(&format!("docker push stand-in {here}/team/web:1 && docker pull {here}/team/web:1")));
    fs::create_dir_all(lab.files().join("here/from")).unwrap();
    fs::write(lab.files().join("here/from/Dockerfile"), format!("FROM {here}/team/web:1\nENV A=1\n")).unwrap();
    ok(&lab, &with(&format!("docker rmi {here}/team/web:1; docker build -t from from")));
    ok(&lab, &with(&format!("docker logout {here}")));
    shell(&lab, &with(&format!("docker pull {here}/team/web:1"))).run().assert_code(1);

    // The cluster's own registry stands in for a Docker Hub mirror.
    lab.ok(&["registry", "set", "--anonymous-pull", "true"]);
    lab.ok(&["registry", "add", "docker.io", "--mirror", "http://127.0.0.1:9", "--mirror", &format!("http://{here}")]);
    assert!(lab.ok(&["registry", "list"]).text().contains(&format!("http://127.0.0.1:9, http://{here}")));
    lab.ok(&["tag", "stand-in", "library/other"]);
    assert_eq!(ok(&lab, "docker pull -q other && docker run --rm other echo here"), "other:latest\nhere");
    lab.fails(&["registry", "add", "docker.io", "--mirror", "ftp://x"], 2);
    lab.ok(&["registry", "delete", "docker.io"]);
    lab.fails(&["registry", "delete", "docker.io"], 3);
}
