//! Prints how long Roost and a model of Kubernetes' default autoscaler need to follow a step in load.

#![allow(dead_code, reason = "the unit tests use the other parts of these modules")]

#[path = "../src/autoscale/tests/comparison.rs"]
mod comparison;
#[path = "../src/autoscale/tests/model.rs"]
mod model;

use plan::autoscale::{History, Instance, ObservedJob, Readings, decide};

fn main() {
    print!("{}", comparison::table());
}
