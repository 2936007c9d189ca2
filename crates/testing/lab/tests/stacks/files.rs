//! Tests a stack file with real containers.

use lab::Lab;
use std::fs;

const STACK: &str = r#"
stack: shop
jobs:
  web:
    image: tiny
    command: [/bin/sleep, 600]
    stop_grace: 0s
    update: {monitor: 0s}
    env: {VERSION: 1.10}
    secrets: [token]
    mounts: ["./pages:/www:ro"]
secrets:
  token: {env: TOKEN}
"#;

#[test]
fn a_container_sees_the_files_and_secrets_of_its_stack() {
    let lab = Lab::with_tiny(1);
    let directory = lab.files().join("shop");
    fs::create_dir_all(directory.join("pages/docs")).unwrap();
    fs::write(directory.join("stack.yaml"), STACK).unwrap();
    for page in ["first", "second"] {
        fs::write(directory.join("pages/docs/page.html"), page).unwrap();
        lab.command(&["apply", "-f", directory.to_str().unwrap()]).env("TOKEN", "hunter2").run().assert_code(0);
        let seen = lab.ok(&["exec", "web/1", "sh", "-c", "echo $VERSION $(cat /www/docs/page.html) $(cat /run/secrets/token)"]);
        assert_eq!(seen.text(), format!("1.10 {page} hunter2"));
    }
    lab.command(&["apply", "-f", "-"]).stdin(lab.ok(&["stack", "export", "shop"]).stdout).run().assert_code(0);
    assert_eq!(lab.json(&["stack", "show", "shop"])["revision"], 2);
    lab.ok(&["stack", "rm", "shop"]);
    assert_eq!((lab.json(&["config", "list"]), lab.json(&["secret", "list"])), (serde_json::json!([]), serde_json::json!([])));
}
