//! Tests the commands that a new user tries first: `show` and `stats` with the name of any resource, a container name with a
//! server prefix such as `s2:web`, and commands known from other tools.

use super::harness::{Lab, fails, ok, with_tiny};

/// Returns the value that `show` prints next to `label`.
#[track_caller]
fn field(text: &str, label: &str) -> String {
    let value = text.lines().find_map(|line| line.trim_start().strip_prefix(label)?.strip_prefix("  "));
    value.unwrap_or_else(|| panic!("no {label} in:\n{text}")).trim().to_owned()
}

#[test]
fn show_stats_and_run_take_the_names_that_users_type() {
    with_tiny(2, |lab| {
        ok(lab, "network add blue");
        ok(
            lab,
            "run s2:one --network blue -d --memory 64M tiny -v data:/d -e PASSWORD=hunter2 --stop-timeout 90 -- /bin/sleep 600",
        );
        ok(lab, "job add tiny 2 --name web -s spread --stop-timeout 0 -- /bin/sleep 600");
        a_server_prefix_is_not_parsed_as_an_image(lab);
        every_kind_is_shown_as_text(lab);
        stats_take_jobs_and_servers(lab);
        fails(lab, "get pods", 3, "roost ls");
        fails(lab, "service rm web", 3, "roost job delete");
        fails(lab, "rollout status deployment/web", 2, "roost job show");
    });
}

fn a_server_prefix_is_not_parsed_as_an_image(lab: &Lab) {
    let one = lab.container("one");
    assert_eq!((one.server.unwrap().as_str(), one.image.as_str()), ("s2", "tiny"));
    assert!(ok(lab, "inspect one").stdout.contains("\"blue\""));
    ok(lab, "create s1:three --pull never --memory=32M tiny");
    fails(lab, "run s1:four --network blue", 2, "IMAGE is missing");
    fails(lab, "run s1:four --netwrk blue tiny", 2, "did you mean --network");
}

fn every_kind_is_shown_as_text(lab: &Lab) {
    let one = ok(lab, "show one").stdout;
    assert_eq!([field(&one, "memory"), field(&one, "stop grace"), field(&one, "command")], ["64M", "90s", "/bin/sleep 600"]);
    assert!(field(&one, "created").ends_with(" UTC") && !one.contains("hunter2"), "{one}");
    let web = ok(lab, "show web").stdout;
    assert!(field(&web, "count") == "2" && web.contains("\nweb/2 "), "{web}");
    lab.command(&["secret", "add", "token"]).stdin("hunter2").run().assert_code(0);
    lab.command(&["config", "add", "motd"]).stdin("hello\n").run().assert_code(0);
    for (kind, name) in [("server", "s2"), ("network", "blue"), ("volume", "data"), ("secret", "token"), ("config", "motd")] {
        for line in [format!("show {name}"), format!("{kind} show {name}")] {
            let text = ok(lab, &line).stdout;
            assert_eq!(field(&text, "name"), name, "{line}");
            assert!(!text.contains("null") && !text.contains("hunter2"), "{text}");
            assert!(ok(lab, &format!("{line} -o yaml")).stdout.contains(&format!("name: {name}\n")), "{line}");
        }
    }
}

fn stats_take_jobs_and_servers(lab: &Lab) {
    let names = |line: &str| ok(lab, &format!("stats -q --sort name {line}")).stdout.lines().collect::<Vec<_>>().join(" ");
    assert_eq!(names("web"), "web/1 web/2");
    assert_eq!(names("web --since 1h"), "web/1 web/2");
    assert_eq!(names("s2:one web/2"), "one web/2");
    assert!(names("s2:").starts_with("one web/"));
    assert_eq!(names("three"), "");
    fails(lab, "stats wbe", 3, "did you mean web");
    fails(lab, "stats s9:", 3, "no server s9");
    ok(lab, "job scale web 0");
    assert_eq!(names("web --since 1h"), "");
    ok(lab, "kill one");
}
