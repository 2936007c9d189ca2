//! Builds Dockerfiles for each instruction and edge case with both `roost build` and Debian's `buildah`, and compares the images.
//!
//! `crates/testing/lab/dockerfiles` has a directory for each case and lists the accepted differences. `ROOST_DOCKERFILES=copy-link,user`
//! builds only these cases. Without `ROOST_LONG=1`, every third case is built.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

mod accepted_differences;
mod build_context;
mod builders;
mod case;
mod compare;
mod image;
mod run;
mod tree;

use accepted_differences::Table;
use builders::Builders;
use case::Case;
use run::Report;
use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    time::Duration,
};

/// The minimum number of cases that must exist.
const MIN_CASES: usize = 40;
/// Without `ROOST_LONG=1`, only one case out of this many is built.
const SHORT_STRIDE: usize = 3;
const MILLIS_PER_SECOND: u64 = 1000;

/// Runs one case. A panic becomes a reported problem, so that the other cases still run.
fn report(builders: &Builders, case: &Case, since: i64) -> Report {
    catch_unwind(AssertUnwindSafe(|| run::run(builders, case, since))).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map_or("it panicked", String::as_str);
        Report { problems: vec![text.to_owned()], ..Report::default() }
    })
}

/// Prints a case's accepted differences, and returns its problems and unexpected differences.
fn evaluate(case: &Case, report: &Report, table: &mut Table) -> Vec<String> {
    let mut wrong: Vec<String> = report.problems.iter().map(|problem| format!("{}: {problem}", case.name)).collect();
    println!("{}: {}", case.name, case.about);
    for found in &report.differences {
        match table.find_reason(&case.name, found) {
            Some(why) => println!("    {found}, because {why}"),
            None => wrong.push(format!("{}: {found}", case.name)),
        }
    }
    wrong
}

fn print_rebuild_times(mut times: Vec<Duration>) {
    times.sort_unstable();
    if let (Some(middle), Some(longest)) = (times.get(times.len() / 2), times.last()) {
        println!("rebuilds without a change: {middle:?} median, {longest:?} at most, of {}", times.len());
    }
}

#[test]
#[ignore = "long: builds every Dockerfile with two builders"]
fn images_match_those_of_buildah() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("dockerfiles");
    let (mut cases, mut table) = (Case::all(&folder), Table::read(&folder.join("README.md")));
    assert!(cases.len() >= MIN_CASES, "only {} cases", cases.len());
    let chosen = std::env::var("ROOST_DOCKERFILES").ok();
    let mut turn = 0..;
    cases.retain(|case| match &chosen {
        Some(chosen) => chosen.split(',').any(|name| name == case.name),
        None => lab::is_long() || turn.next().is_some_and(|turn| turn % SHORT_STRIDE == 0),
    });
    let since = i64::try_from(base::env::now_millis() / MILLIS_PER_SECOND).unwrap();
    let builders = Builders::new();
    let (mut wrong, mut times) = (Vec::new(), Vec::new());
    for case in &cases {
        let report = report(&builders, case, since);
        times.extend(report.rebuild_time);
        wrong.extend(evaluate(case, &report, &mut table));
    }
    print_rebuild_times(times);
    if chosen.is_none() && lab::is_long() {
        wrong.extend(table.unused_rows());
    }
    assert!(wrong.is_empty(), "{} cases, with these failures:\n{}", cases.len(), wrong.join("\n"));
}
