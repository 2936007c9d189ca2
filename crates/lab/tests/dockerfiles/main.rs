//! Dockerfiles: each instruction and each trap, built by `roost build` and by Debian's `buildah`, and compared.
//!
//! `crates/lab/dockerfiles` has a folder for each case, and says in what the two rightly differ. `ROOST_DOCKERFILES=copy-link,user`
//! builds these cases only, and without `ROOST_LONG=1` it is one of three.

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

/// At least so many Dockerfiles are built.
const MIN_CASES: usize = 40;
/// One in so many is built each time.
const SHORT_STRIDE: usize = 3;
/// Milliseconds in a second.
const MILLIS_PER_SECOND: u64 = 1000;

/// One case, also when a helper panics: the others are built all the same.
fn report(builders: &Builders, case: &Case, since: i64) -> Report {
    catch_unwind(AssertUnwindSafe(|| run::run(builders, case, since))).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map_or("it panicked", String::as_str);
        Report { problems: vec![text.to_owned()], ..Report::default() }
    })
}

/// Prints what came of a case; what of it is wrong.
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
        println!("second builds without a change: {middle:?} in the middle, {longest:?} at most, of {}", times.len());
    }
}

#[test]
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
    assert!(wrong.is_empty(), "{} cases, and wrong in them:\n{}", cases.len(), wrong.join("\n"));
}
