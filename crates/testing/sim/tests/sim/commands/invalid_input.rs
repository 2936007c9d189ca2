//! Tests that invalid input gives one clear error message and the right exit code, and changes nothing.

use super::harness::{Lab, TIMEOUT, advance, eventually, fails, ok, up, with_tiny, words};
use api::{
    cluster::server::{Liveness, ServerSpec},
    image::ImageRecord,
    report::HeldPort,
    spec::Protocol,
    view::{ContainerView, JobView},
};
use insta::assert_snapshot;
use std::time::Duration;

/// The time within which a command must be rejected. It must fail immediately, not after a timeout.
const REJECT_DEADLINE: Duration = Duration::from_secs(10);

/// The cluster state that a rejected command must leave unchanged.
#[derive(Debug, PartialEq)]
struct State {
    containers: Vec<ContainerView>,
    jobs: Vec<JobView>,
    images: Vec<ImageRecord>,
    servers: Vec<ServerSpec>,
}

fn state(lab: &Lab) -> State {
    State {
        containers: lab.containers(),
        jobs: lab.get(&["listjobs"]),
        images: lab.get(&["image", "list"]),
        servers: lab.server_views().into_iter().map(|server| server.spec).collect(),
    }
}

/// Runs a command, asserts that it quickly fails with `code` and changes nothing, and returns its error output.
#[track_caller]
fn rejected(lab: &Lab, line: &str, code: i32) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    let before = state(lab);
    let out = lab.roost(&words).assert_code(code);
    assert_eq!(state(lab), before, "it changed something\n{out}");
    assert!(out.elapsed < REJECT_DEADLINE, "too slow\n{out}");
    assert_eq!(out.stdout, "");
    out.stderr
}

/// Runs a test on two servers with the image `tiny`, and a container `web` on s1 that publishes port 8080.
fn with_web(body: impl FnOnce(&Lab) + Send + 'static) {
    with_tiny(2, |lab| {
        ok(lab, "run -d s1:web tiny -p 8080:80 -- /bin/httpd -f -p 80 -h /www");
        body(lab);
    });
}

#[test]
fn containers() {
    with_web(|lab| {
        assert_snapshot!(rejected(lab, "run -d web tiny", 4), @r"
        error: there is a container web already
          see: roost show web
        ");
        assert_snapshot!(rejected(lab, "run -d c1 tiny -p 8080:80 --server s1", 4), @"error: port 8080 is taken on s1 by container web: choose another");
        assert_snapshot!(rejected(lab, "run -d bad!name tiny", 2), @r#"error: "bad!name" is not a container name: use 1 to 63 of a-z, 0-9 and -, beginning and ending with a letter or digit"#);
        assert_snapshot!(rejected(lab, "run -d web/0 tiny", 2), @r#"error: "web/0" is not a container name: use 1 to 63 of a-z, 0-9 and -, beginning and ending with a letter or digit"#);
        assert_snapshot!(rejected(lab, "run -d c1 tiny --memory 12X", 2), @r#"error: --memory: "12X" is not a size: write a number and K, M, G or T, as in 512M"#);
        assert_snapshot!(rejected(lab, "run -d c1 tiny --memory 1K", 2), @"error: memory 1K of container main is too small: at least 4M");
        assert_snapshot!(rejected(lab, "run -d c1 tiny --cpu x", 2), @r#"error: --cpu: "x" is not a number of cores: write cores, as in 0.5 or 2"#);
        assert_snapshot!(rejected(lab, "run -d c1 tiny --pids 0", 2), @"error: the process limit of container main is 0: use at least 1");
        assert_snapshot!(rejected(lab, "run -d c1 tiny --network other", 3), @r"
        error: no network other
          create it first: roost network --help
        ");
        assert_snapshot!(rejected(lab, "run -d c1 tiny --ip 10.9.9.9 --server s1", 2), @"error: address 10.9.9.9 is outside the subnet: use one of 10.0.1.0/24 on s1");
        assert_snapshot!(rejected(lab, "run -d c1 tiny --ip 10.9.9.9", 2), @"error: address 10.9.9.9 is outside the subnet: use one of 10.0.1.0/24 on s1, 10.0.2.0/24 on s2");
        assert_snapshot!(rejected(lab, "run -d c1 tiny --ip 10.0.1.1 --server s1", 2), @"error: address 10.0.1.1 is reserved by the network: use another address in 10.0.1.0/24");
        assert_snapshot!(rejected(lab, "run -d c1 tiny --ip 10.0.1.2 --server s1", 4), @"error: address 10.0.1.2 is taken by web");
        assert_snapshot!(rejected(lab, "run -d c1 tiny --server s4", 3), @"error: no server s4 (did you mean s1, s2?)");
        assert_snapshot!(rejected(lab, "run -d c1 tiny -p 80.", 2), @r#"error: --publish: "80." is not a port: leave out the full stop, as in 80"#);
        assert_snapshot!(rejected(lab, "run -d c1 tiny -p 1:1 -p 1:2", 2), @"error: port 1 is published twice");
        assert_snapshot!(rejected(lab, "run -d c1 tiny -v x:y", 2), @r#"error: --volume: "x:y" is not a mount: the path in the container begins with /, as in data:/data"#);
        assert_snapshot!(rejected(lab, "kill -s SIGNO c1", 2), @r#"error: --signal: "SIGNO" is not a signal: use a name, as in SIGTERM, or 1 to 64"#);
        assert_snapshot!(rejected(lab, "run -d c1 tiny --health-http x", 2), @r#"error: "x" is not an HTTP check: write a port and a path, as in 80/health"#);
        assert_snapshot!(rejected(lab, "run -d gateway tiny", 2), @"error: gateway is a reserved host name: choose another name");
        assert_snapshot!(rejected(lab, "rename web s2", 4), @"error: there is a server s2: choose another name");
        assert_snapshot!(rejected(lab, "run --rm --restart always c1 tiny", 2), @"error: a container that always restarts is never removed: leave out --rm or --restart always");
        assert_snapshot!(rejected(lab, "run -d c1 tiny -v /srv:/data -v /tmp:/data/", 2), @"error: /data of container main is mounted twice: leave one out");
        // With several names, each one is tried and each error is printed. The first error sets the exit code.
        assert_snapshot!(rejected(lab, "rm nobody web web/3", 3), @r"
        error: no container nobody
          see: roost ls
        error: container web is running
          stop it first, or: roost rm -f web
        error: web is a container, not a job: it has no instance 3
          see: roost show web
        ");
        assert_snapshot!(rejected(lab, "exec s4:web -- sh", 3), @"error: no server s4 (did you mean s1, s2?)");
        assert_snapshot!(rejected(lab, "exec s2:web -- sh", 3), @"error: container web is on s1, not on s2");
        assert_snapshot!(rejected(lab, "exec wbe -- sh", 3), @"error: no container wbe (did you mean web?)");
        assert_snapshot!(rejected(lab, "stop web/0", 2), @r#"error: "0" is not an instance number: instances count from 1, as in web/1"#);
        assert_snapshot!(rejected(lab, "stop web/1", 3), @r"
        error: web is a container, not a job: it has no instance 1
          see: roost show web
        ");
        assert_snapshot!(rejected(lab, "rm web", 4), @r"
        error: container web is running
          stop it first, or: roost rm -f web
        ");
        assert_snapshot!(rejected(lab, "rename web web", 4), @r"
        error: there is a container web already
          see: roost show web
        ");
        assert_snapshot!(rejected(lab, "kill web -s 99", 2), @r#"error: --signal: "99" is not a signal: use a name, as in SIGTERM, or 1 to 64"#);
        assert_snapshot!(rejected(lab, "publish nobody 80", 3), @r"
        error: no container nobody
          see: roost ls
        ");
        assert_snapshot!(rejected(lab, "unpublish web 99", 3), @"error: port 99 is not published for web");
        assert_snapshot!(rejected(lab, "cp /nothing web:/tmp", 3), @"error: there is no /nothing on this machine");
        assert_snapshot!(rejected(lab, "wait nosuch", 3), @r"
        error: no container nosuch
          see: roost ls
        ");
        assert_snapshot!(rejected(lab, "cp /nothing /tmp", 2), @"error: neither side is in a container: write container:/path for one of them");
        assert_snapshot!(rejected(lab, "show nobody", 3), @r"
        error: no object is named nobody
          see: roost ls
        ");
        assert_snapshot!(rejected(lab, "why nobody", 3), @r"
        error: no container, job or server nobody
          see: roost ls
        ");
    });
}

#[test]
fn stopped_containers_run_no_commands() {
    with_tiny(1, |lab| {
        lab.ok(&["create", "off", "tiny", "--", "/bin/sleep", "600"]);
        eventually(TIMEOUT, "the agent reports the container", || lab.container("off").phase == Some(api::report::Phase::Exited));
        assert_snapshot!(rejected(lab, "exec off -- /bin/true", 4), @r"
        error: container off is stopped
          start it: roost start off
        ");
        assert_snapshot!(rejected(lab, "attach off", 4), @r"
        error: container off is stopped
          start it: roost start off
        ");
    });
}

#[test]
fn jobs() {
    with_web(|lab| {
        let httpd = ["--", "/bin/httpd", "-f", "-p", "80", "-h", "/www"];
        lab.ok(&[&["addjob", "tiny", "2", "--name", "front", "-p", "9000:80", "--stop-timeout", "0"], &httpd[..]].concat());
        assert_snapshot!(rejected(lab, "addjob tiny 4 --name big --memory 128G", 6), @r"
        error: cannot place 4 of 4 instances of big
          2 servers: not enough memory (largest free: 64G on s1; each instance asks for 128G)
          try a smaller --memory, or add a server: roost server add <name> <address>
        ");
        assert_snapshot!(rejected(lab, "addjob tiny -1", 2), @"error: -1 is not a number of instances: use 0 to 100000");
        assert_snapshot!(rejected(lab, "addjob tiny 1000000", 2), @"error: 1000000 is not a number of instances: use 0 to 100000");
        assert_snapshot!(rejected(lab, "addjob tiny x", 2), @r#"error: "x" is not a valid value for COUNT: write a whole number"#);
        assert_snapshot!(rejected(lab, "addjob tiny 3 --name front", 4), @r"
        error: there is a job front already
          see: roost job show front
        ");
        assert_snapshot!(rejected(lab, "addjob tiny 3 --name web", 4), @r"
        error: there is a container web already
          see: roost show web
        ");
        assert_snapshot!(rejected(lab, "addjob tiny 2 --name other -p 9000:80", 4), @"error: port 9000 is taken on every server by job front: choose another");
        assert_snapshot!(rejected(lab, "addjob tiny 2 --name other -p 8080:80 -r 1", 4), @"error: port 8080 is taken on s1 by container web: choose another");
        assert_snapshot!(rejected(lab, "addjob tiny 9 --name other -r 1", 6), @r"
        error: cannot place 7 of 9 instances of other
          2 servers: at most 1 per server
          allow more on each server with -r, or add a server: roost server add <name> <address>
        ");
        assert_snapshot!(rejected(lab, "addjob tiny 1 --name other --on s4", 3), @"error: no server s4 (did you mean s1, s2?)");
        assert_snapshot!(rejected(lab, "addjob tiny 1 --name other --require disk=ssd", 6), @r"
        error: cannot place 1 of 1 instances of other
          2 servers: without label disk=ssd
          give a server the label: roost server set <server> disk=ssd, or add a server: roost server add <name> <address>
        ");
        assert_snapshot!(rejected(lab, "scalejob front x", 2), @r#"error: "x" is not a number of instances: write a number, +2 or -2"#);
        assert_snapshot!(rejected(lab, "scalejob front -9", 2), @"error: -7 is not a number of instances: use 0 to 100000");
        assert_snapshot!(rejected(lab, "scalejob fornt 3", 3), @"error: no job fornt (did you mean front?)");
        assert_snapshot!(rejected(lab, "upgradejob nojob", 3), @r"
        error: no job nojob
          these exist: front
        ");
        assert_snapshot!(rejected(lab, "upgradejob front -i x", 2), @r#"error: --interval: "x" is not a duration: write seconds, or a number and ms, s, m, h or d, as in 20s"#);
        assert_snapshot!(rejected(lab, "rollbackjob front", 3), @"error: job front has no earlier revision to go back to");
        assert_snapshot!(rejected(lab, "rollbackjob front 7", 3), @r"
        error: job front has no revision 7
          the job has no earlier revisions
        ");
        assert_snapshot!(rejected(lab, "deljob nojob", 3), @r"
        error: no job nojob
          these exist: front
        ");
        assert_snapshot!(rejected(lab, "stop front/1", 2), @r"
        error: front/1 belongs to job front, which would only replace it
          change the job: roost job scale front <count>, or roost job delete front
        ");
        assert_snapshot!(rejected(lab, "exec front/7 -- /bin/true", 3), @r"
        error: job front has no instance 7 placed
          it asks for 2
          see: roost why front/7
        ");
        assert_snapshot!(rejected(lab, "exec front -- /bin/true", 2), @r"
        error: front has 2 instances: name one of them
          one of front/1, front/2
        ");
    });
}

#[test]
fn servers_and_subnets() {
    with_web(|lab| {
        assert_snapshot!(rejected(lab, "drain s9", 3), @"error: no server s9 (did you mean s1, s2?)");
        assert_snapshot!(rejected(lab, "server delete s9", 3), @"error: no server s9 (did you mean s1, s2?)");
        assert_snapshot!(rejected(lab, "server delete s1", 4), @"error: server s1 is the cluster's manager and cannot leave it");
        assert_snapshot!(rejected(lab, "ls s9:", 3), @"error: no server s9 (did you mean s1, s2?)");
        assert_snapshot!(rejected(lab, "setsubnet s2 10.0.1.0/24", 4), @"error: subnet 10.0.1.0/24 overlaps 10.0.1.0/24 of server s1");
        assert_snapshot!(rejected(lab, "setsubnet s2 10.0.1.128/25", 4), @"error: subnet 10.0.1.128/25 overlaps 10.0.1.0/24 of server s1");
        assert_snapshot!(rejected(lab, "setsubnet s2 10.0.9.5/24", 2), @"error: 10.0.9.5/24 is not a subnet for containers: use a network address and a prefix of 8 to 29");
        assert_snapshot!(rejected(lab, "setsubnet s2 192.168.0.0/24", 2), @"error: subnet 192.168.0.0/24 is outside the cluster's range 10.0.0.0/16");
        assert_snapshot!(rejected(lab, "setsubnet s2 junk", 2), @r#"error: "junk" is not a subnet: write an address and a prefix, as in 10.0.4.0/24"#);
        assert_snapshot!(rejected(lab, "setsubnet s1 10.0.9.0/24", 4), @r"
        error: server s1 has containers with addresses of 10.0.1.0/24
          move or remove them first
        ");
        assert_snapshot!(rejected(lab, "setsubnet s9 10.0.9.0/24", 3), @"error: no server s9 (did you mean s1, s2?)");
    });
}

#[test]
fn unknown_commands_flags_and_values() {
    up(1, |lab| {
        assert_snapshot!(rejected(lab, "lst", 2), @"error: there is no command lst (did you mean ls?)");
        assert_snapshot!(rejected(lab, "adjob web 3", 2), @"error: there is no command adjob (did you mean addjob?)");
        assert_snapshot!(rejected(lab, "job lst", 2), @"error: there is no command lst (did you mean list?)");
        assert_snapshot!(rejected(lab, "run -d c1 tiny --memry 4M", 2), @"error: there is no flag --memry (did you mean --memory?)");
        assert_snapshot!(rejected(lab, "ls -o xml", 2), @r#"error: "xml" is not a valid value for --output: use one of table, wide, json, yaml, name, csv"#);
        assert_snapshot!(rejected(lab, "ls --filter nope=1", 2), @"error: no column nope: use one of name, kind, image, server, address, state, health, cpu, memory, up, ports, pid, restarts, exit, revision, id, message");
        assert_snapshot!(rejected(lab, "ls --filter nope", 2), @r#"error: --filter: "nope" is not of the form key=value"#);
        assert_snapshot!(rejected(lab, "ls --sort nope", 2), @"error: no column nope: use one of name, kind, image, server, address, state, health, cpu, memory, up, ports, pid, restarts, exit, revision, id, message");
        assert_snapshot!(rejected(lab, "addjob tiny", 2), @r"
        error: COUNT is missing
          see: roost job add --help
        ");
        assert_snapshot!(rejected(lab, "image import a b c", 2), @r#"
        error: "c" is an unexpected argument
          see: roost image import --help
        "#);
    });
}

#[test]
fn without_a_daemon_the_error_explains_how_to_start_one() {
    up(1, |lab| {
        let out = lab.command(&["ls"]).env("ROOST_SOCKET", "/nowhere/api.sock").run().assert_code(8);
        assert_snapshot!(out.stderr, @r"
        error: roost is not running here: nothing listens on /nowhere/api.sock
          start it: roost up -d
        ");
    });
}

#[test]
fn a_server_that_is_down() {
    with_web(|lab| {
        lab.ok(&["run", "-d", "s2:far", "tiny", "--", "/bin/sleep", "600"]);
        lab.server("s2").power_off();
        let lost = || lab.server_views().iter().any(|server| server.liveness == Liveness::Lost);
        eventually(TIMEOUT, "s2 is seen to be down", lost);
        assert_snapshot!(rejected(lab, "run -d c1 tiny --server s2", 6), @r"
        error: server s2 is down
          see: roost server list
        ");
        assert_snapshot!(rejected(lab, "create s2:c1 tiny", 6), @r"
        error: server s2 is down
          see: roost server list
        ");
        assert_snapshot!(rejected(lab, "exec far -- /bin/true", 8), @"error: server s2 does not answer, and far is on it");
        // A change that must wait for an unreachable server reports that at once instead of blocking silently.
        let out = lab.fails(&["restart", "far"], 8);
        assert!(out.elapsed < REJECT_DEADLINE && out.stderr.contains("far changes as soon as it does"), "{out}");
        assert_snapshot!(rejected(lab, "logs far", 8), @"error: server s2 does not answer, and far is on it");
        assert_snapshot!(rejected(lab, "image pull 127.0.0.1:5000/x --server s2", 6), @r"
        error: server s2 is down
          see: roost server list
        ");
    });
}

#[test]
fn a_file_that_cannot_be_read_is_refused_with_its_line_and_without_its_content() {
    with_tiny(1, |lab| {
        let env_file = "create --env-file FILE tiny";
        for (command, bytes, cause) in [
            (env_file, &b"A=1\nexport B=hunter2\n"[..], "starts with \"export\""),
            (env_file, b"A=1\nhunter2 and more\n", "white space"),
            (env_file, b"A=1\nB=hunter2\xe4\n", "not valid UTF-8"),
            (env_file, b"A=1\nB=hunter2\xef\xbb\xbfC=3\n", "byte order mark"),
            ("create --label-file FILE tiny", b"a=hunter2\nb\0=\x002\0\n\0", "mixes UTF-8 and UTF-16"),
            ("get redis --dry-run --settings-from FILE", b"A=1\r\nhunter2\r\n", "KEY=VALUE"),
            ("config add settings FILE", b"a\nhunter2\xff\n", "UTF-8"),
        ] {
            let file = lab.files().join("file").display().to_string();
            std::fs::write(&file, bytes).unwrap();
            let line = command.replace("FILE", &file);
            let out = lab.fails(&words(&line), 2);
            assert!(out.stderr.contains(&format!("{file}, line 2: ")) && out.stderr.contains(cause), "{out}");
            assert!(!out.stderr.contains("hunter2"), "{out}");
        }
        for line in ["create --env-file /dev/zero tiny", "secret add big /dev/zero", "secret key recover /dev/zero"] {
            fails(lab, line, 2, "at most 2 MiB");
        }
        assert!(lab.containers().is_empty());
    });
}

#[test]
fn a_port_is_free_as_soon_as_its_program_has_ended_even_if_the_agent_answers_late() {
    with_tiny(2, |lab| {
        let server = lab.server("s2");
        let held = |port| HeldPort { port, protocol: Protocol::Tcp, program: "httpd".to_owned() };
        server.fakes.ports.set(vec![held(8080), held(8081)]);
        advance(Duration::from_secs(70));
        fails(lab, "run -d s2:web tiny -p 8080:80", 4, "port 8080 is taken on s2 by the program httpd");
        server.fakes.ports.set(vec![held(8081)]);
        server.agent.pause();
        let run = lab.command(&words("run -d s2:web tiny -p 8080:80 -- /bin/sleep 600")).start();
        advance(Duration::from_millis(1_200));
        server.agent.resume();
        run.wait(TIMEOUT).assert_code(0);
        fails(lab, "run -d s2:other tiny -p 8081:80", 4, "port 8081 is taken on s2 by the program httpd");
    });
}
