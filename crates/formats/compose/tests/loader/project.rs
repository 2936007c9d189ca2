//! Tests what the printed model does not show: positions, warnings, the search for files, and the secrecy of variables.

use super::{files, load, options, service};
use compose::{Listing, Options};

#[test]
fn each_key_has_the_position_of_the_file_that_set_it() {
    let project = load(&[
        (
            "compose.yaml",
            "include: [db/db.yaml]\nservices:\n  a:\n    extends: {file: base.yaml, service: b}\n    user: one\n    ports: [1]",
        ),
        ("compose.override.yaml", "services:\n  a:\n    user: two\n    ports:\n      - 2:2\n    environment: [A=1, B=2]"),
        ("base.yaml", "x-a: &a {image: a}\nservices: {b: {<<: *a}}"),
        ("db/db.yaml", "services:\n  db: {image: db}"),
    ]);
    let project = project.unwrap();
    for (path, expected) in [
        ("services.a", "compose.yaml:3:3"),
        ("services.a.image", "base.yaml:1:10"),
        ("services.a.user", "compose.override.yaml:3:5"),
        ("services.a.ports.0.target", "compose.yaml:6:13"),
        ("services.a.ports.1.published", "compose.override.yaml:5:9"),
        ("services.a.environment.B", "compose.override.yaml:6:24"),
        ("services.a.hostname", "compose.yaml:3:3"),
        ("services.db.image", "db/db.yaml:2:8"),
    ] {
        assert_eq!(project.position(&path.split('.').collect::<Vec<_>>()).to_string(), expected, "{path}");
    }
}

#[test]
fn each_warning_is_given_once_with_its_position() {
    let file = format!("version: '3'\n{}", service("user: $WHO$WHO\n    command: a && b"));
    let files = files(&[("compose.yaml", file.as_str()), ("docker-compose.yml", ""), (".env", "\nPASSWORD=pa$sword")]);
    let mut warnings = Vec::new();
    compose::load(&options(), &files, &mut warnings).unwrap();
    let expected = [
        ".env:2:1: line 2 of .env uses a variable that is not set; to keep a $, use single quotes",
        "docker-compose.yml:1:1: docker-compose.yml is ignored, because compose.yaml is beside it",
        "compose.yaml:5:5: the variable \"WHO\" is not set, so it is empty",
        "compose.yaml:1:1: version has no effect, and can be removed from compose.yaml",
        "compose.yaml:6:5: the command on line 6 ends at the unquoted &; to use a shell, write sh -c '…'",
    ];
    assert_eq!(warnings.iter().map(ToString::to_string).collect::<Vec<_>>(), expected);
}

#[test]
fn the_file_is_found_in_a_parent_directory_with_its_variables() {
    let files = files(&[("docker-compose.yaml", "services: {a: {image: $IMAGE}}"), (".env", "IMAGE=found")]);
    let from =
        |directory: &str| compose::load(&Options { working_directory: directory.into(), ..options() }, &files, &mut Vec::new());
    let project = from("/shop/src/deep").unwrap();
    assert_eq!((project.model.name.as_str(), project.directory.as_str()), ("shop", "/shop"));
    assert_eq!(project.list(Listing::Images), ["found"]);
    assert_eq!(from("/other").err().unwrap().kind, api::Kind::NotFound);
}

#[test]
fn no_error_shows_the_value_of_a_variable() {
    let lists = ["networks", "depends_on", "links", "secrets", "configs", "ports", "env_file", "extra_hosts", "volumes_from"];
    let scalars = ["tty", "mem_limit", "scale", "extends", "cgroup", "pull_policy", "stop_grace_period"];
    let others =
        ["volumes: [$SECRET:/a]", "user: ${UNSET:?$SECRET}", "command: a '$SECRET", "user: $SECRET${"].map(str::to_owned);
    let settings = lists.map(|key| format!("{key}: [$SECRET]")).into_iter().chain(scalars.map(|key| format!("{key}: $SECRET")));
    for setting in settings.chain(others) {
        let error = load(&[("compose.yaml", service(&setting))]).err().unwrap();
        assert!(error.message.starts_with("compose.yaml:4:") && !format!("{error:?}").contains("hunter2"), "{error:?}");
    }
    for (line, position) in [("A='hunter2", "2:3"), ("hunter2!", "2:8"), ("A=${hunter2?}", "2:1"), ("A=${hunter2", "2:1")] {
        let error = load(&[("compose.yaml", service("")), (".env", format!("\n{line}"))]).err().unwrap();
        assert!(
            error.message.starts_with(&format!(".env:{position}: ")) && !format!("{error:?}").contains("hunter2"),
            "{error:?}"
        );
    }
}

#[test]
fn a_secret_has_the_value_of_its_own_files_variable_but_does_not_print_it() {
    let included = service("secrets: [key]\nsecrets: {key: {environment: KEY}}");
    let project = load(&[("compose.yaml", "include: [a/a.yaml]"), ("a/a.yaml", &included), ("a/.env", "KEY=inner")]).unwrap();
    assert_eq!(project.variable_of("secrets", "key"), Some("inner"));
    assert!(!project.model.render(compose::Format::Yaml).contains("inner"));
}

#[test]
fn values_that_docker_compose_changes_stay_as_written() {
    let file = service("environment: {DAY: 2024-01-31, x-name: 1, 7: seven}\n    security_opt: [a, a]");
    let service = &load(&[("compose.yaml", file)]).unwrap().model.services["a"];
    assert_eq!(service.environment.values().flatten().collect::<Vec<_>>(), ["seven", "2024-01-31", "1"]);
    assert_eq!(service.security_opt, ["a"]);
}

#[test]
fn a_remote_file_is_refused() {
    let error = load(&[("compose.yaml", "include: [oci://registry.example/shop]")]).err().unwrap();
    assert!(error.message.starts_with("compose.yaml:1:11: Roost reads only local Compose files"), "{error:?}");
}

#[test]
fn unknown_keys_are_found_without_interpolation() {
    let files = files(&[("compose.yaml", service("tty: $TTY\n    deploy: {replica: $COUNT}"))]);
    let error = compose::load_template(&options(), &files, &mut Vec::new()).err().unwrap();
    assert_eq!(error.hint.as_deref(), Some("did you mean replicas?"));
}

#[test]
fn text_that_was_copied_from_a_web_page_gets_a_hint() {
    let hint = |text: String| load(&[("compose.yaml", text)]).err().unwrap().hint.unwrap();
    assert!(hint("name:\u{a0}shop\n\n# A comment.\nservices: {}\n".to_owned()).starts_with("line 1 contains a no-break space"));
    assert!(hint(service("user:\u{a0}a\n    tty: true")).starts_with("line 4 contains a no-break space"));
    assert!(hint(format!("```yaml\n{}```\n", service(""))).starts_with("line 1 is a Markdown code fence"));
}
