//! Compares the usage history with the requests that a real Nginx has answered.

use crate::{TIMEOUT, cluster, curl, ok, start_backend};
use api::history::{Metric, UsageHistory};
use lab::{Lab, command_line::words, eventually};
use nix::sys::signal::Signal;

fn peak(lab: &Lab, object: &str, metric: Metric) -> f64 {
    let history = lab.get::<Vec<UsageHistory>>(&words(&format!("stats {object} --since 1h"))).remove(0);
    let series = history.series.into_iter().find(|series| series.metric == metric).unwrap();
    series.peak.into_iter().flatten().fold(0.0, f64::max)
}

/// Returns a site's requests and errors in the minutes that have ended.
fn counts(lab: &Lab, site: &str) -> [f64; 2] {
    let history = lab.get::<Vec<UsageHistory>>(&words(&format!("stats site/{site} --since 1h"))).remove(0);
    [0, 1].map(|at| (history.series[at].mean[..60].iter().flatten().sum::<f64>() * 60.0).round())
}

#[test]
#[ignore = "long: waits for whole minutes of history"]
fn every_response_of_a_site_is_counted_once() {
    let lab = &cluster(1, &["nginx"]);
    start_backend(lab, "run -d --name a tiny");
    start_backend(lab, "addjob --name web tiny 1");
    let address = lab.container("a").address.unwrap();
    ok(lab, "webserver add s1 -n ws");
    ok(lab, "project add shop --host ws=shop.example");
    let sites = [
        ("job.example", "job:web:80".to_owned(), "200"),
        ("*.any.example", format!("{address}:80"), "200"),
        ("name.example", "a.app:80".to_owned(), "200"),
        ("refused.example", format!("{address}:81"), "502"),
        ("missing.example", "service:none --allow-missing".to_owned(), "503"),
        ("shop.example --project shop", "--redirect http://job.example".to_owned(), "301"),
    ];
    sites.iter().for_each(|(site, backend, _)| drop(ok(lab, &format!("site add ws {site} {backend}"))));
    // A rate gives the exact number only in a minute that was measured from its start.
    eventually(TIMEOUT, "a second minute is measured", || {
        lab.get::<Vec<UsageHistory>>(&words("stats server/s1 --since 1h"))[0].series[0].mean.iter().flatten().count() >= 2
    });
    for reload in ["site add ws new.example a.app:80", "job scale web 2"] {
        for (site, _, status) in &sites {
            let url = format!("--connect-to ::{}: {}/?[1-10]", lab.address("s1"), words(site)[0].replace('*', "x"));
            assert_eq!(curl(lab, &format!("-o /dev/null -w %{{http_code}} {url}")), status.repeat(10), "{site}");
        }
        ok(lab, reload);
    }
    for (site, _, status) in &sites {
        eventually(TIMEOUT, site, || counts(lab, site) == [20.0, if status.starts_with('5') { 20.0 } else { 0.0 }]);
    }
    assert_eq!(counts(lab, "new.example"), [0.0; 2]);
    for object in ["server/s1", "job/web", "container/ws"] {
        for metric in [Metric::Cpu, Metric::Memory, Metric::Disk, Metric::Received, Metric::Sent] {
            assert!(peak(lab, object, metric) > 0.0, "{object} {metric:?}");
        }
    }
    latency_ends_at_the_headers(lab);
    the_log_stays_small_without_an_agent(lab);
}

fn latency_ends_at_the_headers(lab: &Lab) {
    let script = r"cd /srv/cgi-bin; printf '#!/bin/sh\nsleep 1; echo Content-Type: text/plain; echo; sleep 4; echo late' > env";
    lab.ok(&["exec", "a", "--", "sh", "-c", script]);
    assert_eq!(curl(lab, &format!("--connect-to ::{}: new.example/cgi-bin/env", lab.address("s1"))), "late");
    eventually(TIMEOUT, "the latency is recorded", || (0.99..4.0).contains(&peak(lab, "new.example", Metric::Latency)));
}

fn the_log_stays_small_without_an_agent(lab: &Lab) {
    let log = format!("/proc/{}/root/dev/shm/responses", lab.container("ws").pid.unwrap());
    let agent = lab.roost_process("s1", "agent").unwrap();
    agent.signal(Signal::SIGSTOP);
    lab.exec_on("s1", &["fallocate", "-l", "40M", &log]).run().assert_code(0);
    eventually(TIMEOUT, "the log is emptied", || lab.exec_on("s1", &["stat", "-c", "%s", &log]).run().text() == "0");
    agent.signal(Signal::SIGCONT);
}
