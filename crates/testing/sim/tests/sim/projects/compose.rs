//! Tests Compose projects that have the same name in two of Roost's projects.

use super::situations::{alice, root, with_shop};
use crate::commands::harness::ok;

#[test]
fn down_removes_only_the_services_and_volumes_of_the_callers_project() {
    with_shop("", |lab| {
        let file = lab.files().join("compose.yaml");
        let service = "{image: tiny, command: sleep 600, volumes: ['rows:/rows', /anonymous]}";
        std::fs::write(&file, format!("name: notes\nservices: {{app: {service}}}\nvolumes: {{rows: }}\n")).unwrap();
        let line = |verb: &str| format!("compose -f {} {verb}", file.display());
        let contents =
            |project: &str| ["job", "volume"].map(|kind| ok(lab, &format!("--project {project} {kind} list -q")).stdout);
        root(lab, &line("up -d")).assert_code(0);
        let theirs = contents("default");
        // The volumes belong to the stack in the first round, and have outlived it in the second.
        for verbs in [&["up -d", "down -v"][..], &["up -d", "down", "down -v"]] {
            for verb in verbs {
                alice(lab, &line(verb)).assert_code(0);
            }
            assert_eq!(contents("shop"), ["", ""]);
            assert_eq!(contents("default"), theirs);
        }
    });
}
