//! Runs one Compose file in two projects on a real server, and deletes one of the projects.

use lab::{Lab, Output, command_line::words, eventually};
use std::{fs, time::Duration};

const TIMEOUT: Duration = Duration::from_secs(20);

const FILE: &str = "name: app
services:
  web: {image: tiny, init: true, command: httpd -f -p 80 -h /srv, volumes: ['data:/srv'], networks: [back]}
  client: {image: tiny, init: true, command: sleep 600, secrets: [key], configs: [motd], networks: [back]}
volumes: {data: }
networks: {back: }
secrets: {key: {file: key}}
configs: {motd: {content: hello}}
";

fn compose(lab: &Lab, project: &str, args: &[&str]) -> Output {
    let file = lab.files().join("compose.yaml");
    lab.roost(&[&["--project", project, "compose", "-f", file.to_str().unwrap()], args].concat())
}

/// Asserts that the project's client reaches its own web server and volume, and has its own secret.
fn assert_works(lab: &Lab, project: &str) {
    let script = "wget -qO- http://web/owner && cat /run/secrets/key /motd";
    let expected = format!("{project}\nkey of {project}\nhello");
    eventually(TIMEOUT, &expected, || compose(lab, project, &["exec", "-T", "client", "sh", "-c", script]).text() == expected);
}

/// Returns the stored names of the objects of all projects, including the volumes and instances that servers report.
fn everything(lab: &Lab) -> Vec<String> {
    let lists = ["ls -a", "job list", "volume list", "network list", "secret list", "config list", "stack list", "image list"];
    lists.iter().map(|list| lab.ok(&words(&format!("--all-projects {list} -q"))).text().to_owned()).collect()
}

fn deploy(lab: &Lab, project: &str) {
    lab.ok(&["project", "add", project]);
    fs::write(lab.files().join("key"), format!("key of {project}\n")).unwrap();
    compose(lab, project, &["up", "-d"]).assert_code(0);
    compose(lab, project, &["exec", "-T", "web", "sh", "-c", &format!("echo {project} > /srv/owner")]).assert_code(0);
}

#[test]
fn one_compose_file_runs_in_two_projects_and_deleting_one_leaves_the_other() {
    let lab = &Lab::with_tiny(1);
    let processes = || {
        let all: Vec<api::view::ContainerView> = lab.get(&words("--project blog ls"));
        all.into_iter().map(|one| (one.name, one.id, one.started)).collect::<Vec<_>>()
    };
    fs::write(lab.files().join("compose.yaml"), FILE).unwrap();
    lab.ok(&words("image share tiny"));
    deploy(lab, "blog");
    let (objects, running) = (everything(lab), processes());
    assert_eq!(running.len(), 2);
    deploy(lab, "shop");
    assert_works(lab, "shop");
    assert_works(lab, "blog");
    assert!(lab.containers().is_empty());

    lab.ok(&words("project delete shop --force"));
    eventually(TIMEOUT, "nothing of shop is left", || everything(lab) == objects);
    assert_works(lab, "blog");
    assert_eq!(processes(), running);
}
