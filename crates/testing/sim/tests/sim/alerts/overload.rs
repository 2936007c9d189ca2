//! Tests the alerts of overload, and that overload replaces nothing.

use super::{Inbox, MINUTE, SLEEP};
use crate::commands::{
    databases::{ADD, with_image},
    harness::{advance, ok, with_tiny},
};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_server_that_keeps_standing_still_is_overloaded_until_that_ends() {
    with_tiny(2, |lab| {
        let inbox = Inbox::new(lab, "default");
        ok(lab, &format!("run -d s2:far tiny {SLEEP}"));
        for _ in 0..12 {
            lab.server("s2").agent.pause();
            advance(3 * SECOND);
            lab.server("s2").agent.resume();
            advance(8 * SECOND);
        }
        let alerts = inbox.expect("firing", &["overloaded s2"]);
        assert!(alerts[0]["cause"].as_str().unwrap().contains("stand still"), "{alerts:?}");
        let why = ok(lab, "why s2").stdout;
        assert!(why.contains("s2 is overloaded") && why.contains("stand still"), "{why}");
        advance(4 * MINUTE);
        inbox.expect("resolved", &["overloaded s2"]);
    });
}

#[test]
fn why_names_the_cpu_limit_of_a_database_that_still_answers() {
    with_image(1, |lab| {
        ok(lab, ADD);
        ok(lab, "db set db --cpu 0.5");
        lab.server("s1").fakes.inspect.set_throttled(lab.pod("db").unwrap().id, true);
        advance(20 * SECOND);
        let why = ok(lab, "why db").stdout;
        assert!(why.contains("db is overloaded on s1: it needs more than its CPU limit of 0.5"), "{why}");
    });
}
