//! Tests of managed services, using real HAProxy, Nginx, MariaDB, PostgreSQL and keepalived.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod acme;
mod alerts;
mod apps;
mod backend_names;
mod balancers;
mod busybox;
mod certificates;
mod databases;
mod dumps;
mod floating_ips;
mod flockport;
mod forwarding;
mod history;
mod host_config;
mod l4_balancers;
mod partial_faults;
mod projects;
mod proxying;
mod rollouts;
mod updates;
mod webserver;

use lab::{Lab, OUTSIDE, Output, command_line::words};
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(90);
/// A backend's shell script. It serves its host name on ports 80, 9000 and 9425, and each request's CGI variables at
/// `/cgi-bin/env`.
const BACKEND_SCRIPT: &str = r#"mkdir -p /srv/cgi-bin /srv/api; hostname | busybox tee /srv/index.html > /srv/api/index.html
    printf '#!/bin/sh\necho "Content-Type: text/plain"; echo; busybox env' > /srv/cgi-bin/env; busybox chmod +x /srv/cgi-bin/env
    httpd -p 9000 -h /srv; httpd -p 9425 -h /srv; exec httpd -f -p 0.0.0.0:80 -h /srv"#;

/// Starts a cluster and imports the images of these apps.
fn cluster(servers: u16, apps: &[&str]) -> Lab {
    let lab = Lab::with_tiny(servers);
    apps.iter().for_each(|app| lab.import_app_image(app));
    lab
}

/// Runs a `roost` command line with a long timeout and asserts that it exits with 0.
#[track_caller]
fn ok(lab: &Lab, line: &str) -> Output {
    lab.command(&words(line)).timeout(TIMEOUT * 3).run().assert_code(0)
}

/// Asserts that each command line fails with its exit code and error text, and that no managed service is changed.
#[track_caller]
fn assert_rejected(lab: &Lab, table: &[(&str, i32, &str)]) {
    let revision = || ok(lab, "events").stdout.matches("made or changed").count();
    let before = revision();
    for (line, code, says) in table {
        let out = lab.fails(&words(line), *code);
        assert!(out.stderr.contains(says), "{line}: {out}");
    }
    assert_eq!(revision(), before);
}

/// Starts HTTP backends. `line` is a `run` or `addjob` command line without a program, such as `run -d --name a tiny`.
#[track_caller]
fn start_backend(lab: &Lab, line: &str) {
    let (verb, rest) = line.split_once(' ').unwrap();
    lab.ok(&[&[verb, "--stop-timeout", "0", "--health-tcp", "80"], &words(rest)[..], &["--", "/bin/sh", "-c", BACKEND_SCRIPT]]
        .concat());
}

/// Runs `curl` on the external client and returns its standard output followed by its standard error.
fn curl(lab: &Lab, line: &str) -> String {
    curl_on(lab, OUTSIDE, line)
}

fn curl_on(lab: &Lab, server: &str, line: &str) -> String {
    let out = lab.exec_on(server, &words(&format!("curl -sS --max-time 10 {line}"))).run();
    format!("{}{}", out.text(), out.stderr)
}

/// Returns the path of a file in the lab's temporary directory.
fn file(lab: &Lab, name: &str) -> String {
    lab.files().join(name).display().to_string()
}

/// Creates a self-signed certificate and returns the paths of the certificate and its key.
fn certificate(lab: &Lab, name: &str, subject: &str) -> [String; 2] {
    let [certificate, key] = ["crt", "key"].map(|end| file(lab, &format!("{name}.{end}")));
    let line = format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 9 -subj /CN={name} -addext subjectAltName={subject} \
         -addext basicConstraints=CA:FALSE -keyout {key} -out {certificate}"
    );
    lab.exec_on(OUTSIDE, &words(&line)).run().assert_code(0);
    [certificate, key]
}

/// Sends `count` requests and returns the distinct response bodies, sorted.
fn pages(lab: &Lab, url: &str, count: usize) -> Vec<String> {
    let all = curl(lab, &format!("-H Connection:close {url}?[1-{count}]"));
    all.lines().map(str::to_owned).collect::<std::collections::BTreeSet<_>>().into_iter().collect()
}

/// The credentials and target for connecting to a database instance.
#[derive(Clone, Copy)]
struct Login<'a> {
    engine: &'a str,
    instance: &'a str,
    user: &'a str,
    password: &'a str,
    database: &'a str,
}

impl Login<'_> {
    /// Builds a command that runs `mysql` or `psql` on a server, with `sql` as its input. It gives up on a connection after three
    /// seconds, so that a test can try an instance that may be unreachable.
    fn client(&self, lab: &Lab, server: &str, sql: &str) -> lab::TestCommand {
        self.client_with_timeout(lab, server, 3).stdin(sql)
    }

    fn client_with_timeout(&self, lab: &Lab, server: &str, seconds: u32) -> lab::TestCommand {
        let (Self { user, database, .. }, address) = (self, lab.container(self.instance).address.unwrap());
        let (variable, line) = match self.engine {
            "mysql" => ("MYSQL_PWD", format!("mysql --connect-timeout={seconds} -Nn -h {address} -u {user} {database}")),
            _ => (
                "PGPASSWORD",
                format!("PGCONNECT_TIMEOUT={seconds} psql -XqAtw -v ON_ERROR_STOP=1 -h {address} -U {user} {database}"),
            ),
        };
        lab.exec_on(server, &[&["env", &format!("{variable}={}", self.password)], &words(&line)[..]].concat())
    }

    /// Runs SQL that must succeed. The connect timeout includes the start of a backend process and the hashing of the password,
    /// which take seconds on a loaded machine.
    #[track_caller]
    fn query(&self, lab: &Lab, server: &str, sql: &str) -> String {
        self.client_with_timeout(lab, server, 30).stdin(sql).run().assert_code(0).text().to_owned()
    }
}
