//! Tests what `roost drill` prints, and its exit codes.

use crate::commands::harness::{TIMEOUT, block_on, eventually, fails, ok, with_tiny, words};
use api::drill::{DrillReport, DrillSummary, LossCause};
use serde_json::json;

#[test]
fn a_drill_lists_what_returns_and_what_does_not_and_changes_nothing() {
    with_tiny(3, |lab| {
        ok(lab, "job add tiny 3 --name web");
        eventually(TIMEOUT, "the image has copies", || lab.roost(&words("drill --ignore manager")).code == 0);
        fails(lab, "drill", 1, "the cluster has 1 single point of failure");
        ok(lab, "run -d s2:notes tiny -v notes:/data");
        let plans = || {
            ["plan/job/web", "plan/piece/web/0", "plan/container/notes"]
                .map(|key| lab.cluster.store.get::<serde_json::Value>(key))
        };
        let before = plans();
        eventually(TIMEOUT, "the volume is reported", || ok(lab, "drill s2").stdout.contains("volume notes"));
        let text = ok(lab, "drill s2").stdout;
        for expected in [
            "If s2 is lost:\n\nInstances that come back:\n  web/",
            "Instances that do not come back:\n  notes: a standalone container stays on s2",
            "  volume notes: its only copy is on s2\n    fix: ",
        ] {
            assert!(text.contains(expected), "{expected}\n{text}");
        }
        let out = lab.fails(&words("drill -o json"), 1);
        let summary: DrillSummary = api::json::from_str(&out.stdout).unwrap();
        let points: Vec<_> =
            summary.single_points.iter().map(|one| format!("{} {}/{}", one.server, one.kind, one.name)).collect();
        assert_eq!(points, ["s1 manager/s1", "s2 container/notes", "s2 volume/notes"]);
        ok(lab, "drill --ignore manager --ignore container --ignore volume/notes");
        fails(lab, "drill --ignore manager --ignore container --ignore volume/other", 1, "1 single point");
        assert_eq!(plans(), before);

        let reader = block_on(lab.cluster.client_with_token(json!({ "role": "read" }))).unwrap();
        assert_eq!(block_on(reader.get::<DrillReport>("/v1/drill/s3")).unwrap().returning.len(), 1);
        fails(lab, "drill s4", 3, "no server s4");
        fails(lab, "drill --ignore volum", 2, "did you mean volume");
        lab.server("s3").power_off();
        eventually(TIMEOUT, "s3 is lost", || lab.roost(&words("drill s3")).code == 4);
        fails(lab, "drill", 1, "s3 is lost already");
    });
}

#[test]
fn a_replicated_volume_fails_over_only_where_its_container_can_run() {
    with_tiny(2, |lab| {
        ok(lab, "volume add data --server s2 --copies 2");
        ok(lab, "run -d db tiny -v data:/data -p 8000:80");
        let drill = |server| lab.get::<DrillReport>(&["drill", server]);
        eventually(TIMEOUT * 3, "the copy is complete", || drill("s2").returning.len() == 1);
        assert!(ok(lab, "drill s2").stdout.contains("volume data: it fails over to s1, and loses up to"));
        assert_eq!(
            drill("s1").lost.iter().map(|one| (one.name.as_str(), one.cause)).collect::<Vec<_>>(),
            [("db", LossCause::Lease)]
        );
        ok(lab, "run -d s1:other tiny -p 8000:80");
        let report = drill("s2");
        assert!(report.returning.is_empty() && report.lost[0].reason.contains("port 8000 taken by other"), "{report:#?}");
    });
}
