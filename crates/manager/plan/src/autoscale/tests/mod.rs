//! Tests of the autoscaler's decisions.

mod comparison;
mod loads;
mod model;
mod signals;

use super::{History, Instance, ObservedJob, Readings, decide};
