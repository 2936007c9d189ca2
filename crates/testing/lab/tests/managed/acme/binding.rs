//! Tests ACME external account binding, renewal information and `Retry-After`. It uses Debian 13's pebble, because Debian 12's
//! has no renewal information.

use super::{Pebble, start_dns};
use crate::{TIMEOUT, balancers::external_address, cluster, curl, file, ok, start_backend, words};
use api::resource::frontend::https::CertificateView;
use lab::{Background, Lab, OUTSIDE, TestCommand, eventually, unpack_debs};
use std::fs;

/// The HMAC keys for external account binding, in the Base64url form that the CA is configured with.
const FIRST_KEY: &str = "Zmlyc3Qta2V5LW9mLXRoaXJ0eS10d28tYnl0ZXMtb3ItbW9yZS4-_w";
const SECOND_KEY: &str = "c2Vjb25kLWtleS1vZi10aGlydHktdHdvLWJ5dGVzLW9yLW1vcmUu";
/// `FIRST_KEY` in standard Base64 with padding, as some CAs display it.
const FIRST_KEY_PADDED: &str = "Zmlyc3Qta2V5LW9mLXRoaXJ0eS10d28tYnl0ZXMtb3ItbW9yZS4+/w==\n";
const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;

/// A cluster with a web server, and a CA that requires a binding and issues certificates for 90 days.
struct Setup {
    pebble: Pebble,
    _helpers: [Background; 2],
    directory: String,
    lab: Lab,
}

impl Setup {
    fn start() -> Self {
        let program = unpack_debs("trixie", &["pebble"]).join("usr/bin/pebble");
        let lab = cluster(1, &["nginx"]);
        let dns = start_dns(&lab);
        let settings = serde_json::json!({"certificateValidityPeriod": 90 * DAY / 1000, "retryAfter": {"order": 2},
            "externalAccountBindingRequired": true, "externalAccountMACKeys": {"first": FIRST_KEY, "second": SECOND_KEY}});
        let pebble = Pebble::start_with(&lab, 14_000, &format!("{} -dnsserver 127.0.0.1:8053", program.display()), settings);
        let config = file(&lab, "proxy.conf");
        fs::write(&config, include_str!("proxy.conf").replace("FILES", &lab.files().display().to_string())).unwrap();
        let proxy = lab.exec_on(OUTSIDE, &["/usr/sbin/nginx", "-e", "stderr", "-c", &config]).start();
        let directory = format!("https://{}:14443/dir", external_address(&lab));
        eventually(TIMEOUT, "the proxy answers", || curl(&lab, &format!("-k {directory}")).contains("renewalInfo"));
        start_backend(&lab, "run -d --name a tiny");
        ok(&lab, "addws s1");
        Self { pebble, _helpers: [dns, proxy], directory, lab }
    }

    /// Builds a `pubapp` command for `host`. `binding` holds the key identifier and the key, which is passed on standard input.
    fn publish(&self, host: &str, binding: Option<(&str, &str)>) -> TestCommand {
        let (directory, root) = (&self.directory, file(&self.lab, "pebble14000.crt"));
        let flags = binding.map(|(id, _)| format!("--acme-eab-kid {id} --acme-eab-key-file -")).unwrap_or_default();
        let line = format!("pubapp nginx1 {host} a.app:80 --acme me@example.org --acme-url {directory} --acme-ca {root} {flags}");
        self.lab.command(&words(&line)).stdin(binding.map_or("", |(_, key)| key)).timeout(TIMEOUT)
    }

    fn view(&self, host: &str) -> CertificateView {
        self.lab.get::<Vec<CertificateView>>(&["certificates"]).into_iter().find(|view| view.host == host).unwrap()
    }

    fn served_certificate(&self) -> String {
        self.pebble.verified_certificate(&self.lab, "s1", "a.example")
    }

    /// Returns the time in seconds and the status of each request to the CA whose path contains `path`.
    fn requests(&self, path: &str) -> Vec<(f64, u16)> {
        let log = fs::read_to_string(file(&self.lab, "proxy.log")).unwrap();
        let lines = log.lines().filter(|line| line.contains(path)).map(|line| line.split(' ').collect::<Vec<_>>());
        lines.map(|fields| (fields[0].parse().unwrap(), fields[1].parse().unwrap())).collect()
    }

    /// Revokes the certificate of a.example, and returns its serial number in hexadecimal digits.
    fn revoke(&self) -> String {
        let lab = &self.lab;
        let [chain, key] = ["crt", "crt.key"].map(|end| {
            let found = lab.ok(&["exec", "nginx1", "--", "sh", "-c", &format!("cat /etc/roost/a.example.{end}")]);
            fs::write(file(lab, end), found.stdout).unwrap();
            file(lab, end)
        });
        let revoke = ["python3", "-", &self.directory, &file(lab, "pebble14000.crt"), &chain, &key];
        lab.exec_on(OUTSIDE, &revoke).stdin(include_str!("revoke.py")).run().assert_code(0);
        let serial = lab.exec_on(OUTSIDE, &["openssl", "x509", "-noout", "-serial", "-in", &chain]).run().assert_code(0);
        serial.text().trim_start_matches("serial=").to_owned()
    }
}

#[test]
#[ignore = "long: waits for a renewal"]
fn a_ca_with_account_binding_issues_certificates_and_sets_the_time_of_their_renewal() {
    let setup = &Setup::start();
    a_missing_or_wrong_binding_is_reported(setup);
    an_order_waits_for_a_busy_ca(setup);
    a_revoked_certificate_is_renewed_early(setup);
    another_account_replaces_the_certificate(setup);
    a_rate_limit_postpones_the_order(setup);
    the_key_is_neither_shown_nor_stored_in_plain_text(&setup.lab);
}

fn a_missing_or_wrong_binding_is_reported(setup: &Setup) {
    for (binding, code, says) in [
        (None, 6, "add --acme-eab-kid and --acme-eab-key-file"),
        (Some(("first", SECOND_KEY)), 6, "verification error"),
        (Some(("first", "hmac: hunter2")), 2, "not in Base64"),
    ] {
        let out = setup.publish("a.example", binding).run().assert_code(code);
        assert!(out.stderr.contains(says) && !out.stderr.contains("hunter2"), "{out}");
    }
    let line =
        format!("pubapp nginx1 a.example a.app:80 --acme a@b.example --acme-eab-kid first --acme-eab-key-file {FIRST_KEY}");
    let out = setup.lab.fails(&words(&line), 2);
    assert!(out.stderr.contains("does not exist") && !out.stderr.contains(FIRST_KEY), "{out}");
}

fn an_order_waits_for_a_busy_ca(setup: &Setup) {
    let busy = file(&setup.lab, "busy");
    fs::write(&busy, "").unwrap();
    let command = setup.publish("a.example", Some(("first", FIRST_KEY_PADDED))).start();
    eventually(TIMEOUT, "the CA refuses an order", || !setup.requests("/order-plz").is_empty());
    fs::remove_file(&busy).unwrap();
    command.wait(TIMEOUT).assert_code(0);
    let orders = setup.requests("/order-plz");
    assert!(orders[0].1 == 503 && orders[1].0 - orders[0].0 > 2.9, "{orders:?}");
    let (finalized, polls) = (setup.requests("/finalize-order/")[0].0, setup.requests("/my-order/"));
    assert!(polls.last().unwrap().0 - finalized > 1.9, "finalized at {finalized}, polled at {polls:?}");
}

fn a_revoked_certificate_is_renewed_early(setup: &Setup) {
    let lab = &setup.lab;
    eventually(TIMEOUT, "the manager has a window", || ok(lab, "events").stdout.contains("the CA suggests renewal"));
    let (first, view) = (setup.served_certificate(), setup.view("a.example"));
    let left = view.expires.unwrap().since(view.renews.unwrap()).0;
    assert!(left.abs_diff(30 * DAY) <= DAY, "pebble's window is a day around two thirds of the lifetime: {view:?}");
    let serial = setup.revoke();
    eventually(TIMEOUT, "the site has a new certificate", || setup.served_certificate() != first);
    let checks = setup.requests("/renewalInfo/");
    assert!(checks[1].0 - checks[0].0 > 9.9, "{checks:?}");
    // This pebble version fails to recognise a replaced certificate if DER pads its serial number with a zero byte, which affects
    // one certificate in 256.
    let log = setup.pebble.process.stdout();
    assert!(log.contains("is a replacement of") || serial.as_str() >= "8", "{serial}\n{log}");
}

/// Checks that a site gets a new certificate after switching ACME accounts. The CA rejects the first order, because its
/// `replaces` field names another account's certificate.
fn another_account_replaces_the_certificate(setup: &Setup) {
    let (before, orders) = (setup.served_certificate(), setup.requests("/order-plz").len());
    setup.publish("a.example", Some(("second", SECOND_KEY))).run().assert_code(0);
    eventually(TIMEOUT, "the site has the other account's certificate", || setup.served_certificate() != before);
    let statuses: Vec<_> = setup.requests("/order-plz")[orders..].iter().map(|(_, status)| *status).collect();
    assert!(matches!(statuses[..], [400..500, 201]), "{statuses:?}");
}

fn a_rate_limit_postpones_the_order(setup: &Setup) {
    fs::write(file(&setup.lab, "limited"), "").unwrap();
    let (orders, began) = (setup.requests("/order-plz").len(), base::env::now_millis());
    let out = setup.publish("b.example", Some(("first", FIRST_KEY))).run().assert_code(6);
    assert!(out.stderr.contains("429 Too Many Requests: too many certificates"), "{out}");
    let renews = setup.view("b.example").renews.unwrap().0;
    assert!((began + 2 * HOUR - 1000..base::env::now_millis() + 2 * HOUR + 1000).contains(&renews), "{began} {renews}");
    assert_eq!(setup.requests("/order-plz").len(), orders + 1);
    // Some CAs accept a binding key only once, so the second site reuses the first site's ACME account.
    assert_eq!(setup.pebble.process.stdout().matches(r#"using kid "first""#).count(), 1);
}

fn the_key_is_neither_shown_nor_stored_in_plain_text(lab: &Lab) {
    // Three forms of the key to search for: its text, the API's Base64 of that text, and the decoded bytes.
    let forms = [&SECOND_KEY[..24], "YzJWamIyNWtMV3RsZVMx", "second-key-of-thirty"];
    let socket = lab.socket("s1").display().to_string();
    let record = curl(lab, &format!("--unix-socket {socket} http://roost/v1/webservers/nginx1"));
    assert!(record.contains(r#""eab":{"key_id":"second","hmac_key":{}}"#), "{record}");
    let events = ok(lab, "events").stdout;
    assert!(!forms.iter().any(|form| record.contains(form) || events.contains(form)), "{record}\n{events}");
    let state = lab.server_dir("s1").join("lib");
    let search = |text: &str| {
        let mut grep = std::process::Command::new("grep");
        grep.args(["-rlF", "--devices=skip", "--exclude-dir=images", text]).arg(&state);
        TestCommand::new(grep).timeout(TIMEOUT).run().stdout
    };
    assert_ne!(search("hmac_key"), "", "the search does not reach the store");
    assert_eq!(forms.map(search), ["", "", ""]);
}
