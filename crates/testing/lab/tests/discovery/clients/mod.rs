//! Runs Debian's Consul clients against a Roost endpoint: HAProxy, Nginx, Prometheus and a Python library.

use lab::{Background, Client, Lab, eventually};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(50);
/// The address of the discovery endpoint.
const ENDPOINT: &str = "10.0.4.10";
/// The number of requests after which a proxy has usually reached every backend.
const PROBE_REQUESTS: usize = 40;
/// A script that serves the container's address as its index page, and one metric for Prometheus.
const SERVE: &str = r#"ip -4 -o addr | awk '$2 != "lo" { sub("/.*", "", $4); print $4 }' >/srv/index.html
echo "served 1" >/srv/metrics; exec httpd -f -p 80 -h /srv"#;

/// A client program that runs on the server. Its output is printed if the test fails.
struct Program {
    process: Background,
    name: &'static str,
    /// Returns the addresses that the program has discovered and can reach.
    discovered: fn(&Lab) -> Option<BTreeSet<String>>,
}

impl Drop for Program {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}: {}{}", self.name, self.process.stdout(), self.process.stderr());
        }
    }
}

/// A configuration file for a client program.
struct ConfigFile {
    name: &'static str,
    text: &'static str,
}

/// Starts one server with a discovery endpoint.
fn cluster() -> Lab {
    let lab = Lab::with_tiny(1);
    lab.ok(&["setsubnet", "s1", "10.0.4.0/24"]);
    lab.ok(&["addep", "s1", ENDPOINT]);
    lab
}

/// Writes the configuration file and starts the program. The placeholder `FILES`, in the file or the arguments, is replaced with
/// the lab's directory. `ENDPOINT` in the file is replaced with the discovery endpoint's address.
fn start(lab: &Lab, argv: &[&str], file: ConfigFile) -> Background {
    let files = lab.files().display().to_string();
    std::fs::write(lab.files().join(file.name), file.text.replace("ENDPOINT", ENDPOINT).replace("FILES", &files)).unwrap();
    let argv: Vec<String> = argv.iter().map(|word| word.replace("FILES", &files)).collect();
    lab.exec_on("s1", &argv).start()
}

/// Returns the addresses of the backends that answer through the proxy on `port`, or `None` if a request failed.
fn proxy_backends(lab: &Lab, port: u16) -> Option<BTreeSet<String>> {
    let to = SocketAddr::from(([127, 0, 0, 1], port));
    lab.netns("s1").run(|| (0..PROBE_REQUESTS).map(|_| Some(Client::get(to).ok()?.trim().to_owned())).collect())
}

/// Starts HAProxy, which queries SRV records and so discovers ports too.
fn haproxy(lab: &Lab) -> Program {
    let argv = ["/usr/sbin/haproxy", "-db", "-f", "FILES/haproxy.cfg"];
    let process = start(lab, &argv, ConfigFile { name: "haproxy.cfg", text: include_str!("haproxy.cfg") });
    Program { process, name: "HAProxy", discovered: |lab| proxy_backends(lab, 8081) }
}

/// Starts Nginx. Debian's version queries only address records.
fn nginx(lab: &Lab) -> Program {
    let argv = ["/usr/sbin/nginx", "-e", "stderr", "-c", "FILES/nginx.conf"];
    let process = start(lab, &argv, ConfigFile { name: "nginx.conf", text: include_str!("nginx.conf") });
    Program { process, name: "Nginx", discovered: |lab| proxy_backends(lab, 8082) }
}

/// Starts Prometheus. Debian's build lacks support for Consul's HTTP API, so it queries SRV records through the system resolver.
fn prometheus(lab: &Lab) -> Program {
    std::fs::write(lab.files().join("resolv.conf"), format!("nameserver {ENDPOINT}\n")).unwrap();
    let resolver = "mount --bind FILES/resolv.conf /etc/resolv.conf && exec \"$0\" \"$@\"";
    let argv = [
        "/usr/bin/unshare",
        "--mount",
        "/bin/sh",
        "-c",
        resolver,
        "/usr/bin/prometheus",
        "--config.file=FILES/prometheus.yml",
        "--storage.tsdb.path=FILES/measured",
        "--web.listen-address=127.0.0.1:9090",
        "--log.level=warn",
    ];
    let process = start(lab, &argv, ConfigFile { name: "prometheus.yml", text: include_str!("prometheus.yml") });
    Program { process, name: "Prometheus", discovered: scraped_targets }
}

/// Returns the targets that Prometheus last scraped successfully. A target's name starts with its address in hexadecimal.
fn scraped_targets(lab: &Lab) -> Option<BTreeSet<String>> {
    let url = "http://127.0.0.1:9090/api/v1/query?query=up%3D%3D1";
    let said = lab.exec_on("s1", &["curl", "-sS", "--max-time", "5", url]).run();
    let said: Value = serde_json::from_str(&said.stdout).ok()?;
    let address = |one: &Value| {
        let bits = u32::from_str_radix(one["metric"]["instance"].as_str()?.split('.').next()?, 16).ok()?;
        Some(Ipv4Addr::from_bits(bits).to_string())
    };
    said["data"]["result"].as_array()?.iter().map(address).collect()
}

#[test]
#[ignore = "long: runs three real clients"]
fn haproxy_nginx_and_prometheus_find_exactly_the_service_instances() {
    let lab = cluster();
    lab.ok(&["addjob", "tiny", "2", "--name", "web", "--", "/bin/sh", "-c", SERVE]);
    lab.ok(&["run", "-d", "--name", "c1", "tiny", "/bin/sh", "-c", SERVE]);
    lab.ok(&["addservice", "web", "site", "80"]);
    lab.ok(&["addservice", "c1", "site", "80"]);
    let programs = [haproxy(&lab), nginx(&lab), prometheus(&lab)];
    let all_find = |names: &[&str], count: usize| {
        let all = lab.containers().into_iter().filter(|one| names.iter().any(|name| one.name.starts_with(name)));
        let all: BTreeSet<String> = all.filter_map(|one| Some(one.address?.to_string())).collect();
        assert_eq!(all.len(), count);
        for program in &programs {
            eventually(TIMEOUT, &format!("{} finds {all:?}", program.name), || (program.discovered)(&lab).as_ref() == Some(&all));
        }
    };
    all_find(&["web", "c1"], 3);
    lab.ok(&["scalejob", "web", "4"]);
    all_find(&["web", "c1"], 5);
    lab.ok(&["stop", "c1"]);
    all_find(&["web"], 4);
}

/// The checks share an endpoint, because its image contains the whole binary and is slow to create.
#[test]
fn an_endpoint_serves_the_python_library_and_dns_clients() {
    let lab = &cluster();
    // The library expects an empty catalogue, and leaves it empty.
    the_python_consul_library_works(lab);
    a_service_at_a_host_name_resolves_and_one_client_cannot_take_all_connections(lab);
}

fn the_python_consul_library_works(lab: &Lab) {
    // Use Debian's Python, whatever else is in `PATH`.
    let script = include_str!("client.py");
    let out = lab.exec_on("s1", &["/usr/bin/python3", "-", ENDPOINT]).stdin(script).run().assert_code(0);
    assert_eq!(out.text().split('\n').collect::<Vec<_>>(), ["services", "targets", "health", "keys", "locks", "farewell"]);
}

fn a_service_at_a_host_name_resolves_and_one_client_cannot_take_all_connections(lab: &Lab) {
    lab.ok(&["run", "-d", "--name", "c1", "tiny", "sleep", "600"]);
    for (name, address) in [("named", "c1.internal"), ("circle", "circle.service.consul")] {
        let (service, url) = (format!(r#"{{"Name": "{name}", "Address": "{address}"}}"#), format!("{ENDPOINT}:8500"));
        lab.exec_on("s1", &["curl", "-fXPUT", "-d", &service, &format!("{url}/v1/agent/service/register")]).run().assert_code(0);
    }
    let dig = |words: &[&str]| lab.exec_on("s1", &[&["dig", "+short", "+tries=1", "@10.0.4.1"], words].concat()).run().stdout;
    let expected = format!("c1.internal.\n{}\n", lab.container("c1").address.unwrap());
    eventually(TIMEOUT, "the address comes with the name", || dig(&["named.service.consul"]) == expected);
    assert_eq!(dig(&["circle.service.consul"]), "circle.service.consul.\n");
    let _held: Vec<_> = lab.netns("s1").run(|| (0..140).map(|_| std::net::TcpStream::connect("10.0.4.1:53")).collect());
    assert_eq!(dig(&["+tcp", "-b", "10.200.0.1", "named.service.consul"]), expected);
}

#[test]
#[ignore = "long: waits for several queries"]
fn a_consul_agent_is_queried_with_a_token_over_tls() {
    let lab = Lab::up(1);
    let file = |name: &str| lab.files().join(name).display().to_string();
    for role in ["agent", "client"] {
        let (certificate, key) = wire::certificates::site::self_signed(&format!("{role}.dc1.consul")).unwrap();
        std::fs::write(file(&format!("{role}.crt")), &certificate).unwrap();
        std::fs::write(file(&format!("{role}.pem")), certificate + &key).unwrap();
    }
    let argv = ["/usr/sbin/haproxy", "-db", "-f", "FILES/secured.cfg"];
    let _agent = start(&lab, &argv, ConfigFile { name: "secured.cfg", text: include_str!("secured.cfg") });
    let add = |address: &str, authority: &str| {
        let flags = "--engine consul --agent https://10.200.0.1:8501 --tls-server-name agent.dc1.consul --token-secret token --client-secret client";
        lab.roost(&[vec!["addep", "s1", address, "--ca-file", &file(authority)], flags.split(' ').collect()].concat())
    };
    lab.ok(&["secret", "add", "client", &file("client.pem")]);
    assert!(add("10.0.1.10", "agent.crt").assert_code(3).stderr.contains("no secret token"));
    lab.command(&["secret", "add", "token", "-"]).stdin("wrong").run().assert_code(0);
    assert!(add("10.0.1.10", "agent.pem").assert_code(2).stderr.contains("private key"));
    add("10.0.1.11", "client.crt").assert_code(0);
    add("10.0.1.10", "agent.crt").assert_code(0);
    for (endpoint, why) in [("consul-11", "invalid peer certificate"), ("consul-10", "ACL not found")] {
        eventually(TIMEOUT, why, || lab.ok(&["logs", endpoint]).to_string().contains(why));
    }
    lab.command(&["secret", "set", "token", "-"]).stdin("sesame\n").run().assert_code(0);
    eventually(TIMEOUT, "its service is found here", || lab.dig("s1", "db.consul") == [Ipv4Addr::new(192, 0, 2, 7)]);
    assert!(!lab.ok(&["inspect", "consul-10"]).stdout.contains("sesame"));
    lab.fails(&["secret", "delete", "token"], 4);
}
