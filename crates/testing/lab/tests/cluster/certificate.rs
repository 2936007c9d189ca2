//! Tests that server certificates are renewed well before they expire.

use lab::{Lab, eventually};
use nix::sys::signal::Signal;
use std::{path::PathBuf, time::Duration};

/// The timeout for a renewal.
const TIMEOUT: Duration = Duration::from_secs(60);

fn identity(lab: &Lab, server: &str) -> PathBuf {
    lab.server_dir(server).join("lib/identity/identity.pem")
}

/// Splits a PEM file into its blocks.
fn pem_blocks(text: &str) -> Vec<String> {
    let ends = text.split_inclusive("-----\n").collect::<Vec<_>>();
    ends.chunks(2).map(<[&str]>::concat).collect()
}

/// Replaces a server's certificate with one for the same key that expires in `days` days.
pub fn reissue(lab: &Lab, server: &str, days: &str) {
    let file = |name: &str| lab.files().join(format!("{server}.{name}")).display().to_string();
    let own = std::fs::read_to_string(identity(lab, server)).unwrap();
    let authority = lab.server_dir("s1").join("lib/authority/identity.pem").display().to_string();
    std::fs::write(file("own"), &own).unwrap();
    let extensions = format!(
        "basicConstraints=CA:FALSE\nkeyUsage=digitalSignature\nextendedKeyUsage=serverAuth,clientAuth\nsubjectAltName=IP:{}\n",
        lab.address(server)
    );
    std::fs::write(file("ext"), extensions).unwrap();
    let subject = format!("/CN=server:{server}");
    let request = ["openssl", "req", "-new", "-key", &file("own"), "-subj", &subject, "-out", &file("csr")];
    lab.exec_on(lab::OUTSIDE, &request).run().assert_code(0);
    let sign = ["openssl", "x509", "-req", "-in", &file("csr"), "-CA", &authority, "-CAkey", &authority, "-CAcreateserial"];
    let serial = ["-CAserial", &file("srl"), "-days", days, "-extfile", &file("ext"), "-out", &file("crt")];
    lab.exec_on(lab::OUTSIDE, &[&sign[..], &serial].concat()).run().assert_code(0);
    let rest: String = pem_blocks(&own).into_iter().skip(1).collect();
    std::fs::write(identity(lab, server), std::fs::read_to_string(file("crt")).unwrap() + &rest).unwrap();
}

fn is_valid_for(lab: &Lab, server: &str, days: u64) -> bool {
    let (file, seconds) = (identity(lab, server).display().to_string(), (days * 86_400).to_string());
    lab.exec_on(lab::OUTSIDE, &["openssl", "x509", "-in", &file, "-noout", "-checkend", &seconds]).run().code == 0
}

#[test]
fn an_expiring_server_certificate_is_renewed() {
    let lab = Lab::with_tiny(2);
    lab.ok(&["addjob", "tiny", "2", "--name", "web", "-r", "1", "--", "/bin/sleep", "600"]);
    let pids = || lab.containers().into_iter().map(|one| one.pid).collect::<Vec<_>>();
    let before = pids();
    for server in ["s1", "s2"] {
        assert!(is_valid_for(&lab, server, 300));
        reissue(&lab, server, "30");
        assert!(!is_valid_for(&lab, server, 31));
        lab.roost_process(server, "agent").unwrap().signal(Signal::SIGKILL);
        eventually(TIMEOUT, "another certificate", || is_valid_for(&lab, server, 300));
    }
    eventually(TIMEOUT, "both servers are alive", || {
        lab.server_views().iter().all(|view| view.liveness == api::cluster::server::Liveness::Alive)
    });
    lab.ok(&["exec", "web/1", "true"]);
    lab.ok(&["exec", "web/2", "true"]);
    assert_eq!(pids(), before);
}
