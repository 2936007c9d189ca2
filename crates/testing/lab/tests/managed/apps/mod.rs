//! Tests the app store: browsing the catalogue, installing an app with its dependencies, and reinstalling it with its data.

mod check;
mod packaged;
mod previous_release;

use api::{
    cluster::app::AppRecord,
    operation::{OperationKind, OperationView},
    report::Health,
};
use lab::{Lab, OUTSIDE, Output, Rng, RootFs, TestCommand, binary, eventually, is_long};
use nix::sys::signal::Signal;
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for installing an app whose image must first be built from packages.
const BUILD_TIMEOUT: Duration = Duration::from_secs(900);

/// Builds a `roost` command that sees `files` in `/etc/roost/apps`. A private mount namespace hides them from other processes.
fn command_with(folder: &Path, files: &[(&str, &str)], args: &[&str]) -> TestCommand {
    binary_with(&binary(), folder, files, args)
}

fn binary_with(roost: &Path, folder: &Path, files: &[(&str, &str)], args: &[&str]) -> TestCommand {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    let folder = folder.join(format!("machine-{}", NEXT.fetch_add(1, Ordering::Relaxed)));
    let (upper, work) = (folder.join("upper"), folder.join("work"));
    let apps = upper.join("roost/apps");
    for made in [&apps, &work] {
        fs::create_dir_all(made).unwrap();
    }
    for (name, text) in files {
        fs::write(apps.join(name), text).unwrap();
    }
    let mount = format!("mount -t overlay apps -o lowerdir=/etc,upperdir={},workdir={} /etc", upper.display(), work.display());
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", &format!("{mount} && exec \"$@\""), "sh"]).arg(roost).args(args);
    TestCommand::new(command)
}

/// Runs a `roost` command without a cluster.
fn run_offline(args: &[&str]) -> Output {
    let mut command = Command::new(binary());
    command.args(args);
    TestCommand::new(command).env("ROOST_SOCKET", "/nowhere").run()
}

#[test]
fn the_catalogue_works_without_a_cluster() {
    let names = run_offline(&["apps", "-q"]).assert_code(0);
    assert!(names.stdout.lines().count() > 100 && names.stdout.lines().any(|name| name == "wordpress"), "{names}");
    let mail: serde_json::Value =
        serde_json::from_str(&run_offline(&["apps", "mail", "-o", "json"]).assert_code(0).stdout).unwrap();
    let mail = mail.as_array().unwrap();
    assert!(mail.iter().any(|app| app["name"] == "roundcube") && mail.iter().all(|app| app["category"] == "Mail"), "{mail:?}");
    let found = run_offline(&["search", "wiki"]).assert_code(0);
    assert!(found.stdout.lines().next().unwrap().starts_with("NAME"), "{found}");
    assert!(found.stdout.lines().any(|line| line.starts_with("dokuwiki ")), "{found}");
    assert!(run_offline(&["apps", "show", "wordpress"]).assert_code(0).stdout.contains("  docker.io/library/wordpress:"));
    let shown = run_offline(&["apps", "show", "wordpress", "-o", "yaml"]).assert_code(0);
    for fact in ["image: docker.io/library/wordpress:", "WORDPRESS_DB_HOST", "- mysql", "licence: GPL-2.0-or-later"] {
        assert!(shown.stdout.contains(fact), "{fact}: {shown}");
    }
    for (args, code, says) in [
        (&["apps", "weather"][..], 3, "error: no category weather"),
        (&["search", "qqqqq"], 3, "error: no app has qqqqq in its name, category or summary"),
        (&["apps", "show", "wordpres"], 3, "error: there is no app wordpres (did you mean wordpress?)"),
        (&["apps", "got"], 8, "error: "),
    ] {
        let out = run_offline(args).assert_code(code);
        assert!(out.stderr.starts_with(says), "{out}");
    }
}

/// A catalogue entry for a BusyBox test app that needs a Redis database.
const NOTES: &str = r#"title = "Notes"
summary = "Notes in a file, for tests"
category = "Test"
home = "https://notes.example.org"
licence = "MIT"
image = "test/tiny:1"
web = 8080
ports = ["8080"]
volumes = ["/data"]
known = "made up"
notes = "for tests only"
command = ["/bin/sh", "-c", "echo $TOKEN >> /data/tokens; echo $STORE_URL > /data/store; echo $GREETING > /data/index.html; exec httpd -f -p 8080 -h /data"]

[database]
engines = ["redis"]

[settings.STORE_URL]
value = "${database.url}"

[settings.GREETING]
value = "hello from ${name}"
about = "What it says"

[settings.TOKEN]
secret = 24
about = "Opens it"

[settings.FAIL]
optional = true

[check]
http = "/"
"#;

/// A catalogue entry that overrides the built-in `redis` with a BusyBox stand-in.
const FAKE_REDIS: &str = r#"title = "Redis"
summary = "A store in a file, for tests"
category = "Test"
home = "https://store.example.org"
licence = "MIT"
image = "test/tiny:1"
ports = ["6379"]
volumes = ["/data"]
known = "made up"
command = ["/bin/sh", "-c", "echo $PASSWORD >> /data/passwords; exec httpd -f -p 6379 -h /data"]

[settings.PASSWORD]
secret = 20

[serves]
engine = "redis"
port = 6379
password = "PASSWORD"

[check]
tcp = 6379
"#;

#[test]
fn an_invalid_custom_entry_is_rejected_with_its_line_number() {
    let folder = tempfile::tempdir().unwrap();
    let wrong = NOTES.replace("ports = [\"8080\"]", "ports = [\"8080\", \"70000\"]");
    for args in [&["apps"][..], &["search", "notes"], &["get", "notes"]] {
        let out =
            command_with(folder.path(), &[("notes.toml", &wrong)], args).env("ROOST_SOCKET", "/nowhere").run().assert_code(2);
        assert_eq!(out.stderr, "error: /etc/roost/apps/notes.toml, line 8: port 70000 is not a port: 1 to 65535\n", "{out}");
    }
    let out = command_with(folder.path(), &[("notes.toml", NOTES)], &["apps", "test", "-q"]).run().assert_code(0);
    assert_eq!(out.stdout, "notes\n");
}

/// A cluster whose client has the catalogue entries `NOTES` and `FAKE_REDIS`.
struct Fixture {
    lab: Lab,
}

impl Fixture {
    fn up(servers: u16) -> Self {
        let lab = Lab::up(servers);
        let archive = lab.files().join("tiny.tar");
        RootFs::tiny().file("data/first", "the image's\n").write(&archive);
        lab.ok(&["image", "import", &archive.display().to_string(), "--name", "test/tiny:1"]);
        Self { lab }
    }

    fn command(&self, args: &[&str]) -> TestCommand {
        let command = command_with(self.lab.files(), &[("notes.toml", NOTES), ("redis.toml", FAKE_REDIS)], args);
        command.env("ROOST_SOCKET", &self.lab.socket("s1").display().to_string())
    }

    fn assert_rejected(&self, args: &[&str], code: i32, message: &str) {
        let out = self.command(args).run().assert_code(code);
        let sentence = format!("error: {message}");
        assert!(out.stderr.lines().any(|line| line.starts_with(&sentence)), "{message}: {out}");
    }

    /// Returns the names of the volumes on a server.
    fn volumes(&self, server: &str) -> BTreeSet<String> {
        volumes(&self.lab, server)
    }

    /// Reads a file from a volume, which must exist on exactly one server.
    fn read_file(&self, volume: &str, file: &str) -> String {
        let place = |server: &String| self.lab.server_dir(server).join("lib/agent/volumes").join(volume).join(file);
        let found: Vec<PathBuf> = self.lab.servers().iter().map(place).filter(|path| path.exists()).collect();
        assert_eq!(found.len(), 1, "{volume}/{file} is on {found:?}");
        fs::read_to_string(&found[0]).unwrap()
    }
}

fn volumes(lab: &Lab, server: &str) -> BTreeSet<String> {
    let found = fs::read_dir(lab.server_dir(server).join("lib/agent/volumes")).into_iter().flatten().flatten();
    found.map(|entry| entry.file_name().into_string().unwrap()).filter(|name| name != ".trash").collect()
}

/// Returns all containers except the web server that apps share.
fn app_containers(lab: &Lab) -> Vec<api::view::ContainerView> {
    lab.containers().into_iter().filter(|one| one.name != "nginx1").collect()
}

/// Returns the name of the server that a container is placed on.
fn server_of(lab: &Lab, name: &str) -> String {
    lab.container(name).server.unwrap().to_string()
}

/// Fetches a page from the external client, resolving `host` with the DNS server of the server `resolver`.
fn fetch_page(lab: &Lab, resolver: &str, (host, path): (&str, &str)) -> Output {
    let address = lab.dig(resolver, host).first().copied().unwrap_or_else(|| panic!("{resolver} does not resolve {host}"));
    let resolve = format!("{host}:80:{address}");
    let url = format!("http://{host}{path}");
    lab.exec_on(OUTSIDE, &["curl", "-sS", "--fail", "--location", "--max-time", "20", "--resolve", &resolve, &url]).run()
}

#[test]
fn an_app_is_installed_with_its_database_and_reinstalled_with_its_data() {
    let store = Fixture::up(2);
    let lab = &store.lab;
    lab.import_app_image("nginx");
    let dry = store.command(&["get", "notes", "-u", "notes.example", "--dry-run"]).run().assert_code(2);
    assert_eq!(dry.stdout, "make container notes-db (redis)\nmake container notes (notes)\n");
    assert!(lab.containers().is_empty());

    let got = store.command(&["get", "notes", "-u", "notes.example", "-o", "json"]).run().assert_code(0);
    let shown: serde_json::Value = serde_json::from_str(&got.stdout).unwrap();
    let token = shown["secrets"]["TOKEN"].as_str().unwrap().to_owned();
    assert_eq!((shown["url"].as_str(), shown["notes"].as_str()), (Some("http://notes.example"), Some("for tests only")));
    assert_ne!(server_of(lab, "notes"), server_of(lab, "notes-db"), "{got}");
    for server in ["s1", "s2"] {
        assert_eq!(fetch_page(lab, server, ("notes.example", "/")).assert_code(0).text(), "hello from notes");
    }
    let password = store.read_file("notes-db.data", "passwords").trim().to_owned();
    assert_eq!(store.read_file("notes.data", "store").trim(), format!("redis://:{password}@notes-db.internal:6379/"));
    assert_eq!(store.read_file("notes.data", "first"), "the image's\n", "a new volume is filled from the image");
    lab.ok(&["exec", "notes", "--", "/bin/sh", "-c", "echo mine > /data/first"]);
    assert_secrets_not_leaked(lab, &[&token, &password]);
    check_installed_app(&store);

    let homes = [server_of(lab, "notes"), server_of(lab, "notes-db")];
    lab.ok(&["rm", "-f", "notes", "notes-db"]);
    assert!(lab.dig("s1", "notes.example").is_empty());
    let again = store.command(&["get", "notes", "-s", "GREETING=back"]).run().assert_code(0);
    assert!(!again.stdout.contains(&token) && again.stdout.contains("url: http://notes.example"), "{again}");
    assert_eq!([server_of(lab, "notes"), server_of(lab, "notes-db")], homes);
    assert_eq!(fetch_page(lab, "s2", ("notes.example", "/")).assert_code(0).text(), "back");
    assert_eq!(store.read_file("notes.data", "tokens"), format!("{token}\n{token}\n"));
    assert_eq!(store.read_file("notes.data", "first"), "mine\n");
    assert_eq!(store.read_file("notes-db.data", "passwords"), format!("{password}\n{password}\n"));

    // If only the app's own container was removed, reinstalling leaves its database container unchanged.
    let before = lab.container("notes-db").id;
    lab.ok(&["rm", "-f", "notes"]);
    store.command(&["get", "notes"]).run().assert_code(0);
    assert_eq!(lab.container("notes-db").id, before);

    let out = lab.fails(&["apps", "delete", "notes"], 4);
    assert!(out.stderr.starts_with("error: app notes has a container notes-db\n"), "{out}");
    lab.ok(&["rm", "-f", "notes", "notes-db"]);
    lab.ok(&["apps", "delete", "notes"]);
    assert_eq!(lab.get::<Vec<AppRecord>>(&["apps", "got"]), Vec::new());
    for server in ["s1", "s2"] {
        assert_eq!(store.volumes(server), BTreeSet::new());
    }
}

fn check_installed_app(store: &Fixture) {
    let lab = &store.lab;
    store.assert_rejected(&["get", "notes"], 4, "app notes is there already");
    store.assert_rejected(
        &["get", "notes", "mine", "-u", "notes.example"],
        4,
        "host name notes.example points to container notes already",
    );
    assert_eq!(app_containers(lab).len(), 2);
    let got: Vec<AppRecord> = lab.get(&["apps", "got"]);
    assert!(got.len() == 1 && got[0].parts.iter().all(|part| part.secrets.is_empty()), "{got:?}");
    let shown = lab.ok(&["apps", "got", "notes"]);
    assert!(!shown.stdout.contains("TOKEN"), "{shown}");
    assert!(lab.ok(&["apps", "got", "notes", "--secrets"]).stdout.contains("TOKEN"));
    // Only the app's own host name resolves, and the app can also be reached under that name from inside a container.
    assert!(lab.dig("s1", "other.example").is_empty());
    let inside = lab.ok(&["run", "--rm", "test/tiny:1", "--", "/bin/wget", "-q", "-O", "-", "http://notes.example/"]);
    assert_eq!(inside.text(), "hello from notes");
    // A second app shares the web server's address, and deleting that app removes its site.
    store.command(&["get", "notes", "safe", "-u", "safe.example", "--https", "-s", "GREETING=safe"]).run().assert_code(0);
    let to = format!("::{}:", lab.dig("s1", "notes.example")[0]);
    assert_eq!(
        lab.exec_on(OUTSIDE, &["curl", "-sSk", "--connect-to", &to, "https://safe.example"]).run().assert_code(0).text(),
        "safe"
    );
    lab.ok(&["rm", "-f", "safe", "safe-db"]);
    lab.ok(&["apps", "delete", "safe"]);
    assert_eq!(lab.ok(&["listapps", "nginx1", "-q"]).text(), "http://notes.example");
}

/// Asserts that the secrets appear in no event, `show` output, log or process argument.
fn assert_secrets_not_leaked(lab: &Lab, secrets: &[&str]) {
    let mut seen = vec![("events".to_owned(), lab.ok(&["events"]).stdout)];
    for word in ["notes", "notes-db"] {
        seen.push((format!("show {word}"), lab.ok(&["show", word, "-o", "json"]).stdout));
        seen.push((format!("logs {word}"), lab.ok(&["logs", word]).stdout));
    }
    for server in lab.servers() {
        for log in fs::read_dir(lab.server_dir(&server).join("lib/log")).unwrap().flatten() {
            seen.push((log.path().display().to_string(), fs::read_to_string(log.path()).unwrap_or_default()));
        }
        let argv = |process: lab::Process| (format!("arguments of {}", process.pid), process.argv.join(" "));
        seen.extend(lab.processes(&server).into_iter().map(argv));
    }
    for secret in secrets {
        let told: Vec<_> = seen.iter().filter(|(_, text)| text.contains(secret)).map(|(place, _)| place).collect();
        assert!(told.is_empty(), "a secret appears in {told:?}");
    }
}

#[test]
fn an_invalid_or_failed_get_leaves_nothing() {
    let store = Fixture::up(1);
    let lab = &store.lab;
    for (args, code, says) in [
        (&["get", "notess"][..], 3, "there is no app notess (did you mean notes?)"),
        (&["get", "notes", "Bad"], 2, "\"Bad\""),
        (&["get", "notes", "-s", "TOKN=x"], 2, "notes has no setting TOKN (did you mean TOKEN?)"),
        (&["get", "notes", "-u", "a.example/notes"], 2, "a.example/notes is not served: an app gets a whole host name"),
        (&["get", "notes", "-u", "https://a.example"], 2, "https://a.example is not served: apps answer HTTP only"),
        (&["get", "notes", "-u", "a b"], 2, "\"a b\" is not an address"),
        (&["get", "notes", "-u", "blog"], 2, "\"blog\" is not a host name"),
        (&["get", "redis", "-u", "a.example"], 2, "redis does not serve HTTP: leave -u out"),
        (&["get", "notes", "--database", "oracle"], 2, "\"oracle\" is not a kind of database"),
        (&["get", "notes", "--database", "mysql"], 2, "notes cannot use mysql: redis"),
        (&["get", "notes", "--from", "packages"], 2, "notes cannot be built from packages"),
        (&["get", "notes", "--server", "s9"], 3, "no server s9"),
        (&["get", "notes", "-u", "a.internal"], 2, "a.internal is in the cluster's own domain internal"),
        (&["get", "ghost"], 2, "ghost needs its public address"),
    ] {
        store.assert_rejected(args, code, says);
        assert!(lab.containers().is_empty(), "{args:?}");
        assert_eq!(lab.get::<Vec<AppRecord>>(&["apps", "got"]), Vec::new(), "{args:?}");
        assert_eq!(store.volumes("s1"), BTreeSet::new(), "{args:?}");
    }
    // This app fails after its database has been created.
    let ends = NOTES.replace("exec httpd -f -p 8080 -h /data", "exit 3");
    let broken = || {
        let command = command_with(lab.files(), &[("notes.toml", &ends), ("redis.toml", FAKE_REDIS)], &["get", "notes"]);
        command.env("ROOST_SOCKET", &lab.socket("s1").display().to_string()).run().assert_code(1)
    };
    let out = broken();
    assert!(out.stderr.contains("error: notes ended with exit code 3\n"), "{out}");
    assert!(out.stderr.contains("what had been made of it was removed again"), "{out}");
    assert!(lab.containers().is_empty());
    assert_eq!(lab.get::<Vec<AppRecord>>(&["apps", "got"]), Vec::new());
    assert_eq!(store.volumes("s1"), BTreeSet::new());
    // The app and its database share the only server. A failed reinstall keeps the existing data.
    store.command(&["get", "notes"]).run().assert_code(0);
    lab.ok(&["rm", "-f", "notes"]);
    broken();
    assert_eq!(store.volumes("s1"), ["notes-db.data", "notes.data"].map(str::to_owned).into());
    store.command(&["get", "notes"]).run().assert_code(0);
    assert_eq!(store.read_file("notes.data", "index.html").trim(), "hello from notes");
}

#[test]
fn an_interrupted_get_is_rolled_back() {
    let store = Fixture::up(1);
    let lab = &store.lab;
    let slow = NOTES.replace("exec httpd", "trap exit TERM; sleep 600 & wait; exec httpd");
    for signal in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP] {
        let command = command_with(lab.files(), &[("notes.toml", &slow), ("redis.toml", FAKE_REDIS)], &["get", "notes"]);
        let getting = command.env("ROOST_SOCKET", &lab.socket("s1").display().to_string()).start();
        eventually(TIMEOUT, "the app's container is created", || lab.containers().iter().any(|one| one.name == "notes"));
        getting.signal(signal);
        let out = getting.wait(TIMEOUT).assert_code(1);
        let says = "error: getting notes was interrupted\n  what had been made of it was removed again\n";
        assert!(out.stderr.ends_with(says), "{signal}: {out}");
        assert!(lab.containers().is_empty(), "{signal}");
        assert_eq!(lab.get::<Vec<AppRecord>>(&["apps", "got"]), Vec::new(), "{signal}");
        assert_eq!(store.volumes("s1"), BTreeSet::new(), "{signal}");
    }
}

#[test]
fn concurrent_gets_install_one_app() {
    let store = Fixture::up(1);
    let all: Vec<_> = (0..3).map(|_| store.command(&["get", "notes"]).start()).collect();
    let outs: Vec<Output> = all.into_iter().map(|one| one.wait(TIMEOUT)).collect();
    let codes: Vec<i32> = outs.iter().map(|out| out.code).collect();
    assert_eq!(codes.iter().filter(|code| **code == 0).count(), 1, "{codes:?} {outs:?}");
    assert_eq!(codes.iter().filter(|code| **code == 4).count(), 2, "{codes:?} {outs:?}");
    assert_eq!(store.read_file("notes.data", "index.html").trim(), "hello from notes");
    let password = store.read_file("notes-db.data", "passwords").trim().to_owned();
    assert!(store.read_file("notes.data", "store").contains(&password));
}

/// Returns whether the app is fully installed: both containers are healthy and its page loads.
fn is_fully_installed(lab: &Lab) -> bool {
    let all = app_containers(lab);
    all.len() == 2
        && all.iter().all(|one| one.health == Some(Health::Healthy))
        && fetch_page(lab, "s1", ("notes.example", "/")).code == 0
}

#[test]
fn killing_the_manager_or_client_never_leaves_a_partial_app() {
    let store = Fixture::up(1);
    let lab = &store.lab;
    lab.import_app_image("nginx");
    let (managers, people) = if is_long() { (20, 10) } else { (4, 3) };
    let mut rng = Rng(12);
    for round in 0..managers + people {
        let getting = store.command(&["get", "notes", "-u", "notes.example"]).start();
        std::thread::sleep(Duration::from_millis(rng.next_below(900)));
        if round < managers {
            lab.roost_process("s1", "manager").unwrap().signal(Signal::SIGKILL);
        } else {
            getting.signal(Signal::SIGKILL);
        }
        let out = getting.wait(TIMEOUT);
        let (mut gone, got) = (false, || lab.get::<Vec<AppRecord>>(&["apps", "got"]).len());
        // The commit that creates the app may be under way when the client dies.
        let is_installing = |one: &OperationView| one.kind == OperationKind::AppInstall && !one.state.is_finished();
        let is_idle = || !lab.get::<Vec<OperationView>>(&["operation", "list"]).iter().any(is_installing);
        eventually(TIMEOUT, "the app is fully installed or removed", || {
            gone = lab.roost(&["apps", "got", "-q"]).code == 0 && is_idle() && got() == 0 && app_containers(lab).is_empty();
            gone || is_fully_installed(lab)
        });
        assert!(round >= managers || gone == (out.code != 0), "{out}");
        if !gone {
            store.assert_rejected(&["get", "notes"], 4, "app notes is there already");
            lab.ok(&["rm", "-f", "notes", "notes-db"]);
            lab.ok(&["apps", "delete", "notes"]);
        }
        assert_eq!(store.volumes("s1"), BTreeSet::new(), "round {round}");
        assert_eq!(lab.roost(&["listapps", "nginx1", "-q"]).stdout, "", "round {round}");
    }
    store.command(&["get", "notes"]).run().assert_code(0);
}
