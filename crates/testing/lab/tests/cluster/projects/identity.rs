//! Tests the identity sockets of containers, and sites that require sign-in.

use lab::{
    Lab, OUTSIDE, RootFs, TestCommand,
    command_line::{fails, ok, script, words},
    eventually,
};
use nix::sys::signal::Signal;
use std::{fs, process::Command, time::Duration};

const TIMEOUT: Duration = Duration::from_secs(20);

/// Verifies a token with PyJWT. Its arguments are the key set and the token.
const VERIFY: &str = "import jwt, sys
key = jwt.PyJWKSet.from_json(sys.argv[1])[jwt.get_unverified_header(sys.argv[2])['kid']]
claims = jwt.decode(sys.argv[2], key.key, algorithms=['ES256'], audience='billing')
print(*(claims[name] for name in ['sub', 'project', 'job', 'instance']))";

/// A backend that shows the headers of each request at `/cgi-bin/env`.
const BACKEND: &str = r#"mkdir -p /srv/cgi-bin; cd /srv/cgi-bin
    printf '#!/bin/sh\necho "Content-Type: text/plain"; echo; busybox env' > env; busybox chmod +x env
    exec httpd -f -p 80 -h /srv"#;

/// Returns an image with this machine's `curl`.
fn curl_image() -> RootFs {
    let libraries = String::from_utf8(Command::new("ldd").arg("/usr/bin/curl").output().unwrap().stdout).unwrap();
    let files = libraries.split_whitespace().filter(|word| word.starts_with('/')).chain(["/usr/bin/curl"]);
    files.fold(RootFs::tiny(), |root, file| root.program(&file[1..], &fs::read(file).unwrap()))
}

/// Builds a request to the socket from inside the job.
fn from_job(lab: &Lab, options: &str, path: &str) -> TestCommand {
    let line = format!("curl -sN --unix-socket $ROOST_SOCKET {options} 'http://roost{path}'");
    lab.command(&["--project", "shop", "exec", "web/1", "--", "/bin/sh", "-c", &line])
}

#[test]
fn a_job_proves_its_identity_and_has_only_its_own_role() {
    let lab = &Lab::up(2);
    lab.import("client", curl_image());
    ok(lab, "image share client");
    ok(lab, "project add shop");
    script(lab, "--project shop job add client 1 --name web --identity --on s2 -u 1000 --stop-timeout 0", "exec sleep 600");
    let get = |path: &str| from_job(lab, "-f", path).run().assert_code(0).stdout;
    let status =
        |options: &str, path: &str| from_job(lab, &format!("-o /dev/null -w %{{http_code}} {options}"), path).run().stdout;
    let on_manager = |token: &str, path: &str| {
        let line = format!("curl -sk --oauth2-bearer {token} https://{}:7443{path}", lab.address("s1"));
        lab.exec_on(OUTSIDE, &words(&line)).run().stdout
    };

    let (keys, token) = (get("/.well-known/jwks.json"), get("/v1/identity/token?audience=billing"));
    let verified = lab.exec_on("s1", &["/usr/bin/python3", "-c", VERIFY, keys.as_str(), token.as_str()]).run().assert_code(0);
    assert_eq!(verified.text(), "shop/job/web shop web web/1");
    assert_eq!(on_manager("none", "/.well-known/jwks.json"), keys);

    assert_eq!(status("", "/v1/jobs"), "403");
    ok(lab, "user grant job:web viewer --project shop");
    for (options, path, expected) in [
        ("", "/v1/jobs/web", "200"),
        ("-X DELETE", "/v1/jobs/web", "403"),
        ("-H roost-project:default", "/v1/jobs", "404"),
        ("", "/v1/agent/key", "403"),
        ("-H Connection:authorization", "/v1/jobs", "401"),
        ("-H 'roost-caller: - root'", "/v1/jobs", "403"),
    ] {
        assert_eq!(status(options, path), expected, "{options} {path}");
    }
    assert!(on_manager(&token, "/v1/whoami").contains("audience"));
    assert!(on_manager(&get("/v1/identity/token?audience=roost-api"), "/v1/whoami").contains("job:web"));

    lab.roost_process("s2", "agent").unwrap().signal(Signal::SIGKILL);
    eventually(TIMEOUT, "the new agent serves the socket", || status("", "/v1/jobs") == "200");

    let mut watch = from_job(lab, "-f", "/v1/jobs?watch=true").start();
    eventually(TIMEOUT, "the watch has begun", || watch.stdout().contains("web"));
    assert!(watch.is_running());
    ok(lab, "user revoke job:web viewer --project shop");
    watch.wait(Duration::from_secs(2));
}

#[test]
#[ignore = "long: makes an image from packages"]
fn a_site_admits_only_the_users_of_its_project() {
    let lab = &Lab::with_tiny(1);
    lab.import_app_image("nginx");
    for line in ["image share tiny", "webserver add s1 -n edge", "project add shop --host edge=shop.example.org"] {
        ok(lab, line);
    }
    let [alice, bob] = [("alice", "shop"), ("bob", "default")].map(|(user, project)| {
        ok(lab, &format!("user add {user}"));
        ok(lab, &format!("user grant {user} viewer --project {project}"));
        ok(lab, &format!("token create --user {user}")).text().to_owned()
    });
    script(lab, "--project shop job add tiny 1 --name web --stop-timeout 0 --health-tcp 80", BACKEND);
    fails(lab, "--project shop site add edge shop.example.org/a job:web:80 --require-sign-in", 2, "without the path");
    ok(lab, "--project shop site add edge shop.example.org job:web:80 --require-sign-in");
    let address = lab.container("edge").address.unwrap();
    let visit = |options: &str| {
        let line = format!("curl -si --max-time 15 -H Host:shop.example.org {options} http://{address}/cgi-bin/env");
        lab.exec_on("s1", &words(&line)).run().stdout
    };
    let has_status = |options: &str, status: u16| visit(options).starts_with(&format!("HTTP/1.1 {status}"));
    let basic = format!("-u any:{alice}");
    eventually(TIMEOUT, "the site admits alice", || has_status(&basic, 200));
    assert!(has_status("", 401) && has_status("-u alice:wrong", 401) && has_status(&format!("-u bob:{bob}"), 403));
    assert!(visit("").contains("Basic realm"));
    let seen = visit(&format!("--oauth2-bearer {alice} -H X-Roost-User:forged -H X_Roost_User:forged"));
    assert!(seen.contains("HTTP_X_ROOST_USER=alice") && !seen.contains("forged") && !seen.contains(&alice), "{seen}");

    let manager = lab.roost_process("s1", "manager").unwrap();
    manager.signal(Signal::SIGSTOP);
    let is_closed = has_status(&basic, 500);
    manager.signal(Signal::SIGCONT);
    assert!(is_closed);
    ok(lab, "user revoke alice viewer --project shop");
    assert!(has_status(&basic, 403));
    ok(lab, "--project shop site add edge shop.example.org --require-sign-in=false");
    eventually(TIMEOUT, "the site is open", || has_status("", 200));
}
