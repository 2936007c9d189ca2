//! Tests the command line of a remote client, which has only a context link with a token.

use super::harness::{Lab, Output, TIMEOUT, advance, ok, up, with_tiny, words};
use api::view::Token;
use std::time::Duration;

#[track_caller]
fn assert_fails(out: Output, code: i32, message: &str) {
    assert!(out.code == code && out.stderr.contains(message), "expected {code}: {message}\n{out}");
}

fn find_token(lab: &Lab, description: &str) -> Token {
    let all: Vec<Token> = lab.get(&["token", "list"]);
    all.into_iter().find(|token| token.api.as_ref().is_some_and(|api| api.grant.description == description)).unwrap()
}

#[test]
fn wrong_links_save_nothing() {
    up(2, |lab| {
        // The link lists the address of s2 first, where no manager listens.
        let link = ok(lab, "token create --role admin --link --address 192.0.2.2").text().to_owned();
        let add = |link: &str| lab.laptop("context add").stdin(link).run();
        let head = link.rsplit_once('/').unwrap().0;
        assert_fails(add(ok(lab, "token create").text()), 2, "that is not a link");
        assert_fails(add(head), 2, "the link is damaged");
        assert_fails(add(&format!("{head}/{}", "0".repeat(64))), 8, "does not belong to the cluster");
        assert_fails(add(&link.replace("roost_", "roost_0")), 5, "not an API token of this cluster");
        assert_eq!(lab.laptop("context list -q").run().assert_code(0).text(), "local");
        assert_eq!(find_token(lab, "").api.unwrap().last_used, None);
        assert_fails(lab.laptop("--context absent ls").run(), 3, "no context absent");
    });
}

#[test]
fn a_token_works_until_it_expires_and_its_streams_end_with_it() {
    with_tiny(1, |lab| {
        let link = ok(lab, "token create --role read --link --expires 2m").stdout;
        lab.laptop("context add --name brief").stdin(link).run().assert_code(0);
        let events = lab.laptop("--context brief events -f").start();
        advance(Duration::from_secs(110));
        ok(lab, "create late tiny");
        assert_eq!(lab.laptop("--context brief ls -q").run().assert_code(0).text(), "late");
        assert_fails(lab.laptop("--context brief rm late").run(), 5, "the role read may not");
        assert!(events.stdout().contains("late"));
        assert_ne!(events.wait(TIMEOUT).code, 0);
        assert_fails(lab.laptop("--context brief ls").run(), 5, "the token expired at");
    });
}

#[test]
fn invalid_tokens_are_not_created() {
    up(1, |lab| {
        for (flags, says) in [
            ("--role root", "is not a role"),
            ("--role read --expires 0", "cannot last"),
            ("--role admin --repository team/web", "cannot be limited"),
            ("--role deploy:web --repository team/web:1", "is not a repository"),
        ] {
            assert_fails(lab.roost(&words(&format!("token create {flags}"))), 2, says);
        }
        assert!(lab.ok(&words("token create --role deploy:wbe")).stderr.contains("there is no job wbe yet"));
    });
}
