//! Tests an application's Valkey, which is built from Debian's package.

use super::{Source, TIMEOUT, change, cluster};
use lab::{command_line::ok, eventually};

#[test]
#[ignore = "long: builds Valkey from packages"]
fn valkey_needs_its_password_and_keeps_its_data() {
    let lab = &cluster(1, &[]);
    let source = Source::new(lab, "shop");
    source.commit("hello");
    source
        .push_to("s1", "shop", "main -o url=http://shop.test -o valkey -o backup-to=none")
        .timeout(TIMEOUT * 5)
        .run()
        .assert_code(0);
    let url = lab.ok(&["exec", "shop/1", "--", "sh", "-c", "echo $REDIS_URL"]).text().to_owned();
    let client = |line: &str| {
        let script = format!("unset REDISCLI_AUTH; valkey-cli {line}");
        lab.roost(&["exec", "shop-valkey/1", "--", "sh", "-c", &script]).stdout
    };
    assert!(client("-h shop-valkey ping").contains("NOAUTH"));
    assert_eq!(client(&format!("-u {url} set cart 7")).trim(), "OK");
    change(lab, "autopilot --name shop --redeploy -y");
    eventually(TIMEOUT, "the new instance has the data", || client(&format!("-u {url} get cart")).trim() == "7");
    assert_eq!(ok(lab, "exec shop-valkey/1 -- valkey-cli get cart").text(), "7");

    // A power cut can leave a part of a command, and zeros in place of the rest.
    let tear = r"for log in /data/appendonlydir/*.incr.aof; do printf '*3\r\n$3\r\nSE' >> $log && truncate -s +70000 $log; done";
    lab.ok(&["exec", "shop-valkey/1", "--", "sh", "-c", tear]);
    for verb in ["kill", "start"] {
        lab.sandbox(&[verb, "s1"]).run().assert_code(0);
    }
    eventually(TIMEOUT, "Valkey starts with a torn log", || client(&format!("-u {url} get cart")).trim() == "7");
}
