//! Tests what `server delete --force` says, and the commands for the data conflicts that it leaves.

use super::harness::{TIMEOUT, advance, eventually, fails, ok, with_tiny};
use std::time::Duration;

#[test]
fn a_deleted_server_lists_its_data_and_nothing_starts_without_it() {
    with_tiny(2, |lab| {
        ok(lab, "volume add media --server s2");
        ok(lab, "run -d --name box --server s2 -v notes:/notes tiny -- /bin/sleep 600");
        ok(lab, "job add tiny 1 --name queue -v notes:/queue -- /bin/sleep 600");
        let effects = "container box loses its files, and waits until you decide\n\
                       instance queue/1 loses its data on s2, and waits until you decide\n\
                       volume media loses its only copy\nvolume notes on s2 is lost\n";
        advance(Duration::from_secs(1));
        let planned = lab.roost(&["server", "delete", "s2", "--force", "--dry-run"]);
        assert_eq!((planned.code, planned.stdout), (2, format!("remove server s2\n{effects}")));
        assert_eq!(ok(lab, "cluster conflicts -o json").stdout.trim(), "[]");
        assert!(ok(lab, "server delete s2 --force").stderr.contains(effects));

        advance(Duration::from_secs(20));
        assert!(lab.pods("s1").is_empty());
        let why = ok(lab, "why queue/1").stdout;
        assert!(why.contains("is recorded on s2, but that server was deleted"), "{why}");
        assert!(why.contains("roost cluster conflicts queue/1 --keep recorded"), "{why}");
        fails(lab, "cluster conflicts queue --keep newer -y", 4, "has no newer data");
        fails(lab, "cluster conflicts nothing", 3, "has no data conflict");
        fails(lab, "cluster conflicts queue --keep recorded", 2, "add -y");
        assert!(ok(lab, "cluster conflicts queue --keep recorded -y").stderr.contains("starts without its data from s2"));
        eventually(TIMEOUT, "the job starts empty", || lab.pods("s1").len() == 1);
        ok(lab, "rm -f box");
        ok(lab, "cluster conflicts media --keep recorded -y");
        ok(lab, "run -d --name player -v media:/media tiny -- /bin/sleep 600");
        assert_eq!(ok(lab, "cluster conflicts -o json").stdout.trim(), "[]");
    });
}
