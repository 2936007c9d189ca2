//! Tests the certificate formats that users supply, and internationalised host names, on Nginx sites, Nginx load balancers and
//! HAProxy.

use crate::{assert_rejected, cluster, curl, file, ok, start_backend, words};
use lab::{Lab, OUTSIDE};
use serde_json::json;
use std::fs;

const P256: &str = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1";
/// The Punycode form of `bücher.example`.
const HOST: &str = "xn--bcher-kva.example";

/// An HTTPS frontend under test: its published port, and the command line that installs a new certificate file.
struct Frontend {
    port: u16,
    renew: &'static str,
}

const FRONTENDS: [Frontend; 3] = [
    Frontend { port: 443, renew: "site add ws Bücher.Example. -c" },
    Frontend { port: 8443, renew: "lb set nginx cert" },
    Frontend { port: 9443, renew: "lb set haproxy cert" },
];

/// Replaces each `@` with the path of the lab's directory.
fn expand_paths(lab: &Lab, line: &str) -> String {
    line.replace('@', &format!("{}/", lab.files().display()))
}

fn openssl(lab: &Lab, line: &str) -> String {
    lab.exec_on(OUTSIDE, &words(&expand_paths(lab, &format!("openssl {line}")))).stdin("").run().assert_code(0).stdout
}

fn cat(lab: &Lab, names: &str) -> String {
    words(names).iter().map(|name| fs::read_to_string(file(lab, name)).unwrap()).collect()
}

/// Creates `name.crt` and `name.key`, and `name.pem` with the key and the whole chain in reverse order.
fn issue(lab: &Lab, name: &str, flags: &str) {
    let site = format!("-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:{HOST} -CA @mid.crt -CAkey @mid.key");
    openssl(lab, &format!("req -x509 -nodes -days 9 -subj /CN={name} -keyout @{name}.key -out @{name}.crt {site} {flags}"));
    fs::write(file(lab, &format!("{name}.pem")), cat(lab, &format!("root.crt mid.crt {name}.key {name}.crt mid.crt"))).unwrap();
}

/// Starts a web server and both kinds of load balancer with the certificate `first`, supplied to each in a different format.
fn start_frontends() -> Lab {
    let lab = cluster(1, &["nginx", "haproxy"]);
    start_backend(&lab, "run -d --name a tiny");
    openssl(&lab, &format!("req -x509 -nodes {P256} -subj /CN=root -keyout @root.key -out @root.crt"));
    openssl(
        &lab,
        &format!("req -x509 -nodes {P256} -subj /CN=mid -keyout @mid.key -out @mid.crt -CA @root.crt -CAkey @root.key"),
    );
    issue(&lab, "first", "-newkey ec -pkeyopt ec_paramgen_curve:secp521r1");
    let windows = format!("\u{feff}{}", cat(&lab, "first.key").replace('\n', "\r\n"));
    fs::write(file(&lab, "utf16.key"), windows.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
    openssl(&lab, "x509 -in @first.crt -outform der -out @first.der");
    for line in [
        "webserver add s1 -n ws -p 80:80 -p 443:443",
        "site add ws bücher.example a.app:80 -c @first.pem --max-body 1K",
        "lb add nginx s1 -n nginx -u BÜCHER.example -b a.app:80 -p 8443:443 -c @mid.crt,@first.der -k @utf16.key",
        "lb add haproxy s1 -n haproxy -u bücher.example. -b a.app:80 -p 9443:443 -c @first.pem -k @first.pem",
    ] {
        let out = ok(&lab, &expand_paths(&lab, line));
        assert!(!out.stderr.contains("certificate"), "{out}");
    }
    lab
}

/// Asserts that a client that trusts only the root CA receives the certificate `name`, followed by its issuer.
#[track_caller]
fn assert_serves(lab: &Lab, front: &Frontend, name: &str) {
    let algorithms = "ed448:ed25519:ECDSA+SHA256:ECDSA+SHA384:ECDSA+SHA512:RSA-PSS+SHA256:rsa_pss_pss_sha256";
    let checks = format!("-CAfile @root.crt -verify_return_error -verify_hostname {HOST} -sigalgs {algorithms}");
    let seen = openssl(lab, &format!("s_client -connect 10.200.0.1:{} -servername {HOST} {checks}", front.port)).replace(' ', "");
    assert!(seen.contains(&format!("0s:CN={name}\n")) && seen.contains("1s:CN=mid\n"), "{}: {seen}", front.renew);
}

#[test]
#[ignore = "long: repeats its steps with every proxy"]
fn certificates_are_accepted_renewed_and_refused_alike_on_every_engine() {
    let lab = &start_frontends();
    issue(lab, "second", P256);
    issue(lab, "small", "-newkey rsa:1024");
    issue(lab, "same-key", "-key @second.key");
    openssl(lab, "req -new -key @second.key -subj /CN=second -out @second.csr");
    openssl(lab, "x509 -req -in @second.csr -CA @mid.crt -CAkey @mid.key -days -1 -out @expired.crt");
    openssl(lab, "pkcs12 -export -in @second.crt -inkey @second.key -passout pass:x -out @second.pfx");
    openssl(lab, "pkey -in @second.key -aes256 -passout pass:x -out @encrypted.key");
    for front in &FRONTENDS {
        let renew = |files: &str| expand_paths(lab, &format!("{} {files}", front.renew));
        assert_serves(lab, front, "first");
        assert_rejected(
            lab,
            &[
                (&renew("@second.pfx"), 2, "is a PKCS#12"),
                (&renew("@second.csr"), 2, "signing request"),
                (&renew("@second.crt,@encrypted.key"), 2, "encrypted with a password"),
                (&renew("@second.crt,@first.key"), 2, "the key belongs to another certificate"),
                (&renew("@small.pem"), 2, "1024 bits, which is too small"),
                (&renew("@expired.crt,@second.key"), 2, "the new certificate expired"),
            ],
        );
        let alone = ok(lab, &renew("@second.crt,@second.key"));
        assert!(alone.stderr.contains("intermediate certificate \"mid\" is missing"), "{alone}");
        ok(lab, &renew("@same-key.crt,@mid.crt"));
        assert_serves(lab, front, "same-key");
        assert_eq!(
            curl(
                lab,
                &expand_paths(lab, &format!("--cacert @root.crt --connect-to ::10.200.0.1: https://{HOST}:{}", front.port))
            ),
            "a"
        );
    }
    check_sites(lab);
    check_api(lab);
    crate::backend_names::check_validation(lab);
}

fn check_sites(lab: &Lab) {
    let site = || lab.json(&["webserver", "show", "ws"])["spec"]["sites"][HOST].clone();
    assert_eq!((&site()["backend"], site()["max_body"].is_null()), (&json!("a.app:80"), false));
    let line = |flags: &str| expand_paths(lab, &format!("site add ws {flags}"));
    assert_rejected(
        lab,
        &[
            (&line("bücher.example -c @first.key -k @first.crt"), 2, "the files are swapped"),
            (&line("bücher.example -c @first.crt"), 2, "the stored key belongs to another certificate"),
            (&line("new.example a.app:80 -c @first.crt"), 2, "the key of new.example is missing"),
            (&line("new.example -c @first.pem"), 3, "ws has no site new.example"),
            (&line("bücher.example/new -c @first.pem"), 3, "has no site"),
        ],
    );
    let other = ok(lab, &line("paths.example/api a.app:80 -c @first.pem"));
    assert!(other.stderr.contains("paths.example is not among the certificate's alternative names"), "{other}");
    assert!(!ok(lab, "site add ws paths.example -s").stderr.contains("warning"));
    assert!(!ok(lab, "site add ws *.例え.テスト --redirect https://bücher.example -s").stderr.contains("warning"));
    assert!(
        curl(lab, "-ki --connect-to ::10.200.0.1: https://www.xn--r8jz45g.xn--zckzah/").contains(&format!("https://{HOST}/"))
    );
    assert!(lab.roost(&["why", "https://BÜCHER.example./"]).stdout.contains(HOST));
    ok(lab, "site delete ws *.例え.テスト. PATHS.example");
    let hosts = file(lab, "hosts");
    fs::write(&hosts, "").unwrap();
    ok(lab, &format!("hosts add Bücher.example. 10.200.0.1 --file {hosts}"));
    assert!(cat(lab, "hosts").contains(&format!("10.200.0.1 {HOST}\n")));
    ok(lab, &format!("hosts delete bücher.example --file {hosts}"));
}

/// Checks that an API client gets the same conversions and warnings, and that a key in the certificate field is never shown.
fn check_api(lab: &Lab) {
    let put = |sites: serde_json::Value| {
        let mut spec = lab.json(&["webserver", "show", "ws"])["spec"].clone();
        spec["sites"] = sites;
        let line =
            format!("curl -sS --unix-socket {} -X PUT --json @- http://roost/v1/webservers/ws", lab.socket("s1").display());
        lab.exec_on(OUTSIDE, &words(&line)).stdin(spec.to_string()).run().assert_code(0).stdout
    };
    let site = |names: &str| json!({"backend": "a.app:80", "tls": {"certificate": cat(lab, names).replace('\n', "\r\n")}});
    let answer = put(json!({"Bücher.example.": site("first.key first.crt")}));
    assert!(answer.contains("warning: ") && answer.contains("is missing"), "{answer}");
    assert!(put(json!({"bücher.example": site("first.pem"), HOST: site("first.pem")})).contains("named twice"));
    assert!(!put(json!({"bücher.example": site("second.pem")})).contains("warning"));
    let stored = lab.json(&["webserver", "show", "ws"]);
    assert_eq!(stored["spec"]["sites"][HOST]["tls"], json!({"certificate": cat(lab, "second.crt mid.crt root.crt"), "key": {}}));
    ok(lab, "site add ws other.example a.app:80");
    assert_serves(lab, &FRONTENDS[0], "second");
}

#[test]
#[ignore = "long: makes an RSA key of 8192 bits, and reloads three engines for each key type"]
fn every_accepted_key_type_completes_a_handshake_on_every_engine() {
    let lab = &start_frontends();
    for (name, kind) in [
        ("rsa2048", "rsa:2048"),
        ("rsa8192", "rsa:8192 -pkeyopt rsa_keygen_primes:4"),
        ("pss", "rsa-pss"),
        ("p384", "ec -pkeyopt ec_paramgen_curve:secp384r1"),
        ("ed25519", "ed25519"),
        ("ed448", "ed448"),
    ] {
        issue(lab, name, &format!("-newkey {kind}"));
        for front in &FRONTENDS {
            ok(lab, &expand_paths(lab, &format!("{} @{name}.pem", front.renew)));
            assert_serves(lab, front, name);
        }
    }
    // Only the proxy itself can detect that an Ed448 key belongs to another certificate.
    issue(lab, "other", "-newkey ed448");
    for front in &FRONTENDS {
        assert_rejected(
            lab,
            &[(&expand_paths(lab, &format!("{} @other.crt,@ed448.key", front.renew)), 2, "refuses this configuration")],
        );
        assert_serves(lab, front, "ed448");
    }
}
