//! Tests the DNS names that the pods of a stack have for each other.

use lab::{Lab, OUTSIDE, command_line::ok, eventually};
use serde_json::{Value, json};
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Creates a job through the API. Its program resolves `db` once, as the first thing that it does.
fn add_job(lab: &Lab, name: &str, count: u32, stack: Value) {
    let command = ["/bin/sh", "-c", "nslookup -type=a db.internal; echo asked; exec sleep 600"];
    let container = json!({"name": "main", "image": {"name": "tiny"}, "command": command});
    let template = json!({"containers": [container], "stack": stack, "stop_grace": 0});
    let body = json!({"base": "tiny", "name": name, "count": count, "template": template}).to_string();
    let socket = lab.socket("s1").display().to_string();
    let curl = ["curl", "-sS", "--fail-with-body", "--unix-socket", &socket, "http://roost/v1/jobs", "-d", &body];
    lab.exec_on(OUTSIDE, &curl).run().assert_code(0);
}

/// Returns the output of a job's first query, and the address of its instance.
fn first_answer(lab: &Lab, job: &str) -> (String, String) {
    eventually(TIMEOUT, "the query is over", || lab.roost(&["logs", job]).stdout.contains("asked"));
    (ok(lab, &format!("logs {job}")).stdout, format!("Address: {}\n", lab.container(&format!("{job}/1")).address.unwrap()))
}

#[test]
fn two_stacks_with_a_service_db_never_resolve_each_others() {
    let lab = &Lab::with_tiny(2);
    ok(lab, "run -d --name db --stop-timeout 0 tiny /bin/sleep 600");
    let global = lab.container("db").address.unwrap();
    eventually(TIMEOUT, "the cluster-wide name", || {
        lab.servers().iter().all(|server| lab.dig(server, "db.internal") == [global])
    });
    add_job(lab, "shop-db", 1, json!({"name": "shop", "names": ["db", "shop_db.local"]}));
    add_job(lab, "blog-db", 1, json!({"name": "blog", "names": ["db"]}));
    add_job(lab, "wiki-db", 0, json!({"name": "wiki", "names": ["db"]}));
    add_job(lab, "wiki-web", 1, json!({"name": "wiki"}));
    add_job(lab, "plain", 1, Value::Null);

    let [(shop, shop_db), (blog, blog_db)] = ["shop-db", "blog-db"].map(|job| first_answer(lab, job));
    assert!(shop.contains(&shop_db) && shop.matches("Name:").count() == 1, "{shop}");
    assert!(blog.contains(&blog_db) && blog.matches("Name:").count() == 1, "{blog}");
    let (wiki, plain) = (first_answer(lab, "wiki-web").0, first_answer(lab, "plain").0);
    assert!(!wiki.contains("Name:"), "a stack's own name without an address stays empty: {wiki}");
    assert!(plain.contains(&format!("Address: {global}\n")), "{plain}");

    let resolve = |from: &str, name: &str| lab.roost(&["exec", from, "--", "/bin/nslookup", "-type=a", name]).stdout;
    for name in ["db.", "shop_db.local.", "shop_db.local.internal."] {
        assert!(resolve("shop-db/1", name).contains(&shop_db), "{name}");
    }
    assert!(!resolve("blog-db/1", "shop_db.local.internal.").contains("Name:"));
    ok(lab, "job scale wiki-db 1");
    let (_, wiki_db) = first_answer(lab, "wiki-db");
    eventually(TIMEOUT, "the peer's address", || resolve("wiki-web/1", "db.").contains(&wiki_db));
}
