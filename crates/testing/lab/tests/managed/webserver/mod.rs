//! Tests web servers, which serve many sites at one address, on a real Nginx.

pub mod redundancy;
pub mod site_lookup;
pub mod sites;

use lab::{Client, Lab, OUTSIDE, Output, Requests, eventually, is_long};
use nix::sys::signal::Signal;
use std::{net::SocketAddr, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for a command that must first build an image from packages.
const BUILD_TIMEOUT: Duration = Duration::from_secs(600);

/// Fetches `url` from the external client, connecting to the address of `server`.
fn fetch_page(lab: &Lab, server: &str, url: &str) -> Output {
    let (scheme, host) = url.split_once("://").unwrap();
    let port = if scheme == "https" { 443 } else { 80 };
    let resolve = format!("{host}:{port}:{}", lab.address(server));
    lab.exec_on(OUTSIDE, &["curl", "-sS", "-k", "--fail", "--max-time", "10", "--resolve", &resolve, url]).run()
}

/// Starts a container that serves a page with its own name.
fn start_backend(lab: &Lab, name: &str, server: &str) {
    let script = "mkdir -p /srv/w; echo $0 > /srv/w/index.html; exec httpd -f -p 8000 -h /srv/w";
    let at = format!("{server}:{name}");
    lab.ok(&[
        "run",
        "-d",
        "--name",
        &at,
        "--health-cmd",
        "wget -q -O /dev/null http://127.0.0.1:8000/",
        "tiny",
        "/bin/sh",
        "-c",
        script,
        name,
    ]);
}

#[test]
fn sites_are_found_and_served() {
    use site_lookup::the_web_server_can_be_omitted_when_it_is_unambiguous;
    use sites::sites_have_paths_redirects_limits_and_users;
    lab::share!(
        crate::cluster(1, &["nginx"]),
        [the_web_server_can_be_omitted_when_it_is_unambiguous, sites_have_paths_redirects_limits_and_users]
    );
}

#[test]
#[ignore = "long: builds Nginx from packages, and reloads it under load"]
fn sites_are_added_and_removed_without_losing_requests() {
    let lab = Lab::with_tiny(2);
    let made = lab.command(&["addws", "s1"]).timeout(BUILD_TIMEOUT).run().assert_code(0);
    assert!(made.stderr.contains("nginx1 running on s1"), "{made}");
    ["wordpress", "minio"].into_iter().zip(["s2", "s1"]).for_each(|(name, server)| start_backend(&lab, name, server));
    let address = lab.container("minio").address.unwrap();
    lab.ok(&["pubapp", "nginx1", "mywordpress.org", "wordpress.app:8000"]);
    lab.ok(&["pubapp", "nginx1", "http://MyMinio.org/", &format!("{address}:8000")]);
    // `pubapp` returns only when the site is live, so the test needs no retries.
    assert_eq!(fetch_page(&lab, "s1", "http://mywordpress.org").assert_code(0).text(), "wordpress");
    assert_eq!(fetch_page(&lab, "s1", "http://myminio.org").assert_code(0).text(), "minio");
    assert_ne!(fetch_page(&lab, "s1", "http://other.org").code, 0);
    connections_close_only_during_a_reload(&lab);
    check_many_sites(&lab);
    check_https(&lab);
    follows_its_container(&lab);
    a_half_applied_change_can_be_reverted(&lab);
    check_invalid_input(&lab);
    let listed = lab.json(&["listws"]);
    assert_eq!((&listed[0]["runs"][0]["state"], &listed[0]["spec"]["server"]), (&"running".into(), &"s1".into()));
    lab.ok(&["delws", "nginx1"]);
    eventually(TIMEOUT, "the web server's container is removed", || lab.containers().len() == 2);
    lab.ok(&["run", "-d", "-p", "80:8000", "--name", "s1:after", "tiny", "sleep", "600"]);
}

/// Checks that Nginx closes keep-alive connections only during a reload. The test simulates a reload by removing the marker
/// directory `/dev/shm/steady` and the front's checksum, and Nginx's file cache must not hide the removal.
fn connections_close_only_during_a_reload(lab: &Lab) {
    let urls = format!("http://{}/?[1-200]", lab.address("s1"));
    let closed = || {
        let answers = lab.exec_on(OUTSIDE, &["curl", "-sSi", "-H", "Host: myminio.org", &urls]).run().assert_code(0);
        answers.stdout.matches("Connection: close").count()
    };
    assert_eq!(closed(), 0);
    lab.ok(&["exec", "nginx1", "--", "sh", "-c", "rm -r /dev/shm/steady /dev/shm/front.checksum; sleep 0.02"]);
    assert_eq!(closed(), 200);
    lab.ok(&["exec", "nginx1", "/etc/roost/control", "apply"]);
    assert_eq!(closed(), 0);
}

fn check_many_sites(lab: &Lab) {
    let to = SocketAddr::from((lab.address("s1"), 80));
    let asking = Requests::start_with(&lab.netns(OUTSIDE), move |_| {
        Client::get_with_host(to, "mywordpress.org").map(Some).map_err(|error| error.to_string())
    });
    let count = if is_long() { 300 } else { 15 };
    let site = |number: usize| format!("site{number}.example");
    for number in 0..count {
        lab.ok(&["pubapp", "nginx1", &site(number), "minio.app:8000"]);
        assert_eq!(fetch_page(lab, "s1", &format!("http://{}", site(number))).assert_code(0).text(), "minio");
    }
    assert_eq!(lab.ok(&["listapps", "nginx1", "-q"]).stdout.lines().count(), count + 2);
    let all: Vec<String> = (0..count).map(site).collect();
    lab.ok(&[&["delapp", "nginx1"][..], &all.iter().map(String::as_str).collect::<Vec<_>>()].concat());
    assert_ne!(fetch_page(lab, "s1", "http://site1.example").code, 0);
    asking.stop().assert_none_lost(20);
}

fn check_https(lab: &Lab) {
    lab.ok(&["pubapp", "nginx1", "safe.example", "wordpress:8000", "-s"]);
    assert_eq!(fetch_page(lab, "s1", "https://safe.example").assert_code(0).text(), "wordpress");
    let to = SocketAddr::from((lab.address("s1"), 80));
    let moved = lab.netns(OUTSIDE).run(|| Client::get_with_host(to, "safe.example")).unwrap_err().to_string();
    assert!(moved.contains("301") && moved.contains("https://safe.example/"), "{moved}");
    // The private key is never shown, and it is kept when another site changes.
    let shown = lab.ok(&["webserver", "show", "nginx1", "-o", "json"]).stdout;
    assert!(shown.contains("BEGIN CERTIFICATE") && !shown.contains("PRIVATE KEY") && !shown.contains("sealed"), "{shown}");
    lab.ok(&["pubapp", "nginx1", "more.example", "minio.app:8000"]);
    assert_eq!(fetch_page(lab, "s1", "https://safe.example").assert_code(0).text(), "wordpress");
    // Use a certificate that the user supplies.
    let file = |name: &str| lab.files().join(name).display().to_string();
    for name in ["one", "two"] {
        let (key, certificate) = (file(&format!("{name}.key")), file(&format!("{name}.crt")));
        let words =
            ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "9"];
        let more = ["-subj", "/CN=own.example", "-keyout", &key, "-out", &certificate];
        lab.exec_on(OUTSIDE, &[&words[..], &more].concat()).run().assert_code(0);
    }
    let own = ["pubapp", "nginx1", "own.example", "minio.app:8000", "-c", &file("one.crt"), "-k"];
    let refused = lab.fails(&[&own[..], &[&file("two.key")]].concat(), 2);
    assert!(refused.stderr.contains("the key belongs to another certificate"), "{refused}");
    lab.ok(&[&own[..], &[&file("one.key")]].concat());
    assert_eq!(fetch_page(lab, "s1", "https://own.example").assert_code(0).text(), "minio");
}

/// Checks that a site follows its backend by name when the container is recreated at a new address, and that it survives a
/// reboot.
fn follows_its_container(lab: &Lab) {
    let before = lab.container("wordpress").address;
    lab.ok(&["rm", "-f", "wordpress"]);
    start_backend(lab, "wordpress", "s1");
    assert_ne!(lab.container("wordpress").address, before);
    eventually(TIMEOUT, "the site follows", || fetch_page(lab, "s1", "http://mywordpress.org").text() == "wordpress");
    lab.sandbox(&["kill", "s1"]).run().assert_code(0);
    lab.sandbox(&["start", "s1"]).run().assert_code(0);
    eventually(TIMEOUT, "the site is served after a reboot", || {
        fetch_page(lab, "s1", "https://safe.example").text() == "wordpress"
    });
}

/// Checks that a change can be reverted if Nginx loaded the new configuration although the agent saw the reload fail. Restoring
/// the old configuration must still reload Nginx.
fn a_half_applied_change_can_be_reverted(lab: &Lab) {
    for agent_dies in [false, true] {
        lab.ok(&["exec", "nginx1", "mv", "/bin/grep", "/bin/away"]);
        lab.fails(&["pubapp", "nginx1", "half.example", "minio.app:8000"], 1);
        // These are the steps of `control apply`, up to its wait for the old workers.
        let load = "cd /dev/shm; cat /etc/roost/backends.table > routes.table; rm -f front.checksum; kill -HUP 1";
        lab.ok(&["exec", "nginx1", "sh", "-c", load]);
        eventually(TIMEOUT, "the site is served", || fetch_page(lab, "s1", "http://half.example").code == 0);
        if agent_dies {
            lab.roost_process("s1", "agent").unwrap().signal(Signal::SIGKILL);
        }
        lab.roost(&["delapp", "nginx1", "half.example"]);
        eventually(TIMEOUT, "grep is back", || lab.roost(&["exec", "nginx1", "mv", "/bin/away", "/bin/grep"]).code == 0);
        eventually(TIMEOUT, "the site is gone", || fetch_page(lab, "s1", "http://half.example").code != 0);
    }
}

fn check_invalid_input(lab: &Lab) {
    for (words, code, says) in [
        (&["addws", "s9"][..], 3, "no server s9"),
        (&["addws", "s2", "-n", "minio"], 4, "there is a container minio already"),
        (&["pubapp", "nginx9", "a.example", "minio.app:80"], 3, "no webserver nginx9"),
        (&["pubapp", "nginx1", "a.example", "minio.app"], 2, "is not a backend address"),
        (&["pubapp", "nginx1", "a", "minio.app:80"], 2, "is not a host name"),
        (&["pubapp", "nginx1", "a.example;", "minio.app:80"], 2, "is not a host name"),
        (&["pubapp", "nginx1", "myminio.org", "wordpress.app:80"], 4, "has myminio.org already"),
        (&["delapp", "nginx1", "a.example"], 3, "has no site a.example"),
        (&["rm", "-f", "nginx1"], 2, "nginx1 belongs to webserver nginx1"),
    ] {
        let refused = lab.fails(words, code);
        assert!(refused.stderr.contains(says), "{words:?}: {refused}");
    }
    assert_eq!(fetch_page(lab, "s1", "http://myminio.org").assert_code(0).text(), "minio");
}
