//! Tests autoscalers in stack files and in Compose files.

use crate::commands::harness::{Lab, Output, TIMEOUT, eventually, ok, with_tiny, words};
use std::fs;

const JOB: &str = "stack: shop\njobs:\n  web: {image: tiny, count: 1}\n";
const RULE: &str = "autoscalers:\n  web: {min: 3, max: 6, cpu: 50%}\n";

/// Writes a file, and runs a command with `-f` and its path.
fn run(lab: &Lab, command: &str, name: &str, text: &str) -> Output {
    let path = lab.files().join(name);
    fs::write(&path, text).unwrap();
    lab.roost(&words(&format!("{command} -f {}", path.display())))
}

#[test]
fn a_rule_owns_the_count_of_a_stacks_job() {
    with_tiny(2, |lab| {
        let apply = |text: &str| run(lab, "apply", "stack.yaml", text);
        let both = format!("{JOB}{RULE}");
        apply(&both).assert_code(0);
        eventually(TIMEOUT, "the job has its minimum", || lab.job("web").healthy == 3);
        run(lab, "plan", "stack.yaml", &both).assert_code(0);
        ok(lab, "stack diff shop");
        let export = ok(lab, "stack export shop").stdout;
        assert!(export.contains("min: 3") && !export.contains("count"), "{export}");

        let refused = apply(&format!("stack: shop\n{RULE}")).assert_code(3);
        assert!(refused.stderr.contains("autoscaler web"), "{refused}");
        apply(JOB).assert_code(0);
        assert_eq!(lab.job("web").spec.count, 1);
        ok(lab, "stack undo shop");
        eventually(TIMEOUT, "the rule is back", || lab.job("web").healthy == 3);
        ok(lab, "stack delete shop -y");
        lab.fails(&words("autoscale show web"), 3);
    });
}

#[test]
fn a_compose_service_keeps_its_rule_when_another_one_is_started() {
    with_tiny(2, |lab| {
        let text =
            "name: shop\nservices:\n  web: {image: tiny, x-roost: {scale: {min: 2, max: 4, cpu: 50%}}}\n  db: {image: tiny}\n";
        run(lab, "apply", "compose.yaml", text).assert_code(0);
        eventually(TIMEOUT, "the service has its minimum", || lab.job("shop-web").healthy == 2);
        let file = lab.files().join("compose.yaml");
        ok(lab, &format!("compose -f {} up -d db", file.display()));
        ok(lab, "autoscale show shop-web");
        ok(lab, &format!("compose -f {} down", file.display()));
        lab.fails(&words("autoscale show shop-web"), 3);
    });
}
