//! Tests the network, naming and probe settings of pod templates, through the API on real servers.

use api::{
    report::{Health, Phase},
    view::InstanceState,
};
use lab::{Lab, OUTSIDE, Requests, eventually};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::{net::Ipv4Addr, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
const SERVE: &str = "trap 'exit 0' TERM; httpd -f -p 80 -h /www & wait";

/// Sends a POST request to the API socket of s1. Returns the status and the JSON response.
#[track_caller]
fn post(lab: &Lab, path: &str, body: &Value) -> (u16, Value) {
    let file = lab.files().join("body.json");
    std::fs::write(&file, body.to_string()).unwrap();
    let (data, socket, url) =
        (format!("@{}", file.display()), lab.socket("s1").display().to_string(), format!("http://roost{path}"));
    let curl = ["curl", "-sS", "--max-time", "60", "-w", "\n%{http_code}", "--unix-socket", &socket];
    let words = ["-H", "content-type: application/json", "--data-binary", &data, &url];
    let out = lab.exec_on(OUTSIDE, &[&curl[..], &words].concat()).run().assert_code(0);
    let (answer, status) = out.stdout.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), serde_json::from_str(answer).unwrap_or(Value::Null))
}

/// Returns a pod template that runs `script` in the image `tiny`. The fields of `container` and `pod` are merged into it.
fn template(script: &str, container: &Value, pod: &Value) -> Value {
    let mut main = json!({"name": "main", "image": {"name": "tiny"}, "command": ["/bin/sh", "-c", script]});
    main.as_object_mut().unwrap().extend(container.as_object().unwrap().clone());
    let mut whole = json!({"containers": [main], "stop_grace": 500});
    whole.as_object_mut().unwrap().extend(pod.as_object().unwrap().clone());
    whole
}

#[track_caller]
fn create(lab: &Lab, name: &str, server: &str, template: &Value) {
    let spec =
        json!({"spec": {"name": name, "server": server, "template": template, "power": "on", "restarts": 0, "created": 0}});
    let (status, answer) = post(lab, "/v1/containers", &spec);
    assert!((200..300).contains(&status), "{name}: {status} {answer}");
}

#[track_caller]
fn create_rejected(lab: &Lab, name: &str, template: &Value) -> String {
    let (status, answer) = post(
        lab,
        "/v1/containers",
        &json!({"spec": {"name": name, "template": template, "power": "on", "restarts": 0, "created": 0}}),
    );
    assert!((400..500).contains(&status), "{name}: {status} {answer}");
    answer["message"].as_str().unwrap().to_owned()
}

fn exec_script(lab: &Lab, name: &str, script: &str) -> String {
    lab.ok(&["exec", name, "--", "/bin/sh", "-c", script]).stdout
}

#[test]
fn host_networking_and_no_networking_work() {
    let lab = Lab::with_tiny(2);
    create(&lab, "open", "s2", &template(SERVE, &json!({"health": {"probe": {"tcp": 80}}}), &json!({"network": "host"})));
    create(&lab, "shut", "s1", &template("sleep 600", &json!({}), &json!({"network": "none"})));
    create(&lab, "plain", "s1", &template("sleep 600", &json!({}), &json!({})));
    let running = |name: &str| {
        let seen = lab.container(name);
        (seen.phase, seen.health) == (Some(Phase::Running), Some(Health::Healthy))
    };
    eventually(TIMEOUT, "all run", || ["open", "shut", "plain"].into_iter().all(running));
    // With host networking, the container shares the server's address and ports.
    assert_eq!(lab.container("open").address, Some(Ipv4Addr::new(10, 200, 0, 2)));
    assert_eq!(lab.curl("http://10.200.0.2/").assert_code(0).stdout, "tiny\n");
    eventually(TIMEOUT, "its name", || lab.dig("s1", "open.internal") == [Ipv4Addr::new(10, 200, 0, 2)]);
    assert_eq!(exec_script(&lab, "plain", "wget -q -O - http://open/"), "tiny\n");
    assert!(exec_script(&lab, "open", "nslookup plain.internal").contains(&lab.container("plain").address.unwrap().to_string()));
    // Without a network, the container has only loopback, and no address or DNS name.
    assert_eq!(lab.container("shut").address, None);
    assert!(lab.dig("s1", "shut.internal").is_empty());
    assert_eq!(
        exec_script(&lab, "shut", "ip -o link | wc -l; ping -c 1 -W 1 127.0.0.1 > /dev/null && echo itself").trim(),
        "1\nitself"
    );
    assert!(exec_script(&lab, "shut", "wget -T 1 -q -O - http://10.200.0.2/ || echo nobody").contains("nobody"));
    // The host-network container survives an agent restart, and its port closes when it is removed.
    let pid = lab.container("open").pid;
    let agent = lab.roost_process("s2", "agent").unwrap();
    agent.signal(Signal::SIGKILL);
    eventually(TIMEOUT, "another agent", || lab.roost_process("s2", "agent").is_some_and(|new| new.pid != agent.pid));
    eventually(TIMEOUT, "it still runs", || running("open") && lab.container("open").pid == pid);
    assert_eq!(lab.curl("http://10.200.0.2/").assert_code(0).stdout, "tiny\n");
    lab.ok(&["rm", "-f", "open", "shut", "plain"]);
    assert!(lab.curl("http://10.200.0.2/").code != 0);
}

#[test]
fn host_names_aliases_and_dns_settings_apply() {
    let lab = Lab::with_tiny(1);
    let naming = json!({"hostname": "db.example.org", "aliases": ["store", "main-db"],
        "hosts": [{"name": "up", "address": null}, {"name": "old", "address": "10.9.9.9"}],
        "servers": ["192.0.2.53"], "search": ["a.example", "b.example"], "options": ["ndots:3"]});
    create(&lab, "db", "s1", &template("sleep 600", &json!({}), &json!({"naming": naming})));
    eventually(TIMEOUT, "it runs", || lab.container("db").phase == Some(Phase::Running));
    let address = lab.container("db").address.unwrap();
    for name in ["db", "store", "main-db"] {
        eventually(TIMEOUT, name, || lab.dig("s1", &format!("{name}.internal")) == [address]);
    }
    assert_eq!(exec_script(&lab, "db", "hostname; cat /etc/hostname"), "db.example.org\ndb.example.org\n");
    assert_eq!(
        exec_script(&lab, "db", "cat /etc/resolv.conf"),
        "nameserver 192.0.2.53\nsearch a.example b.example\noptions timeout:2 attempts:3 ndots:3\n"
    );
    let hosts = exec_script(&lab, "db", "cat /etc/hosts");
    let server = lab.resolver("s1");
    for line in [format!("{address}\tdb.example.org db"), format!("{server}\tup"), "10.9.9.9\told".to_owned()] {
        assert!(hosts.lines().any(|known| known == line), "{line}: {hosts}");
    }
    // A DNS alias cannot have the name of an existing container, and a container cannot have the name of an existing alias.
    let alias = |alias: &str| template("sleep 600", &json!({}), &json!({"naming": {"aliases": [alias]}}));
    assert!(create_rejected(&lab, "x", &alias("db")).contains("cannot be an alias"));
    assert!(create_rejected(&lab, "store", &template("sleep 600", &json!({}), &json!({}))).contains("is an alias of"));
}

#[test]
fn readiness_and_liveness_probes_have_their_effects() {
    let lab = Lab::with_tiny(3);
    let file = |name: &str| json!({"probe": {"command": ["/bin/test", "-e", name]}, "interval": 300, "retries": 2});
    let probes = json!({"probes": {"readiness": file("/tmp/ready"), "liveness": file("/tmp/alive")}});
    let job = json!({"base": "tiny", "name": "web", "count": 3, "template": template(&format!("touch /tmp/alive; {SERVE}"), &probes, &json!({"publish": [{"host": 8080, "container": 80}]})),
        "placement": {"strategy": "spread"}});
    let (status, answer) = post(&lab, "/v1/jobs", &job);
    assert!((200..300).contains(&status), "{status} {answer}");
    eventually(TIMEOUT, "all run", || {
        lab.job("web").instances.iter().filter(|one| one.phase == Some(Phase::Running)).count() == 3
    });
    assert_eq!(lab.job("web").healthy, 0);
    assert!(lab.dig("s1", "web.internal").is_empty() && lab.curl("http://10.200.0.1:8080/").code != 0, "no instance is ready");
    for slot in [1, 2] {
        exec_script(&lab, &format!("web/{slot}"), "touch /tmp/ready");
    }
    eventually(TIMEOUT, "two are ready", || lab.dig("s3", "web.internal").len() == 2 && lab.job("web").healthy == 2);
    assert_eq!(lab.curl("http://10.200.0.3:8080/").assert_code(0).stdout, "tiny\n");
    // A failing readiness probe removes the instance from DNS but does not restart it.
    let before = lab.job("web").instances;
    exec_script(&lab, "web/1", "rm /tmp/ready");
    eventually(TIMEOUT, "one is not ready", || lab.dig("s2", "web.internal").len() == 1);
    eventually(TIMEOUT, "its state is not-ready", || lab.container("web/1").state == InstanceState::NotReady);
    let after = lab.job("web").instances;
    assert!(before.iter().zip(&after).all(|(before, after)| (before.id, before.pid) == (after.id, after.pid)));
    // A failing liveness probe restarts the same instance in place.
    let dead = lab.container("web/2");
    exec_script(&lab, "web/2", "rm /tmp/alive");
    eventually(TIMEOUT, "it is started again", || {
        let now = lab.container("web/2");
        now.restarts > 0 && (now.id, now.address) == (dead.id, dead.address)
    });
}

#[test]
fn limits_apply_beside_a_reservation() {
    let lab = Lab::with_tiny(3);
    let greedy = |name: &str| lab.roost(&["exec", name, "--", "/bin/dd", "if=/dev/zero", "of=/dev/null", "bs=64M", "count=1"]);
    let add = |name: &str, flags: &[&str]| {
        lab.roost(&[&["addjob", "tiny", "6", "--name", name], flags, &["--", "/bin/sleep", "600"]].concat())
    };
    // The reservation only affects placement. The limit decides when a process is killed.
    add("small", &["--memory", "16M", "--memory-reservation", "4M"]).assert_code(0);
    greedy("small/1").assert_code(137);
    add("fed", &["--memory", "128M", "--memory-reservation", "4M"]).assert_code(0);
    greedy("fed/6").assert_code(0);
}

#[test]
fn an_upgrade_waits_until_new_instances_are_ready() {
    let lab = Lab::with_tiny(3);
    // Each instance serves a placeholder page until it is ready.
    let serve = |word: &str| {
        let warm = format!("echo early > /www/index.html; httpd -f -p 80 -h /www & sleep 2; echo {word} > /www/index.html");
        format!("trap 'exit 0' TERM; {warm}; touch /tmp/ready; while :; do sleep 0.1; done")
    };
    let ready = json!({"probe": {"command": ["/bin/test", "-e", "/tmp/ready"]}, "interval": 200, "retries": 1});
    let pod = json!({"publish": [{"host": 8080, "container": 80}]});
    let of = |word: &str| template(&serve(word), &json!({"probes": {"readiness": ready}}), &pod);
    let job = json!({"base": "tiny", "name": "web", "count": 3, "template": of("one"), "placement": {"strategy": "spread"}});
    assert!((200..300).contains(&post(&lab, "/v1/jobs", &job).0));
    eventually(TIMEOUT, "all are ready", || lab.job("web").healthy == 3);
    let targets = lab.servers().iter().map(|server| (lab.address(server), 8080).into()).collect();
    let netns = lab.netns(OUTSIDE);
    // Each server learns of the ready instances by itself.
    for server in lab.servers() {
        let url = format!("http://{}:8080/", lab.address(&server));
        eventually(TIMEOUT, "the published port responds", || lab.curl(&url).stdout == "one\n");
    }
    let asking = Requests::start(&netns, targets);
    lab.ok(&["upgradejob", "web", "--monitor", "1s", "--", "/bin/sh", "-c", &serve("two")]);
    assert_eq!(lab.job("web").healthy, 3);
    let came = asking.stop();
    came.assert_none_lost(100);
    assert_eq!(came.bodies.iter().map(String::as_str).collect::<Vec<_>>(), ["one\n", "two\n"]);
}

#[test]
fn the_containers_of_a_pod_start_in_order() {
    let lab = Lab::with_tiny(3);
    lab.command(&["secret", "add", "key"]).stdin("open sesame").run().assert_code(0);
    let up = json!({"health": {"probe": {"command": ["/bin/test", "-e", "/tmp/up"]}, "interval": 300}});
    create(&lab, "db", "s1", &template(SERVE, &up, &json!({})));
    let container = |name: &str, script: &str, more: &Value| {
        let mut one = template(script, more, &json!({}))["containers"][0].take();
        one["name"] = name.into();
        one
    };
    let secret = json!({"files": [{"path": "/run/key", "from": {"secret": "key"}, "mode": 256}], "init_container": true});
    let migrate = "cat /run/key; until wget -q -O - http://db/go; do sleep 0.2; done";
    let ready = json!({"health": {"probe": {"http": {"port": 80, "path": "/ready"}}, "retries": 12}});
    let side = json!({"after": [{"name": "main", "is": "healthy"}]});
    let pod = json!({"after": [{"name": "db", "is": "healthy"}], "healthy_deadline": 60_000, "stop_grace": 500, "containers": [
        container("main", SERVE, &ready),
        container("side", "wget -q -O - http://127.0.0.1/; exec sleep 600", &side),
        container("migrate", migrate, &secret),
    ]});
    let job = json!({"base": "tiny", "name": "web", "count": 3, "template": pod, "placement": {"strategy": "spread"}});
    let (status, answer) = post(&lab, "/v1/jobs", &job);
    assert!((200..300).contains(&status), "{status} {answer}");
    eventually(TIMEOUT, "every slot waits for db", || {
        lab.job("web").waiting.iter().filter(|slot| slot.after.as_ref().is_some_and(|name| name.as_str() == "db")).count() == 3
    });
    eventually(TIMEOUT, "db runs", || lab.container("db").phase == Some(Phase::Running));
    assert!(lab.job("web").instances.is_empty(), "db is not healthy yet");
    exec_script(&lab, "db", "touch /tmp/up");
    let logged = |one: &str, container: &str| lab.roost(&["logs", "--container", container, one]).stdout;
    let instances = ["web/1", "web/2", "web/3"];
    eventually(TIMEOUT, "their init containers run", || {
        instances.iter().all(|one| logged(one, "migrate").starts_with("open sesame"))
    });
    let seen = lab.job("web");
    assert_eq!((seen.healthy, lab.dig("s2", "web.internal").len()), (0, 0), "they are not in DNS yet");
    let says = |sentence: &str| instances.iter().all(|one| lab.ok(&["why", one]).stdout.contains(sentence));
    eventually(TIMEOUT, "each reports the reason", || {
        says("container main comes after migrate, which has not done its work yet")
    });
    exec_script(&lab, "db", "echo now > /www/go");
    eventually(TIMEOUT, "one waits for its neighbour", || says("container side comes after main, which is not healthy yet"));
    // Restart the agent. The new agent must start `side` once `main` is healthy.
    let agent = lab.roost_process("s2", "agent").unwrap();
    agent.signal(Signal::SIGKILL);
    eventually(TIMEOUT, "another agent", || lab.roost_process("s2", "agent").is_some_and(|new| new.pid != agent.pid));
    assert!(instances.iter().all(|one| logged(one, "side").is_empty()) && lab.job("web").healthy == 0);
    for one in instances {
        eventually(TIMEOUT, "it is ready", || lab.roost(&["exec", one, "--", "/bin/touch", "/www/ready"]).code == 0);
    }
    eventually(TIMEOUT, "all are ready", || lab.job("web").healthy == 3 && lab.dig("s2", "web.internal").len() == 3);
    eventually(TIMEOUT, "neighbours reach each other", || instances.iter().all(|one| logged(one, "side") == "tiny\n"));
    // Invalid templates are rejected before anything is created.
    let mut wrong = template("sleep 600", &json!({"init_container": true}), &json!({}));
    assert!(create_rejected(&lab, "x", &wrong).contains("list init containers after it"));
    wrong["containers"] = json!([container("main", SERVE, &json!({})), container("early", "true", &up),]);
    wrong["containers"][1]["init_container"] = true.into();
    assert!(create_rejected(&lab, "x", &wrong).contains("init container early has health checks or probes"));
    wrong["containers"] = json!([container("main", SERVE, &side)]);
    assert!(create_rejected(&lab, "x", &wrong).contains("container main waits for itself"));
}

#[test]
fn a_prerequisite_container_runs_at_every_start() {
    let lab = Lab::with_tiny(1);
    let mut pod = template("exec sleep 600", &json!({"after": [{"name": "load", "is": "completed"}]}), &json!({}));
    let mut load = template("echo loaded", &json!({}), &json!({}))["containers"][0].take();
    load["name"] = "load".into();
    pod["containers"].as_array_mut().unwrap().push(load);
    create(&lab, "pair", "s1", &pod);
    let loaded = |times: usize| {
        let pair = lab.container("pair");
        let logs = lab.roost(&["logs", "--container", "load", "pair"]).stdout;
        logs == "loaded\n".repeat(times) && pair.pid.is_some() && pair.health == Some(Health::Healthy)
    };
    eventually(TIMEOUT, "it runs when that is done", || loaded(1));
    lab.ok(&["restart", "pair"]);
    eventually(TIMEOUT, "it is done again", || loaded(2));
}
