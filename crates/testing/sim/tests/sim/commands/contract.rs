//! Tests the command line's stable contract: output formats, dry runs, one-word and two-word command forms (`addjob` and
//! `job add`), and help.

use super::harness::{Lab, Output, TIMEOUT, eventually, fails, ok, up, with_tiny, words};
use api::cluster::server::Liveness;
use serde_json::Value;
use std::collections::BTreeSet;

/// Runs a test on two servers with the image `tiny`, a container `one` on s1 with a published port, and a job `front` with two
/// instances.
fn populated_lab(body: impl FnOnce(&Lab) + Send + 'static) {
    with_tiny(2, |lab| {
        ok(lab, "run -d s1:one tiny -p 8080:80 -- /bin/httpd -f -p 80 -h /www");
        ok(lab, "addjob tiny 2 --name front -p 9000:80 -s spread --stop-timeout 0 -- /bin/httpd -f -p 80 -h /www");
        body(lab);
    });
}

#[test]
fn every_list_is_json_with_the_fields_of_the_contract() {
    populated_lab(|lab| {
        lab.ok(&["token", "create"]);
        lab.print("one", "served");
        let container = "address checked created diagnosis digest exit_code health id image job kind labels limits limits_in_force message metadata name phase pid publish restarts revision server slot started state wanted";
        let table = [
            ("ls", format!("{container} cpu_seconds memory")),
            ("listjobs", "completed count created deleting diagnosis healthy history instances metadata name placement revision rollout running template update waiting".to_owned()),
            ("image list", "config created digest metadata name size".to_owned()),
            (
                "server list",
                "address draining facts instances joined key_fingerprint labels liveness manager mesh metadata name number problems reserved_cpu reserved_memory subnet usage"
                    .to_owned(),
            ),
            ("token list", "expires id metadata uses_left".to_owned()),
            ("publish --list", "container port protocol server to".to_owned()),
            ("stats", "at cpu_micros cpu_percent memory memory_limit name pids received sent server starved".to_owned()),
        ];
        for (line, fields) in table {
            let rows = lab.json(&words(line));
            let first = rows.as_array().and_then(|rows| rows.first()).and_then(Value::as_object);
            let found: BTreeSet<&str> = first.unwrap_or_else(|| panic!("{line}: {rows}")).keys().map(String::as_str).collect();
            let expected: BTreeSet<&str> = fields.split(' ').collect();
            // Fields may be added but never removed.
            assert!(expected.is_subset(&found), "{line}: without {:?}", expected.difference(&found));
            assert!(found.is_subset(&expected), "{line}: not in this contract yet: {:?}", found.difference(&expected));
        }
        for line in
            ["show one", "show front/1", "show front", "showjob front", "server show s1", "image show tiny", "why one", "version"]
        {
            assert!(lab.json(&words(line)).is_object(), "{line}");
        }
        for line in ["events -o json", "logs -o json one"] {
            lab.ok(&words(line)).stdout.lines().for_each(|line| drop(serde_json::from_str::<Value>(line).unwrap()));
        }
    });
}

#[test]
fn lists_support_other_formats_filters_and_sorting() {
    populated_lab(|lab| {
        let out = |line: &str| lab.ok(&words(line)).stdout;
        assert_eq!(out("ls -q --sort name"), "front/1\nfront/2\none\n");
        assert_eq!(out("ls -o name --sort name"), out("ls -q --sort name"));
        assert_eq!(out("ls -q --filter server=s1 --filter name=one"), "one\n");
        assert_eq!(out("ls -q --filter state=stopped"), "");
        assert_eq!(out("ls s1: -q --sort name").lines().last(), Some("one"));
        assert_eq!(out("server list -q"), "s1\ns2\n");
        for resource in ["server", "job", "image", "token", "snapshot"] {
            assert_eq!(out(&format!("{resource} ls -o json")), out(&format!("{resource} list -o json")), "as in docker");
        }
        let sorted = out("server list -o csv --sort address");
        assert!(sorted.starts_with("name,state,address,subnet,role,"), "{sorted}");
        assert_eq!(sorted.lines().count(), 3);
        let csv = out("ls -o csv --filter name=one");
        let (head, row) = csv.trim().split_once('\n').unwrap();
        assert_eq!(head.split(',').count(), row.split(',').count(), "{csv}");
        assert!(row.starts_with("one,app,tiny,s1,10.0.1."), "{csv}");
        let (table, wide) = (out("ls"), out("ls -o wide"));
        assert!(table.starts_with("NAME ") && !table.contains("RESTARTS") && wide.contains("RESTARTS"), "{wide}");
        assert!(out("ls -o yaml").contains("- name: one\n"));
        assert!(out("listpubs").contains("8080"), "{}", out("listpubs"));
        assert!(!table.contains('\u{1b}'));
    });
}

#[test]
fn dry_runs_report_changes_without_applying_them() {
    populated_lab(|lab| {
        let (archive, file) = (lab.files().join("tiny.tar").display().to_string(), lab.files().join("x").display().to_string());
        std::fs::write(&archive, "tiny").unwrap();
        let token = lab.ok(&["token", "create"]).text().to_owned();
        let id = lab.json(&["token", "list"])[0]["id"].as_str().unwrap_or_default().to_owned();
        assert!(!token.is_empty());
        let state = || {
            let lists = ["listjobs", "image list", "token list", "publish --list"].map(|line| lab.json(&words(line)));
            let servers: Vec<_> = lab.server_views().into_iter().map(|server| server.spec).collect();
            (lists, lab.containers(), servers)
        };
        let before = state();
        let changes = [
            "run c1 tiny",
            "create c1 tiny",
            "stop one",
            "restart one",
            "freeze one",
            "kill one",
            "rm -f one",
            "rename one other",
            "set one --pids 99",
            "publish one 8081:80",
            "unpublish one 8080:80",
            "addjob tiny 3 --name other",
            "scalejob front 3",
            "scalejob front +1",
            "upgradejob front --env A=1",
            "deljob front",
            "job rm front",
            "drain s2",
            "server set s2 disk=ssd",
            "setsubnet s2 10.0.9.0/25",
            "token create",
            "image pull 127.0.0.1:5000/x",
            "image bootstrap debian bookworm",
            "image tag tiny other",
        ];
        let more = [
            format!("token revoke {id}"),
            format!("token rm {id}"),
            format!("image import {archive} --name again"),
            format!("cp {archive} one:/srv"),
            format!("cp one:/etc/passwd {file}"),
        ];
        for line in changes.into_iter().map(str::to_owned).chain(more) {
            let out = lab.roost(&[&words(&line)[..], &["--dry-run"]].concat());
            // Changing a subnet that containers use is reported as a conflict, just as without `--dry-run`.
            let expected = if line.starts_with("setsubnet") { 4 } else { 2 };
            assert!(out.code == expected && out.stdout.is_empty() == (expected == 4), "{out}");
            assert_eq!(state(), before, "it changed something\n{out}");
        }
        assert!(!std::path::Path::new(&file).exists());
        for line in ["start one", "unfreeze one", "scalejob front 2", "publish one 8080:80", "undrain s2", "server set s2 disk="]
        {
            let out = lab.roost(&[&words(line)[..], &["--dry-run"]].concat()).assert_code(0);
            assert!(!out.stdout.is_empty(), "{out}");
            assert_eq!(state(), before, "it changed something\n{out}");
        }
        for (line, code) in [
            ("stop nobody", 3),
            ("rm one", 4),
            ("run one tiny", 4),
            ("addjob tiny 3 --name big --memory 128G", 6),
            ("image delete tiny", 4),
            ("image rm tiny", 4),
            ("snapshot rm one before", 3),
            ("apps rm blog", 3),
        ] {
            let out = lab.roost(&[&words(line)[..], &["--dry-run"]].concat()).assert_code(code);
            assert_eq!(state(), before, "it changed something\n{out}");
        }
    });
}

#[test]
fn flat_canonical_and_flockport_forms_are_equivalent() {
    populated_lab(|lab| {
        let same = [
            ("listjobs -o json", "job list -o json"),
            ("listjob -q", "job list -q"),
            ("jobs -q", "job list -q"),
            ("showjob front -o json", "job show front -o json"),
            ("listservers -q", "server list -q"),
            ("servers -q", "server list -q"),
            ("showserver s1 -o json", "server show s1 -o json"),
            ("listimages -o json", "image list -o json"),
            ("images -q", "image list -q"),
            ("listtokens -o csv", "token list -o csv"),
            ("listpubs -o json", "publish --list -o json"),
            ("ps -q", "ls -q"),
            ("scalejob front 2 --dry-run", "job scale front 2 --dry-run"),
            ("ugradejob front --dry-run", "job upgrade front --dry-run"),
            ("upgradejobs front --dry-run", "job upgrade front --dry-run"),
            ("deljobs front --dry-run", "job delete front --dry-run"),
            ("pub one 80 --dry-run", "publish one 80 --dry-run"),
            ("unpub one 8080 --dry-run", "unpublish one 8080 --dry-run"),
            ("drain s1 --dry-run", "server drain s1 --dry-run"),
            ("deljob nojob", "job delete nojob"),
            ("addjob tiny", "job add tiny"),
        ];
        // Drop the lines with resource usage, because they change between two runs.
        let without_volatile = |text: String| -> String {
            text.lines().filter(|line| !["usage", "memory", "cpu", "load"].iter().any(|word| line.contains(word))).collect()
        };
        let answer = |out: Output| (out.code, without_volatile(out.stdout), out.stderr.replace("flockport", "roost"));
        for (flat, canonical) in same {
            let expected = answer(lab.roost(&words(canonical)));
            assert_eq!(answer(lab.roost(&words(flat))), expected, "{flat}");
            assert_eq!(answer(lab.command(&words(flat)).program("flockport").run()), expected, "flockport {flat}");
        }
    });
}

#[test]
fn why_has_an_answer_for_everything() {
    populated_lab(|lab| {
        let why = |what: &str| lab.ok(&["why", what]).stdout;
        assert!(why("one").starts_with("one runs on s1") || why("one").contains("running on s1"), "{}", why("one"));
        assert!(why("front/1").contains("most free share") || why("front/1").contains("placed"), "{}", why("front/1"));
        assert!(why("front").contains('2'), "{}", why("front"));
        assert!(why("s1").contains("s1"), "{}", why("s1"));
        lab.ok(&["addjob", "tiny", "2", "--name", "pair", "-r", "1", "--stop-timeout", "0", "--", "/bin/sleep", "600"]);
        lab.server("s2").power_off();
        eventually(TIMEOUT, "s2 is lost", || lab.server_views().iter().any(|server| server.liveness == Liveness::Lost));
        eventually(TIMEOUT, "an instance waits", || lab.job("pair").waiting.len() == 1);
        let slot = lab.job("pair").waiting[0].slot;
        let waits = why(&format!("pair/{slot}"));
        assert!(waits.contains("waiting") && waits.contains("1 server") && waits.contains("fix: "), "{waits}");
        assert!(why("s2").contains("lost"), "{}", why("s2"));
        let job = lab.ok(&["showjob", "pair"]).stdout;
        assert!(job.contains(&format!("pair/{slot} waits: ")), "{job}");
        let none = lab.fails(&["why", "pair/9"], 3).stderr;
        assert!(none.contains("pair/9 does not exist: job pair asks for 2"), "{none}");
        let events = lab.ok(&["events"]).stdout;
        for expected in ["server    s2", "lost: no sign for", "pair/"] {
            assert!(events.contains(expected), "{expected}: {events}");
        }
        let json: Vec<Value> =
            lab.ok(&["events", "-o", "json"]).stdout.lines().map(|line| api::json::from_str(line).unwrap()).collect();
        let numbers: Vec<u64> = json.iter().filter_map(|event| event["sequence"].as_u64()).collect();
        assert!(numbers.len() == json.len() && numbers.is_sorted(), "{numbers:?}");
    });
}

/// Parses a sample line of the Prometheus text format (OpenMetrics 1.0, "Overall Structure"): `name{label="value"} number`.
fn parse_sample(line: &str) -> Option<(&str, f64)> {
    let (series, value) = line.rsplit_once(' ')?;
    let name = series.split('{').next()?;
    let named = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == ':')
        && !name.starts_with(|c: char| c.is_ascii_digit());
    let labels = series.strip_prefix(name)?;
    let labelled = labels.is_empty() || (labels.starts_with("{") && labels.ends_with("\"}") && labels.contains("=\""));
    (named && labelled).then_some((name, value.parse().ok()?))
}

#[test]
fn metrics_use_the_prometheus_format() {
    populated_lab(|lab| {
        let text = lab.ok(&["metrics"]).stdout;
        let mut names = BTreeSet::new();
        for line in text.lines() {
            match line.strip_prefix("# ") {
                Some(comment) => {
                    assert!(["TYPE ", "HELP ", "UNIT ", "EOF"].iter().any(|word| comment.starts_with(word)), "{line}")
                }
                None => {
                    names.insert(parse_sample(line).unwrap_or_else(|| panic!("no sample: {line}")).0);
                }
            }
        }
        assert!(names.len() > 5 && names.iter().all(|name| name.starts_with("roost_")), "{names:?}");
        assert!(text.ends_with("# EOF\n"), "{text}");
    });
}

#[test]
fn the_output_formats_of_the_first_release_are_accepted() {
    up(1, |lab| {
        assert!(ok(lab, "server show s1 -o table").stdout.starts_with("name "));
        let csv = ok(lab, "server show s1 -o csv");
        assert!(csv.stdout.starts_with("name ") && csv.stderr.contains("prints table"), "{csv}");
        assert_eq!(ok(lab, "version -o wide").stdout, ok(lab, "version").stdout);
        fails(lab, "version -o xml", 2, "xml");
    });
}

/// Returns the direct subcommands that a help text lists.
fn subcommands(help: &str, is_top_level: bool) -> Vec<&str> {
    // `help all` has several groups of commands, and the options follow them.
    let first = if is_top_level { "\nDeploying:\n" } else { "\nCommands:\n" };
    let Some((_, list)) = help.split_once(first) else { return Vec::new() };
    let lines = list.lines().take_while(|line| !["Options:", "Arguments:"].contains(line));
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !name.is_empty() && *name != "help").collect()
}

/// Checks the help and the completions of a command and all commands below it. Returns the number of leaf commands.
fn check_manuals(lab: &Lab, command: &[&str]) -> usize {
    let line = if command.is_empty() { vec!["help", "all"] } else { [command, &["--help"]].concat() };
    let help = lab.ok(&line).stdout;
    let further = subcommands(&help, command.is_empty());
    if further.is_empty() {
        assert!(help.contains("Example: roost ") && help.contains("Usage: roost "), "{command:?}\n{help}");
        return 1;
    }
    // The completions for bash, zsh and fish run this command.
    let offered = lab.ok(&[&["__complete", "roost"], command, &[""]].concat()).stdout;
    for name in &further {
        assert!(offered.lines().any(|line| line.split('\t').next() == Some(name)), "{command:?} {name} is not offered");
    }
    further.iter().map(|name| check_manuals(lab, &[command, &[name]].concat())).sum()
}

#[test]
fn help_takes_a_topic_or_a_command() {
    up(1, |lab| {
        let docker = ok(lab, "help docker").stdout;
        assert!(docker.contains("\n  compose ") && docker.contains("\n  swarm ") && !docker.contains("kubeconfig"), "{docker}");
        assert!(ok(lab, "help all").stdout.contains("--project"));
        assert!(ok(lab, "help vip").stdout.contains("Usage: roost vip"));
        assert_eq!(ok(lab, "__complete roost help kuber").stdout, "kubernetes\n");
        fails(lab, "help kubernets", 2, "did you mean kubernetes");
    });
}

#[test]
fn every_command_has_a_manual_with_an_example_and_a_completion() {
    up(1, |lab| assert!(check_manuals(lab, &[]) > 45));
}
