//! Tests that a container's backup includes its configs and secrets, and warns about data that it omits.

use super::{RESTIC, assert_prints, file, repository, run_idle, set_value, sh, wait_for_content, wait_for_volumes};
use crate::{fails, ok};
use lab::Lab;

const FILES: &str = "/etc/app.ini /run/secrets/pepper /run/secrets/token /data/file";

#[test]
fn a_container_is_restored_in_another_cluster_with_its_configs_and_secrets() {
    let (old, new) = (&Lab::with_tiny(1), &Lab::up(1));
    let to = repository(old);
    set_value(old, "config add settings", "ini-");
    set_value(old, "secret add pepper", "pepper-");
    set_value(old, "secret add token", "token-");
    set_value(old, "secret add unrelated", "unrelated");
    let host = file(old, "uploads");
    let flags = format!("--config settings:/etc/app.ini --secret pepper --secret token -v data:/data -v {host}:/uploads");
    run_idle(old, "app", &flags, "echo data > /data/file");
    wait_for_volumes(old, 1);
    let omitted = format!("the bind mount {host}:/uploads of container/app is not saved");
    assert_eq!(assert_prints(old, &format!("backup add app --to {to}"), &["proved"]).matches(&omitted).count(), 1);
    assert_prints(old, "backup prove app", &[&omitted]);
    assert_prints(old, "backup list", &[&omitted]);
    fails(old, &format!("backup add secret/token --to {to}"), 2, "saved with a container");
    let state = sh(old, "s1", &format!("{RESTIC} dump latest /cluster/state.json")).stdout;
    let cluster_key = sh(old, "s1", "cat /var/lib/roost/secrets.key");
    assert!(state.contains("pepper") && !state.contains("unrelated") && !state.contains(cluster_key.text()));

    set_value(new, "secret add token", "other-");
    ok(new, &format!("backup add container/app --paused --to {to}"));
    new.roost(&crate::words("backup restore app --dry-run")).assert_code(2);
    assert_eq!(ok(new, "config list -q").stdout, "");
    assert_prints(new, "backup restore app", &["with config/settings, secret/pepper", "secret/token differs", &omitted]);
    ok(new, "start app");
    wait_for_content(new, "app", FILES, "ini-pepper-other-data\n");

    fails(new, "backup restore app --only secret/token", 4, "exists with another value");
    fails(new, "backup restore app --only secret/unrelated", 3, "has no secret/unrelated");
    assert_prints(new, "backup restore app --only config/settings", &["had that value already"]);
    ok(new, "backup restore app --only secret/token --replace");
    wait_for_content(new, "app", FILES, "ini-pepper-token-data\n");
    ok(new, "secret rollback token");
    wait_for_content(new, "app", FILES, "ini-pepper-other-data\n");
}
