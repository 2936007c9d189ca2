//! Tests the messages for invalid files.

use super::*;

/// Returns the message and the hint for invalid files.
#[track_caller]
fn refusal(texts: &[&str]) -> String {
    let Err(error) = load_on(&host(), texts) else { panic!("accepted: {texts:?}") };
    format!("{} | {}", error.message, error.hint.unwrap_or_default())
}

#[test]
fn mistakes_in_a_job_are_refused_with_their_position() {
    for (line, expected) in [
        ("comand: [a]", "4:5: job web has the unknown key \"comand\" | did you mean command?"),
        ("ports: [80]", "4:5: job web has the unknown key \"ports\" | did you mean publish?"),
        ("memory: 1G", "4:5: job web has the unknown key \"memory\" | did you mean memory under limits?"),
        ("limits: {memroy: 1G}", "4:14: limits has the unknown key \"memroy\" | did you mean memory?"),
        ("image_health: {tcp: 80}", "4:5: job web has the unknown key \"image_health\""),
        ("count: many", "4:5: count must be a whole number from 0 to 4294967295"),
        ("count: -1", "4:5: count must be a whole number"),
        ("command: sleep 5", "4:5: command must be a list such as [first, second]"),
        ("env: {A: }", "4:11: a value of env must be a string, but is empty"),
        ("env: [A=1, A=2]", "4:16: env has the key \"A\" twice"),
        ("env: {A: !secret b}", "tags such as !reset have no meaning"),
        ("publish: [80, 70000]", "4:19: an item of publish must be a port such as 80"),
        ("publish: [1-3:1-2]", "4:15: an item of publish must be a port"),
        ("publish: [{host: 80}]", "4:15: an item of publish needs the key container"),
        ("volumes: [data:/data]", "SOURCE:TARGET belongs under mounts"),
        ("mounts: [conf/a.txt:/a]", "4:14: an item of mounts must be a mount such as"),
        ("mounts: [./b.txt:/b]", "4:14: the file \"b.txt\" does not exist"),
        ("stop_grace: soon", "4:5: stop_grace must be a duration"),
        ("restart: alwys", "4:5: restart must be one of no, on_failure, always | did you mean always?"),
        ("read_only: 2", "4:5: read_only must be true or false"),
        ("health: {interval: 1s}", "4:5: health needs the key command or tcp or http or grpc"),
        ("health: {tcp: 80, http: 80/}", "4:23: health cannot have both tcp and http"),
        ("task:", "4:5: task is empty: write {}"),
        ("containers: []", "4:5: job web cannot have both image and containers"),
        ("allow: [10.0.0.1]", "4:13: an item of allow must be a range"),
    ] {
        let said = refusal(&[&format!("jobs:\n  web:\n    image: a\n    {line}\n")]);
        assert!(said.starts_with("a.yaml:4:") && said.contains(expected), "{line}: {said}");
    }
}

#[test]
fn mistakes_in_the_structure_are_refused() {
    let table: [(&[&str], &str); 14] = [
        (&["job: {}"], "a.yaml:1:1: the file has the unknown key \"job\" | did you mean jobs?"),
        (&["- a"], "a.yaml:1:1: the file must be a mapping"),
        (&["jobs: [a]"], "a.yaml:1:1: jobs must be a mapping"),
        (&["jobs: {web: {}}"], "a.yaml:1:8: job web needs the key image or containers"),
        (&["jobs: {Web: {image: a}}"], "a.yaml:1:8: \"Web\" is not a name"),
        (
            &["jobs: {a: {env: {}, containers: [{name: a, image: a}]}}"],
            "a.yaml:1:12: env belongs to one of the items of containers",
        ),
        (&["configs: {a: {text: a, file: a.txt}}"], "a.yaml:1:24: config a cannot have both text and file"),
        (&["networks: {a: }", "\nnetworks: {a: }"], "b.yaml:2:12: network a is already defined at a.yaml:1:12"),
        (&["stack: a", "stack: b"], "b.yaml:1:1: the stack is called b here, but a at a.yaml:1:1"),
        (&["networks: {a: }", "# A comment.\n"], "b.yaml:1:1: the file is empty"),
        (&["stack: a\njobs:\n"], "the files of stack a define no objects"),
        (&["secrets: {a: {env: UNSET}}"], "a.yaml:1:15: the environment variable \"UNSET\" is not set"),
        (&["apiVersion: v2\nname: site\nversion: 0.1.0"], "a.yaml:1:1: Roost does not render a Helm chart"),
        (&["apiVersion: v1\nkind: Pod"], "a.yaml:1:1: this Kubernetes manifest has no metadata.name"),
    ];
    for (texts, expected) in table {
        let said = refusal(texts);
        assert!(said.starts_with(expected), "{texts:?}: {said}");
    }
}

#[test]
fn secrets_are_refused_inline_and_never_quoted() {
    for body in ["hunter2", "{value: hunter2}", "{hunter2}", "[hunter2]", "{env: hunter2}"] {
        let db = format!("dbs: {{a: {{engine: mysql, server: s1, users: {{u: {{databases: [], password: {body}}}}}}}}}");
        for text in [format!("secrets: {{a: {body}}}"), db] {
            let said = refusal(&[&text]);
            assert!(said.starts_with("a.yaml:1:") && said.contains("env") && !said.contains(SECRET), "{text}: {said}");
        }
    }
}

#[test]
fn input_beyond_the_limits_is_refused() {
    let aliases: String =
        (1..10).map(|level| format!("x-{level}: &a{level} [{}]\n", format!("*a{},", level - 1).repeat(9))).collect();
    let networks: String = (0..2_001).map(|number| format!("  n{number}:\n")).collect();
    for (text, expected) in [
        (format!("x-0: &a0 a\n{aliases}"), "more than 1000000 values"),
        (format!("x-a: {}{}", "[".repeat(70), "]".repeat(70)), "nested more than 64 levels"),
        (format!("# {}", "a".repeat(2 << 20)), "larger than 2 MiB"),
        (format!("networks:\n{networks}"), "at most 2000 objects"),
    ] {
        let said = refusal(&[&text]);
        assert!(said.contains(expected), "{said}");
    }
    let many = MemoryHost { files: (0..257).map(|number| (format!("d/{number}"), Vec::new())).collect(), ..host() };
    let error = load_on(&many, &["jobs: {a: {image: a, mounts: [./d:/d:ro]}}"]).err().unwrap();
    assert!(error.message.contains("more than 256 files"), "{error}");
}
