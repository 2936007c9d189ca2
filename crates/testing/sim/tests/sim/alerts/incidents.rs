//! An incident is told from its effect to its cause, in the same words by alerts and by `roost why`.

use super::{Inbox, SLEEP};
use crate::{
    commands::harness::{advance, block_on, ok, with_tiny, words},
    data_operations::fixtures,
};
use serde_json::json;
use sim::stand_ins::database::Engine;
use std::time::Duration;

#[test]
fn a_lost_database_is_one_incident_that_a_silence_of_its_server_does_not_hide() {
    const TITLE: &str = "site shop.test returns many errors, because database db is on s2, which does not respond";
    with_tiny(2, |lab| {
        let inbox = Inbox::new(lab, "default");
        lab.import("mariadb");
        let digest = lab.json(&words("image show mariadb"))["digest"].take();
        Engine { version: 10, crashes: false }.install(digest.as_str().unwrap()).unwrap();
        let mut spec = fixtures::database_spec(Some("s1"), false);
        (spec["server"], spec["image"]["name"]) = (json!("s2"), json!("mariadb"));
        block_on(lab.cluster.send(http::Method::PUT, fixtures::DB, spec)).unwrap();
        block_on(fixtures::wait_until_serving(&lab.cluster));
        ok(lab, "webserver add s1 -n edge --image tiny");
        ok(lab, &format!("job add tiny 1 --name web --on s1 -e DB_HOST=db {SLEEP}"));
        ok(lab, "site add edge shop.test job:web:80");
        ok(lab, "alert settings --fire-after 90s");

        lab.server("s2").power_off();
        lab.server("s1").fakes.inspect.respond(lab.pod("edge").unwrap().id, "shop.test", 500, 20).unwrap();
        advance(Duration::from_secs(150));
        let alert = inbox.expect("firing", &["server_lost s2"]).remove(0);
        assert_eq!([&alert["summary"], &alert["next_command"]], [TITLE, "roost db promote db"]);
        for name in ["web", "s2", "db"] {
            let shown = lab.roost(&["why", name]).stdout;
            assert!(shown.starts_with(TITLE) && shown.contains("next: roost db promote db"), "{name}: {shown}");
        }

        ok(lab, "alert silence s2 --for 1h");
        advance(Duration::from_secs(120));
        assert_eq!(inbox.expect("firing", &["database_down db"])[0]["next_command"], "roost db promote db");
    });
}
