//! Tests clients with an invalid token, an invalid certificate or no credentials.

use super::*;

#[test]
fn tokens_that_are_wrong_used_up_expired_or_damaged() {
    let lab = Lab::up(2);
    let join = |token: &str, code| lab.command_on("s2", &["join", token, "--name", "s2"]).run().assert_code(code).stderr;
    let token = |words: &[&str]| lab.ok(&[&["token", "create"], words].concat()).text().to_owned();
    let once = token(&[]);
    assert_snapshot!(join(&once, 4), @r"
    error: this machine is server s2 of a cluster already
      leave it first: roost leave
    ");
    lab.command_on("s2", &["leave", "-y"]).run().assert_code(0);
    join(&once, 0);
    lab.command_on("s2", &["leave", "-y"]).run().assert_code(0);
    let servers = || lab.server_views().len();
    assert_eq!(servers(), 1);
    assert_snapshot!(join(&once, 5), @r"
    error: the join token is not known here, or was used already
      make a new one: roost token create
    ");
    assert_snapshot!(join(&token(&["--valid", "1ms"]), 5), @r"
    error: the join token is expired
      make a new one: roost token create
    ");
    let revoked = token(&[]);
    let id = lab.json(&["token", "list"])[0]["id"].as_str().map(str::to_owned);
    lab.json(&["token", "list"]).as_array().into_iter().flatten().for_each(|token| {
        lab.ok(&["token", "revoke", token["id"].as_str().unwrap_or_default()]);
    });
    assert!(id.is_some());
    assert_snapshot!(join(&revoked, 5), @r"
    error: the join token is not known here, or was used already
      make a new one: roost token create
    ");
    assert_snapshot!(join(&revoked[..revoked.len() - 3], 2), @"error: the join token is damaged: copy the whole word that `roost token create` printed");
    assert_snapshot!(join("junk", 2), @"error: that is not a join token: one begins with roost-1-, as `roost token create` prints it");
    assert_snapshot!(rejected(&lab, "token revoke nothing", 3), @r"
    error: no token nothing
      see: roost token list
    ");
    assert_snapshot!(rejected(&lab, "token create --uses 0", 2), @"error: a token for 0 servers cannot be made: use 1 to 10000");
    assert_eq!(servers(), 1);
    // A machine whose join was rejected is not a server: no agent runs there, and its commands report that.
    assert!(lab.roost_process("s2", "agent").is_none());
    let ls = lab.command_on("s2", &["ls"]).env("ROOST_SOCKET", api::path::SOCKET);
    assert_snapshot!(ls.run().assert_code(8).stderr, @r"
    error: roost is not running here: nothing listens on /run/roost/api.sock
      start it: roost up -d
    ");
}

/// Issues an identity for s2 from the cluster's certificate authority that expires immediately.
fn expired_identity(lab: &Lab) -> wire::identity::Identity {
    let own = wire::identity::Identity::load(&lab.server_dir("s1").join("lib/authority")).unwrap();
    let authority = wire::authority::Authority::from_pem(&own.certificate, &own.key).unwrap();
    let subject = wire::identity::Subject::Server(Name::parse("server", "s2").unwrap());
    authority.issue(&subject, Duration::ZERO, &[]).unwrap()
}

/// Lists the containers through the manager's remote API, with this identity as the client certificate.
fn request_manager(lab: &Lab, own: &wire::identity::Identity) -> lab::Output {
    request_url(lab, own, "https://10.200.0.1:7443/v1/containers")
}

fn request_url(lab: &Lab, own: &wire::identity::Identity, url: &str) -> lab::Output {
    let file = |name: &str, text: &str| -> String {
        let path = lab.files().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let (certificate, key) = (file("certificate.pem", &own.certificate), file("key.pem", &own.key));
    lab.exec_on(OUTSIDE, &["curl", "-sS", "--insecure", "--max-time", "5", "--cert", &certificate, "--key", &key, url]).run()
}

#[test]
fn the_certificate_of_a_removed_server_is_rejected() {
    let lab = Lab::up(2);
    let own = wire::identity::Identity::load(&lab.server_dir("s2").join("lib/identity")).unwrap();
    assert_eq!(request_manager(&lab, &own).assert_code(0).stdout, "[]");
    let agent = || request_url(&lab, &own, "https://10.200.0.1:7444/v1/stats").assert_code(0).stdout;
    assert_eq!(agent(), "{}");
    lab.ok(&["server", "rm", "s2", "--force"]);
    eventually(TIMEOUT, "agents refuse it", || agent().contains("server s2 is not in this cluster any more"));
    let answer = request_manager(&lab, &own).assert_code(0).stdout;
    assert!(answer.contains("server s2 is not in this cluster any more"), "{answer}");
}

#[test]
fn an_expired_certificate_cannot_act() {
    let lab = Lab::with_tiny(2);
    let old = expired_identity(&lab);
    // Certificate validity is measured in whole seconds, so expiry may take a moment.
    eventually(TIMEOUT, "it is refused", || request_manager(&lab, &old).stderr.contains("certificate expired"));
    // Repeat the check on s2 itself, with the expired certificate as its agent's only identity.
    old.save(&lab.server_dir("s2").join("lib/identity")).unwrap();
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    lab.sandbox(&["start", "s2"]).run().assert_code(0);
    let said = || lab.command_on("s2", &["run", "-d", "c1", "tiny"]).run();
    eventually(TIMEOUT, "the error mentions the expired certificate", || said().stderr.contains("expired"));
    let out = said().assert_code(5);
    assert!(
        out.stderr.starts_with("error: the certificate of this server expired on ") && out.stderr.lines().count() == 1,
        "{out}"
    );
    assert!(lab.containers().is_empty());
    eventually(TIMEOUT, "s2 is not considered alive", || {
        lab.server_views().iter().any(|server| server.spec.name.as_str() == "s2" && server.liveness != Liveness::Alive)
    });
}

/// Runs `curl` from outside the cluster. The HTTP status is the last line of the output.
fn external_curl(lab: &Lab, words: &[&str]) -> lab::Output {
    let curl = ["curl", "-sS", "--insecure", "--max-time", "15", "-w", "\n%{http_code}"];
    lab.exec_on(OUTSIDE, &[&curl[..], words].concat()).run()
}

#[test]
fn without_credentials() {
    let lab = with_web();
    let before = state(&lab);
    for path in ["v1/containers", "v1/servers", "v1/tokens", "metrics", "v1/openapi.json", "nothing"] {
        let out = external_curl(&lab, &[&format!("https://10.200.0.1:7443/{path}")]).assert_code(0);
        insta::allow_duplicates!(assert_snapshot!(out.stdout, @r#"
        {"kind":"not_allowed","message":"a token or a certificate of this cluster is needed","hint":"make a token on a server: roost token create --role read"}
        401
        "#));
    }
    let out = external_curl(&lab, &["-X", "DELETE", "https://10.200.0.1:7443/v1/containers/web?force=true"]).assert_code(0);
    assert!(out.stdout.ends_with("\n401"), "{out}");
    for server in ["10.200.0.1", "10.200.0.2"] {
        let out = external_curl(&lab, &[&format!("https://{server}:7444/v1/stats")]).assert_code(0);
        insta::allow_duplicates!(assert_snapshot!(out.stdout, @r#"
        {"kind":"not_allowed","message":"a client without a certificate may not call agents directly: ask the manager"}
        403
        "#));
        for port in [7443, 7444].into_iter().filter(|port| *port == 7444 || server.ends_with(".1")) {
            let out = external_curl(&lab, &[&format!("http://{server}:{port}/v1/containers")]);
            assert!(out.code != 0 && out.elapsed < Duration::from_secs(5), "plain HTTP must be disconnected\n{out}");
        }
    }
    assert_eq!(state(&lab), before);
}

/// Returns the resident memory of a process in KiB.
fn resident_kib(pid: i32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches("kB").trim().parse().unwrap()
}

#[test]
fn a_100_mb_request_body_is_rejected_without_buffering() {
    let lab = Lab::up(1);
    let body = lab.files().join("body");
    std::fs::File::create(&body).unwrap().set_len(100 << 20).unwrap();
    let data = format!("@{}", body.display());
    let socket = lab.socket("s1").display().to_string();
    let manager = lab.roost_process("s1", "manager").unwrap().pid;
    let (before, state_before) = (resident_kib(manager), state(&lab));
    let ours = ["--unix-socket", socket.as_str()];
    let json = ["-H", "content-type: application/json", "--data-binary", data.as_str()];
    for path in ["v1/containers", "v1/jobs", "v1/tokens", "v1/images:pull"] {
        let url = format!("http://roost/{path}");
        let out = external_curl(&lab, &[&ours[..], &json[..], &[url.as_str()]].concat());
        assert!(out.stdout.ends_with("\n413") && out.stdout.contains("at most 4 MiB are accepted"), "{out}");
        assert!(out.elapsed < Duration::from_secs(10), "{out}");
    }
    let join = external_curl(&lab, &[&json[..], &["https://10.200.0.1:7443/v1/join"]].concat());
    assert!(join.stdout.ends_with("\n413"), "{join}");
    let grown = resident_kib(manager).saturating_sub(before);
    assert!(grown < 32 * 1024, "the manager has {grown} KiB more than before");
    assert_eq!(state(&lab), state_before);
}
