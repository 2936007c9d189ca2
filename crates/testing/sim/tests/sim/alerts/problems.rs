//! A problem travels from an agent to the API as a value, beside its sentence.

use crate::commands::harness::{TIMEOUT, eventually, with_tiny};
use api::{
    object::{ObjectKind, ObjectRef},
    problem::ProblemCode,
    view::ServerView,
};

#[test]
fn a_full_disk_is_listed_with_its_code_and_its_sentence() {
    with_tiny(2, |lab| {
        let view = || {
            let servers: Vec<ServerView> = lab.get(&["server", "list"]);
            servers.into_iter().find(|server| server.spec.name.as_str() == "s2").unwrap()
        };
        lab.server("s2").machine.set_disk_used(0.997);
        eventually(TIMEOUT, "s2 reports its disk", || !view().problems.is_empty());
        let ServerView { problems, coded_problems, .. } = view();
        let [problem] = &coded_problems[..] else { panic!("{coded_problems:?}") };
        assert_eq!(problem.code, ProblemCode::DiskNearlyFull);
        assert_eq!(problem.object, Some(ObjectRef::new(ObjectKind::Server, "s2")));
        let space = &problem.facts["space"];
        assert_eq!(problems, [format!("the disk of this server is nearly full: less than {space} or 10000 files are left")]);
        for command in [&["server", "show", "s2"][..], &["show", "s2"][..]] {
            let text = lab.ok(command).stdout;
            assert!(text.contains(&problems[0]) && !text.contains("coded problems"), "{text}");
        }

        lab.server("s2").machine.set_disk_used(0.5);
        eventually(TIMEOUT, "the problem ends", || view().coded_problems.is_empty());
        assert!(view().problems.is_empty());
    });
}
