//! Tests the job commands on a job whose brief view does not list all instances.

use crate::commands::harness::{block_on, ok, with_tiny};
use api::view::JobView;

#[test]
fn a_large_job_is_added_listed_upgraded_and_deleted() {
    with_tiny(2, |lab| {
        let text = |line| {
            let out = ok(lab, line);
            out.stdout + &out.stderr
        };
        let added = text("job add tiny 70 --name web --strategy spread");
        assert!(added.contains("70/70 healthy") && added.contains("s2  35 instances"), "{added}");
        let brief: JobView = block_on(lab.cluster.root.get("/v1/jobs/web?brief=true")).unwrap();
        assert_eq!((brief.instances.len(), brief.totals.unwrap().instances), (1, 70));
        assert!(text("job list").contains("70/70"));
        let listed = lab.get::<Vec<JobView>>(&["job", "list"]).remove(0);
        assert_eq!((listed.instances.len(), listed.totals), (70, None));
        assert!(text("job upgrade web -e A=1 --parallel 70 -o wide").contains("web/70 "));
        ok(lab, "job delete web");
        assert_eq!(lab.containers(), []);
    });
}
