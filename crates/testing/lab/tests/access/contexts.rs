//! Tests a remote client that is set up from nothing but a context link, which holds the settings for connecting to a cluster.

use crate::{API, TIMEOUT, add_context, assert_fails, check_streams, curl, file, laptop, ok, save_ca, with_contexts, words};
use api::view::Token;
use lab::{Lab, OUTSIDE, binary, eventually, is_long};
use nix::sys::signal::Signal;
use std::{fs, os::unix::fs::PermissionsExt as _, time::Duration};

/// An additional address of the manager. The link that sets up the client lists this address first.
const FIRST_ADDRESS: &str = "10.200.0.99";
const APP: &str = r#"title = "Page"
summary = "A page, for tests"
category = "Test"
home = "https://page.example.org"
licence = "MIT"
image = "test/built:1"
ports = ["80"]
known = "made up"
command = ["/bin/httpd", "-f", "-h", "/www"]

[check]
tcp = 80
"#;

#[test]
fn a_context_link_is_enough_for_every_command() {
    let lab = Lab::with_tiny(1);
    lab.exec_on("s1", &["ip", "address", "add", &format!("{FIRST_ADDRESS}/24"), "dev", "eth0"]).run().assert_code(0);
    let link = ok(&lab, &format!("token create --role admin --link --address {FIRST_ADDRESS}"));
    laptop(&lab, &format!("context add {link}")).run().assert_code(0);
    assert!(!laptop(&lab, "context show -o json").run().assert_code(0).stdout.contains("\"token\": null"));
    laptop(&lab, "run -dit --name box tiny /bin/sh").run().assert_code(0);
    assert_eq!(laptop(&lab, "ls -q").run().assert_code(0).text(), "box");
    check_streams(&lab, |line| laptop(&lab, line), "box");
    build_and_get_work_remotely(&lab);
    contexts_are_private_and_survive_parallel_writes(&lab, &link);
    the_second_address_answers(&lab);
    other_clients_verify_the_certificate(&lab);
    streams_end_with_their_token(&lab);
    only_hash_and_last_use_are_stored(&lab, &link);
    let weaker = ok(&lab, "token create --role read --link");
    assert_fails(laptop(&lab, "context add").stdin(weaker).run(), 4, "has another token");
}

#[test]
#[ignore = "long: needs a quiet machine"]
fn the_second_address_answers_in_time() {
    lab::long_form(a_context_link_is_enough_for_every_command);
}

fn build_and_get_work_remotely(lab: &Lab) {
    ["source", "upper/roost/apps", "work"].iter().for_each(|folder| fs::create_dir_all(file(lab, folder)).unwrap());
    fs::write(file(lab, "source/Dockerfile"), "FROM tiny\nCOPY page /www/\nRUN echo built >> /www/page\n").unwrap();
    fs::write(file(lab, "source/page"), "sent\n").unwrap();
    laptop(lab, &format!("build -t test/built:1 {}", file(lab, "source"))).run().assert_code(0);
    fs::write(file(lab, "upper/roost/apps/page.toml"), APP).unwrap();
    let get = r#"mount -t overlay apps -o "lowerdir=/etc,upperdir=$1/upper,workdir=$1/work" /etc && exec "$0" get page"#;
    let argv = ["unshare", "--mount", "sh", "-c", get, &binary().display().to_string(), &file(lab, ".")];
    with_contexts(lab, lab.exec_on(OUTSIDE, &argv)).run().assert_code(0);
    assert_eq!(ok(lab, "exec page cat /www/page"), "sent\nbuilt");
}

fn contexts_are_private_and_survive_parallel_writes(lab: &Lab, link: &str) {
    let adding: Vec<_> = (1..=6).map(|n| laptop(lab, &format!("context add --name c{n} {link}")).start()).collect();
    adding.into_iter().for_each(|add| drop(add.wait(TIMEOUT).assert_code(0)));
    let list = laptop(lab, "context list -o json").run().assert_code(0).stdout;
    assert!(list.matches(FIRST_ADDRESS).count() == 7 && !list.contains("roost_"), "{list}");
    assert_eq!(fs::metadata(file(lab, "config/roost/contexts/c1")).unwrap().permissions().mode() & 0o777, 0o600);
    laptop(lab, "context use c2").run().assert_code(0);
    laptop(lab, "context delete c1").run().assert_code(0);
    assert_fails(laptop(lab, "context use c1").run(), 3, "no context c1");
    assert_eq!(laptop(lab, "--context c3 run --rm tiny /bin/echo -n hi").run().assert_code(0).stdout, "hi");
    assert_fails(with_contexts(lab, lab.command_on("s1", &["down"])).run(), 2, "not on context c2");
}

fn the_second_address_answers(lab: &Lab) {
    let rule =
        format!("table ip cut {{ chain in {{ type filter hook input priority -10; ip daddr {FIRST_ADDRESS} counter drop; }}; }}");
    lab.exec_on("s1", &["nft", &rule]).run().assert_code(0);
    let took = laptop(lab, "ls").run().assert_code(0).elapsed;
    eprintln!("ls with the first address cut: {took:?}");
    assert!(!is_long() || took < Duration::from_secs(2), "{took:?}");
    assert!(!lab.exec_on("s1", &words("nft list table ip cut")).run().assert_code(0).stdout.contains("packets 0 "));
}

fn other_clients_verify_the_certificate(lab: &Lab) {
    save_ca(lab);
    let ca = file(lab, "ca.crt");
    let by_name = ["--resolve", "api.example:7443:10.200.0.1", "https://api.example:7443/metrics"];
    lab.exec_on(OUTSIDE, &[&["curl", "--noproxy", "*", "--cacert", &ca][..], &by_name].concat()).run().assert_code(60);
    let token = ok(lab, "token create --role metrics --address api.example --description scraper");
    assert_eq!(curl(lab, &token, &by_name).0, 200);
    assert_eq!(curl(lab, &token, &[&format!("{API}/metrics")]).0, 200);
    // Check that the certificate passes strict X.509 verification, which Python uses since version 3.13.
    let strict = format!("openssl s_client -connect 10.200.0.1:7443 -x509_strict -verify_return_error -CAfile {ca}");
    lab.exec_on(OUTSIDE, &words(&strict)).run().assert_code(0);
}

fn find_token(lab: &Lab, description: &str) -> Token {
    let all: Vec<Token> = lab.get(&["token", "list"]);
    all.into_iter().find(|token| token.api.as_ref().is_some_and(|api| api.grant.description == description)).unwrap()
}

fn streams_end_with_their_token(lab: &Lab) {
    add_context(lab, "brief", "--role read --expires 5s");
    let expiring = laptop(lab, "--context brief logs -f box").start();
    let token = add_context(lab, "stolen", "--role admin");
    let streams =
        ["logs -f box", "events -f", "exec box sleep 4321"].map(|line| laptop(lab, &format!("--context stolen {line}")).start());
    let sleeps = || lab.processes("s1").iter().any(|process| process.argv == ["sleep", "4321"]);
    eventually(TIMEOUT, "all streams are open", || sleeps() && streams[..2].iter().all(|stream| !stream.stdout().is_empty()));
    laptop(lab, &format!("--context stolen token revoke {}", find_token(lab, "stolen").id)).run().assert_code(0);
    assert_eq!(curl(lab, &token, &[&format!("{API}/v1/jobs")]).0, 401);
    streams.into_iter().for_each(|stream| assert_ne!(stream.wait(TIMEOUT).code, 0));
    eventually(TIMEOUT, "the command has ended", || !sleeps());
    assert_ne!(expiring.wait(TIMEOUT).code, 0);
    assert_fails(laptop(lab, "--context brief ls").run(), 5, "the token expired at");
}

fn only_hash_and_last_use_are_stored(lab: &Lab, link: &str) {
    let manager = lab.roost_process("s1", "manager").unwrap();
    manager.signal(Signal::SIGKILL);
    eventually(TIMEOUT, "the next manager answers", || !manager.is_alive() && laptop(lab, "version").run().code == 0);
    assert!(find_token(lab, "scraper").api.unwrap().last_used.is_some());
    let state = ["store.redb", "events", "log"].map(|name| format!("/var/lib/roost/{name}")).join(" ");
    let found = |text: &str| lab.exec_on("s1", &words(&format!("grep -rqF {text} {state}"))).run().code;
    assert_eq!((found(&find_token(lab, "").id), found(&link.parse::<api::cluster::access::Link>().unwrap().token)), (0, 1));
}
