//! Tests a worker in a sandbox.

use lab::{
    Lab, RootFs,
    command_line::{ok, words},
};

#[test]
fn a_worker_runs_its_job_and_has_no_rights_or_other_secrets() {
    let lab = Lab::up_with(2, &["--workers", "1"]);
    lab.import("tiny", RootFs::tiny());
    for server in ["s1", "s2"] {
        let value = format!("password-for-{server}");
        lab.command(&["secret", "add", &format!("of-{server}")]).stdin(value.as_str()).run().assert_code(0);
        ok(&lab, &format!("job add tiny 1 --name on-{server} --on {server} --secret of-{server} -- /bin/sleep 600"));
        assert_eq!(ok(&lab, &format!("exec on-{server}/1 /bin/cat /run/secrets/of-{server}")).stdout, value);
    }
    for line in ["job list", "token create", "server set s2 --rights admin", "exec on-s1/1 /bin/cat /run/secrets/of-s1"] {
        let output = lab.command_on("s2", &words(line)).run();
        assert!(output.code != 0 && output.stderr.contains("s2 is a worker"), "{line}: {}", output.stderr);
    }

    let has = |server: &str, text: &str| {
        !lab.exec_on(server, &["grep", "-rlsF", text, "/var/lib/roost", "/run/roost"]).run().stdout.is_empty()
    };
    let keys = lab.exec_on("s1", &["cat", "/var/lib/roost/secrets.key"]).run().assert_code(0);
    assert!(has("s2", "password-for-s2"));
    for text in [keys.text(), "password-for-s1", "secret/of-s1"] {
        assert!(has("s1", text) && !has("s2", text), "{text}");
    }
}
