//! Thresholds and silences.

use super::{Inbox, MINUTE, replace_leader};
use crate::commands::harness::{advance, fails, ok, up, words};
use api::alert::{AlertSettings, Silence};

#[test]
fn a_threshold_and_a_silence_survive_a_restart_and_the_alert_is_sent_after_the_silence() {
    up(1, |lab| {
        let inbox = Inbox::new(lab, "default");
        ok(lab, "alert settings --disk-percent 40");
        ok(lab, "alert silence s1 --for 3m");
        ok(lab, "alert silence --condition site_down --for 1h");
        replace_leader(lab);
        advance(MINUTE * 5 / 2);
        inbox.expect("firing", &[]);
        assert!(ok(lab, "alert list").stdout.contains("silenced"));
        advance(MINUTE);
        inbox.expect("firing", &["disk_full s1"]);
        let [left] = lab.get::<[Silence; 1]>(&words("alert silences"));
        ok(lab, "project add shop");
        fails(lab, &format!("--project shop alert unsilence {}", left.id), 3, "no silence");
        ok(lab, &format!("alert unsilence {}", left.id));
        assert_eq!(lab.get::<Vec<Silence>>(&words("alert silences")), []);
        assert_eq!(lab.get::<AlertSettings>(&words("--project shop alert settings")), AlertSettings::default());
    });
}

#[test]
fn invalid_requests_change_nothing() {
    up(1, |lab| {
        for (line, code, said) in [
            ("alert settings --disk-percent 80 --quota-percent 101", 2, "quota-percent is 1 to 100"),
            ("alert settings --fire-after 2d", 2, "at most 1d"),
            ("alert silence --for 31d", 2, "30 days"),
            ("alert silence --for 1h --condition disk", 2, "disk_full"),
            ("alert silence s9 --for 1h", 3, "s9"),
            ("--all-projects alert silence --for 1h", 2, "one project"),
            ("alert show web", 3, "no alert"),
        ] {
            fails(lab, line, code, said);
        }
        assert_eq!(lab.get::<AlertSettings>(&words("alert settings")), AlertSettings::default());
        assert_eq!(lab.get::<Vec<Silence>>(&words("alert silences")), []);
    });
}
