//! Tests the built-in catalogue's apps, with images built from Debian packages.

use super::*;

/// The form data that a user submits on WordPress's installation page.
const INSTALL_FORM: &str = "weblog_title=Birds+of+the+town&user_name=admin&admin_password=Correct-Horse-9&admin_password2=Correct-Horse-9&pw_weak=1&\
     admin_email=admin%40blog.example&blog_public=0&Submit=Install+WordPress&language=";

/// All apps are tested in one cluster, so that their common base system is built only once.
#[test]
#[ignore = "long: downloads and installs the packages of every app"]
fn apps_from_packages_are_installed_answer_and_keep_their_data() {
    let lab = Lab::up(2);
    wordpress_keeps_its_data(&lab);
    PACKAGED.iter().for_each(|one| install_and_check(&lab, one));
}

#[test]
#[ignore = "long: installs packages"]
fn a_small_app_from_packages_is_installed_and_answers() {
    install_and_check(&Lab::up(2), PACKAGED.iter().find(|(app, ..)| *app == "memcached").unwrap());
}

fn wordpress_keeps_its_data(lab: &Lab) {
    let words = ["get", "wordpress", "blog", "-u", "blog.example", "--from", "packages"];
    let got = lab.command(&words).timeout(BUILD_TIMEOUT).run().assert_code(0);
    assert_ne!(server_of(lab, "blog"), server_of(lab, "blog-db"), "{got}");
    let first = fetch_page(lab, "s2", ("blog.example", "/wp-admin/install.php")).assert_code(0);
    assert!(first.stdout.contains("WordPress"), "{first}");
    let address = lab.dig("s1", "blog.example")[0];
    let resolve = format!("blog.example:80:{address}");
    let url = "http://blog.example/wp-admin/install.php?step=2";
    let install = ["curl", "-sS", "--fail", "--max-time", "60", "--resolve", &resolve, "--data", INSTALL_FORM, url];
    let installed = lab.exec_on(OUTSIDE, &install).timeout(TIMEOUT * 2).run().assert_code(0);
    assert!(installed.stdout.contains("Success!"), "{installed}");
    for server in lab.servers() {
        let shown = fetch_page(lab, &server, ("blog.example", "/")).assert_code(0);
        assert!(shown.stdout.contains("Birds of the town"), "{shown}");
    }
    // After a promotion the current data is on the other server, while stale data remains on the original one.
    let other = server_of(lab, "blog");
    for line in [&["replica", "blog-db", other.as_str()][..], &["stop", "blog-db"], &["promote", "blog-db"]] {
        lab.command(&[&["db"], line].concat()).timeout(TIMEOUT * 2).run().assert_code(0);
    }
    let changed = lab.roost(&["db", "password", "blog-db", "blog", "--dry-run"]).assert_code(2);
    assert!(changed.stdout.contains("container blog gets the new password of blog"), "{changed}");
    let homes = [other.clone(), other];
    lab.ok(&["rm", "-f", "blog"]);
    lab.ok(&["deldb", "blog-db"]);
    lab.command(&words[..3]).timeout(BUILD_TIMEOUT).run().assert_code(0);
    assert_eq!([server_of(lab, "blog"), server_of(lab, "blog-db")], homes);
    let shown = fetch_page(lab, "s2", ("blog.example", "/")).assert_code(0);
    assert!(shown.stdout.contains("Birds of the town") && shown.stdout.contains("Hello world!"), "{shown}");
    let refused = lab.fails(&["get", "wordpress", "blog"], 4);
    assert!(refused.stderr.starts_with("error: app blog is there already\n"), "{refused}");
    lab.ok(&["rm", "-f", "blog"]);
    lab.ok(&["deldb", "blog-db"]);
    lab.ok(&["apps", "delete", "blog"]);
    assert!(lab.servers().iter().all(|server| volumes(lab, server).is_empty()));
}

/// A check that an installed app works.
enum SmokeTest {
    /// The page at this path on the app's web port must contain this text.
    Page(&'static str, &'static str),
    /// This command, run in the app's container, must print this text.
    Command(&'static [&'static str], &'static str),
}
use SmokeTest::{Command as Prints, Page};

/// Each app that can be built from packages, with its extra `get` flags and its smoke test. WordPress and MariaDB are tested
/// separately.
const PACKAGED: &[(&str, &[&str], SmokeTest)] = &[
    ("nginx", &[], Page("/", "nginx runs")),
    ("httpd", &[], Page("/", "httpd runs")),
    ("haproxy", &[], Page("/", "Statistics Report")),
    ("redis", &[], Prints(&["redis-cli", "set", "a", "b"], "OK")),
    (
        "memcached",
        &[],
        Prints(
            &[
                "sh",
                "-c",
                "exec 2>&1; perl -MIO::Socket::INET -e '$s = IO::Socket::INET->new(\"127.0.0.1:11211\") or die; print $s \"version\\r\\nquit\\r\\n\"; print <$s>'",
            ],
            "VERSION 1.",
        ),
    ),
    (
        "postgresql",
        &["-s", "POSTGRES_DB=birds"],
        Prints(
            &["setpriv", "--reuid=postgres", "--clear-groups", "psql", "-c", "create table t(a int)", "birds"],
            "CREATE TABLE",
        ),
    ),
    ("mosquitto", &[], Prints(&["mosquitto_sub", "-t", "$SYS/broker/version", "-C", "1", "-W", "5"], "mosquitto version")),
    ("prometheus", &[], Page("/-/ready", "Ready")),
    ("registry", &[], Page("/v2/", "{}")),
    ("adminer", &[], Page("/", "Adminer")),
    ("dokuwiki", &[], Page("/", "DokuWiki")),
    (
        "roundcube",
        &["-s", "ROUNDCUBEMAIL_DEFAULT_HOST=ssl://mail.example", "-s", "ROUNDCUBEMAIL_SMTP_SERVER=tls://mail.example"],
        Page("/", "Roundcube Webmail"),
    ),
    (
        "keepalived",
        &[
            "-s",
            "KEEPALIVED_INTERFACE=eth0",
            "-s",
            "KEEPALIVED_VIRTUAL_IPS=10.200.0.100",
            "-s",
            "KEEPALIVED_UNICAST_PEERS=10.200.0.101",
        ],
        Prints(&["/usr/local/bin/state"], "MASTER"),
    ),
];

fn install_and_check(lab: &Lab, (app, flags, smoke_test): &(&str, &[&str], SmokeTest)) {
    let publish: &[&str] = if matches!(smoke_test, Page(..)) { &["-u", "app.example"] } else { &[] };
    // For one app, omit `--from packages`, so that `get` must fall back to packages because a sandbox cannot reach a registry.
    let by_itself = *app == "memcached";
    let from: &[&str] = if by_itself { &[] } else { &["--from", "packages"] };
    let got = lab.command(&[&["get", *app], from, *flags, publish].concat()).timeout(BUILD_TIMEOUT).run().assert_code(0);
    assert_eq!(got.stderr.contains("cannot be pulled"), by_itself, "{got}");
    eprintln!("{app} was installed in {:?}", got.elapsed);
    match smoke_test {
        Page(path, text) => {
            let shown = fetch_page(lab, "s1", ("app.example", path)).assert_code(0);
            assert!(shown.stdout.contains(text), "{app}: {shown}");
        }
        Prints(command, text) => {
            let says = || lab.roost(&[&["exec", *app, "--"], *command].concat());
            eventually(TIMEOUT, app, || says().stdout.contains(text));
        }
    }
    if *app == "dokuwiki" {
        only_the_generated_password_opens_the_wiki(lab);
    }
    lab.ok(&["rm", "-f", app]);
    lab.ok(&["apps", "delete", app]);
    assert!(lab.servers().iter().all(|server| volumes(lab, server).is_empty()), "{app}");
}

fn only_the_generated_password_opens_the_wiki(lab: &Lab) {
    let opens = |password: &str| {
        let path = format!("/doku.php?u=admin&p={password}");
        fetch_page(lab, "s1", ("app.example", &path)).stdout.contains("Logged in as")
    };
    let generated = lab.ok(&["exec", "dokuwiki", "printenv", "DOKUWIKI_ADMIN_PASSWORD"]);
    assert!(opens(generated.text()) && !opens("fix-your-debconf-settings"));
}
