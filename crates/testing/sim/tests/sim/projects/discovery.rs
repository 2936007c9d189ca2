//! Tests services and checks of equal names in several projects.

use crate::commands::harness::{Lab, TIMEOUT, eventually, fails, ok, with_tiny, words};
use api::view::{ContainerView, ServiceView};

const PROJECTS: [&str; 3] = ["default", "shop", "blog"];

/// Runs a container `c1` in each project, and returns their addresses with port 80.
fn start(lab: &Lab) -> [String; 3] {
    for line in ["image share tiny", "project add shop", "project add blog"] {
        ok(lab, line);
    }
    PROJECTS.map(|project| {
        ok(lab, &format!("--project {project} run -d --name c1 tiny -- /bin/sleep 600"));
        let all: Vec<ContainerView> = lab.get(&words(&format!("--project {project} ls")));
        format!("{}:80", all[0].address.unwrap())
    })
}

fn listed(lab: &Lab, project: &str, kind: &str) -> Vec<String> {
    let rows: Vec<ServiceView> = lab.get(&words(&format!("--project {project} {kind} list")));
    rows.into_iter().map(|row| format!("{} {}", row.name, row.address.unwrap_or_default())).collect()
}

#[test]
fn each_project_has_its_own_services_and_checks() {
    with_tiny(1, |lab| {
        let addresses = start(lab);
        for (project, at) in PROJECTS.iter().zip(&addresses) {
            ok(lab, &format!("--project {project} service add c1 web 80"));
            ok(lab, &format!("--project {project} service publish db {at}"));
            ok(lab, &format!("--project {project} check publish up tcp {at}"));
        }
        ok(lab, "--project blog service unpublish db");
        fails(lab, "--project blog service unpublish db", 3, "no service db");
        ok(lab, "project delete blog --force");
        ok(lab, "project add blog");
        assert!(listed(lab, "blog", "check").is_empty());
        for (project, at) in PROJECTS.iter().zip(&addresses).take(2) {
            eventually(TIMEOUT, project, || {
                listed(lab, project, "service") == [format!("db {at}"), format!("web {at}"), format!("up tcp {at}")]
            });
            assert_eq!(listed(lab, project, "check"), [format!("up tcp {at}")]);
        }
    });
}

#[test]
fn a_published_service_is_deleted_with_its_project_only_by_force() {
    with_tiny(1, |lab| {
        ok(lab, "project add shop");
        ok(lab, "--project shop service publish db 192.0.2.9:5432");
        fails(lab, "project delete shop", 4, "published services");
        ok(lab, "--project shop service unpublish db");
        ok(lab, "project delete shop");
    });
}
