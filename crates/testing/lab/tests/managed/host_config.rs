//! Tests Roost on servers whose NSS modules, apt sources and apt settings differ from those of the build machine.

use crate::{TIMEOUT, certificate, file, ok, words};
use lab::{Lab, Output, TestCommand, eventually};
use nix::sys::signal::Signal;
use std::{fs, net::TcpListener, process::Command, time::Duration};

/// The timeout for building an image from packages.
const BUILD_TIMEOUT: Duration = Duration::from_secs(900);
const BASE: &str = "packages/debian:trixie";

/// An NSS module that appends the name of each program that loads it to the file `MARKS`.
const MODULE: &str = r#"
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
__attribute__((constructor)) static void mark(void) {
    FILE *marks = fopen(MARKS, "a");
    fprintf(marks, "%s\n", program_invocation_short_name);
    fclose(marks);
}
"#;

/// Runs a script on s1, in the lab's directory. Any mounts that it creates are visible only on s1.
#[track_caller]
fn on_server(lab: &Lab, script: &str) -> Output {
    lab.exec_on("s1", &["sh", "-ec", &format!("cd {}\n{script}", lab.files().display())]).timeout(TIMEOUT).run().assert_code(0)
}

#[test]
fn no_nss_module_is_loaded_and_the_names_of_this_machine_resolve() {
    let lab = &Lab::up(1);
    fs::write(file(lab, "module.c"), MODULE).unwrap();
    on_server(
        lab,
        r#"mkdir lib; gcc -shared -fPIC -DMARKS="\"$PWD/marks\"" -Wl,-soname,libnss_marker.so.2 -o lib/libnss_marker.so.2 module.c
        ldconfig -i -X -C ld.so.cache "$PWD/lib"
        for database in hosts passwd group initgroups services; do echo "$database: marker files"; done > nsswitch.conf
        echo 'nameserver 127.0.0.1' > resolv.conf; echo '127.0.0.9 listed.localhost' > hosts
        for file in ld.so.cache nsswitch.conf resolv.conf hosts; do mount --bind $file /etc/$file; done
        getent hosts listed.localhost"#,
    );
    let own = on_server(lab, "uname -n").text().to_owned();
    let names =
        [("localhost", "127.0.0.1"), ("Registry.localhost", "127.0.0.1"), ("listed.localhost", "127.0.0.9"), (&own, "0.0.0.0")];
    for (name, address) in names {
        let listener = lab.netns("s1").run(|| TcpListener::bind((address, 0)).unwrap());
        listener.set_nonblocking(true).unwrap();
        let image = format!("{name}:{}/x:1", listener.local_addr().unwrap().port());
        let _pull = lab.command(&["image", "pull", &image]).start();
        eventually(TIMEOUT, &format!("the agent connects to {name}"), || listener.accept().is_ok());
    }
    // Without `HOME`, the client looks up its home directory in the user database, which must not load NSS modules either.
    on_server(lab, &format!("env -u HOME {} ls", lab::binary().display()));
    let marks = fs::read_to_string(file(lab, "marks")).unwrap();
    assert!(marks.contains("getent") && !marks.contains("roost"), "{marks}");
}

#[test]
fn the_daemon_logs_the_signal_that_ended_a_process() {
    let lab = &Lab::up(1);
    lab.roost_process("s1", "agent").unwrap().signal(Signal::SIGUSR2);
    eventually(TIMEOUT, "the log names the signal", || {
        let logs = ["console.log", "lib/log/daemon.log"]
            .map(|log| fs::read_to_string(lab.server_dir("s1").join(log)).unwrap_or_default());
        logs.concat().lines().any(|line| line.contains("agent") && line.contains("SIGUSR2"))
    });
}

/// Starts `mirror.py`, and configures s1 like a Debian 13 cloud server that can reach only this mirror, through a proxy. The
/// server also gets a third-party apt source.
fn start_proxied_mirror(lab: &Lab) -> lab::Background {
    let [certificate, key] = certificate(lab, "mirror", "DNS:mirror.example.org");
    let upstream =
        on_server(lab, "apt-get indextargets --no-release-info --format '$(RELEASE) $(REPO_URI)' 'Component: main'").stdout;
    let upstream = upstream.lines().filter_map(|line| line.split_once(' ')).find(|(suite, _)| !suite.contains('-')).unwrap().1;
    let mut python = Command::new("python3");
    python.args([concat!(env!("CARGO_MANIFEST_DIR"), "/tests/managed/mirror.py"), upstream, &certificate, &key]);
    python.arg(format!("/proc/{}/ns/net", lab.init_pid("s1")));
    let mirror = TestCommand::new(python).start();
    eventually(TIMEOUT, "the proxy listens", || mirror.stdout().contains("listening"));
    // The script's last line disables the tests' cache of base systems.
    let script = r#"mkdir -p apt/sources.list.d apt/apt.conf.d apt/auth.conf.d vendor empty
        printf 'https://down.example.org/debian\nhttps://mirror.example.org/debian\n' > apt/mirrors
        printf 'Types: deb\nURIs: mirror+file:///etc/apt/mirrors\nSuites: trixie trixie-updates\nComponents: main\n' > apt/sources.list.d/a.sources
        echo 'Signed-By: /usr/share/keyrings/debian-archive-keyring.pgp' >> apt/sources.list.d/a.sources
        printf 'Package: haproxy\nVersion: 99\nArchitecture: all\nFilename: none.deb\nSize: 1\n' > vendor/Packages
        echo "deb [trusted=yes] file:$PWD/vendor ./" > apt/sources.list
        echo 'Acquire::http::Proxy "http://user:proxy-password@127.0.0.1:3142";' > apt/apt.conf.d/proxy
        apt-config dump Acquire::Check-Valid-Until Acquire::Check-Date > apt/apt.conf.d/dates
        echo 'machine mirror.example.org login reader password mirror-password' > apt/auth.conf.d/mirror.conf
        mount --bind apt /etc/apt; mount --bind mirror.crt /etc/ssl/certs/ca-certificates.crt
        mount --bind empty "$0/bin""#;
    on_server(lab, &script.replace("$0", lab::image_cache().to_str().unwrap()));
    lab.remove_outer_network("s1");
    mirror
}

#[test]
#[ignore = "long: a base system and a balancer are made from packages"]
fn a_balancer_is_made_through_a_proxy_and_a_broken_base_is_replaced() {
    let lab = &Lab::up(1);
    let mirror = start_proxied_mirror(lab);
    ok(lab, &format!("tag probe {BASE}"));
    let made = lab.command(&words("addlb haproxy s1 -n lb")).timeout(BUILD_TIMEOUT).run().assert_code(0);
    assert!(made.stderr.contains("cannot install packages, so it is made again"), "{made}");

    let inside = |script: &str| lab.ok(&["exec", "lb", "sh", "-c", script]).stdout;
    let wanted = "deb https://mirror.example.org/debian trixie main\ndeb https://mirror.example.org/debian trixie-updates main\n";
    assert_eq!(inside("cat /etc/apt/sources.list.d/*"), wanted);
    assert!(inside("haproxy -v; test -s /etc/ssl/certs/ca-certificates.crt").contains("version 3.0"));
    assert_eq!(inside("grep -rlsE '(proxy|mirror)-password' /etc /var /run /root /tmp || true"), "");
    assert!(!made.to_string().contains("-password"), "{made}");

    // A user's Dockerfile cannot mount the secret that holds the server's apt settings.
    let dockerfile = "FROM probe\nRUN --mount=type=secret,id=roost-server-apt.0 test ! -e /run/roost-apt\n";
    lab.command(&words("build - -t curious")).stdin(dockerfile).timeout(TIMEOUT).run().assert_code(0);

    drop(mirror);
    let failed = lab.command(&words("addws s1")).timeout(BUILD_TIMEOUT).run().assert_code(1);
    assert!(failed.stderr.contains("default mirror") && !failed.to_string().contains("-password"), "{failed}");
    assert!(!ok(lab, "images -q").stdout.contains(BASE));
}
