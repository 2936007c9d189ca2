//! Tests the example provider for `nsupdate` with BIND, which is also the only DNS server that pebble asks.

use super::Pebble;
use crate::{TIMEOUT, balancers::external_address, cluster, file, ok, start_backend, words};
use lab::{Background, Lab, OUTSIDE, eventually, unpack_debs};
use std::{fs, os::unix::fs::PermissionsExt as _};

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples/providers/nsupdate.py");
const SECRET: &str = "c2VjcmV0LWZvci10aGUtdGVzdC1vZi1uc3VwZGF0ZQ==";
const CHALLENGE: &str = "_acme-challenge.apps.corp.example.";

fn dig(lab: &Lab, question: &str) -> String {
    lab.exec_on(OUTSIDE, &words(&format!("dig @127.0.0.1 -p 5353 +short +time=1 {question}"))).run().text().to_owned()
}

/// Starts BIND on port 5353 with the zone `corp.example`, in which the key may change only [`CHALLENGE`].
fn start_bind(lab: &Lab) -> Background {
    let (root, dir) = (unpack_debs("host", &["bind9"]), lab.files().display());
    let configuration = format!(
        r#"include "{dir}/tsig";
        options {{ directory "{dir}"; pid-file none; session-keyfile none; listen-on port 5353 {{ any; }}; listen-on-v6 {{ none; }};
            recursion no; dnssec-validation no; notify no; }};
        controls {{ }};
        zone "corp.example" {{ type primary; file "zone"; update-policy {{ grant roost name {CHALLENGE} TXT; }}; }};"#
    );
    fs::write(file(lab, "named.conf"), configuration).unwrap();
    fs::write(file(lab, "tsig"), format!(r#"key "roost" {{ algorithm hmac-sha256; secret "{SECRET}"; }};"#)).unwrap();
    fs::write(file(lab, "zone"), "$TTL 60\n@ SOA ns admin 1 60 60 60 1\n@ NS ns\nns A 127.0.0.1\n").unwrap();
    let (root, arch) = (root.display(), std::env::consts::ARCH);
    let line = format!("env LD_LIBRARY_PATH={root}/usr/lib/{arch}-linux-gnu {root}/usr/sbin/named -g -n 1 -c {dir}/named.conf");
    let bind = lab.exec_on(OUTSIDE, &words(&line)).start();
    eventually(TIMEOUT, "BIND answers", || dig(lab, "ns.corp.example") == "127.0.0.1");
    bind
}

/// Writes the program that the manager runs: the example with BIND's address. Returns its path.
fn write_provider(lab: &Lab) -> String {
    let (path, server, key) = (file(lab, "provider"), format!("{}#5353", external_address(lab)), file(lab, "tsig"));
    let script = format!(
        "#!/bin/sh\nexec env -i PATH=/usr/bin ROOST_NSUPDATE_SERVER={server} ROOST_NSUPDATE_WAIT_FOR={server} \
         ROOST_NSUPDATE_TSIG_FILE={key} python3 {EXAMPLE} \"$@\"\n"
    );
    fs::write(&path, script).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path
}

#[test]
#[ignore = "long: unpacks BIND, and runs two orders"]
fn a_wildcard_is_issued_through_a_record_in_bind() {
    let lab = &cluster(1, &["nginx"]);
    let _bind = start_bind(lab);
    let pebble = Pebble::start_with(lab, 14_000, "pebble -dnsserver 127.0.0.1:5353", serde_json::json!({}));
    start_backend(lab, "run -d --name a tiny");
    ok(lab, "webserver add s1");
    let add = |host: &str, provider: &str| {
        let line = format!("site add nginx1 {host} a.app:80 {} --acme-dns-provider {provider}", pebble.flags);
        lab.command(&words(&line)).timeout(TIMEOUT).run()
    };
    let (provider, missing) = (write_provider(lab), add("*.apps.corp.example", "missing").assert_code(1));
    assert!(missing.stderr.contains("no program roost-provider-missing"), "{missing}");

    add("*.apps.corp.example", &provider).assert_code(0);
    pebble.verified_certificate(lab, "s1", "any.apps.corp.example");
    assert_eq!(dig(lab, &format!("TXT {CHALLENGE}")), "");
    let refused = add("*.other.corp.example", &provider).assert_code(6);
    assert!(refused.stderr.contains("REFUSED") && !refused.stderr.contains(SECRET), "{refused}");
}
