//! Decides whether the history of one register is linearizable, with the checker of `todc-utils`.
//!
//! The register starts at 0, and every write has a value of its own. A write with an unknown outcome may take effect at any time
//! after its call, or never. If a client saw its value, it is checked as a write that returns at the end of the history. Otherwise
//! it is left out: no other operation can depend on it, and each such write would double the search.

use std::collections::BTreeSet;
use todc_utils::{Action, History, Specification, WGLChecker};

#[derive(Clone, Copy, Debug)]
pub enum Access {
    Read(u64),
    Write(u64),
    /// A compare-and-swap. One that was refused is not recorded, so its value must never be read.
    Swap {
        from: u64,
        to: u64,
    },
}

/// An access with the logical times of its request and its response.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    pub access: Access,
    pub called: u64,
    /// This is `None` if the outcome is unknown.
    pub returned: Option<u64>,
}

struct Register;

impl Specification for Register {
    type State = u64;
    type Operation = Access;

    fn init() -> u64 {
        0
    }

    fn apply(access: &Access, state: &u64) -> (bool, u64) {
        match *access {
            Access::Read(value) => (value == *state, value),
            Access::Write(value) => (true, value),
            Access::Swap { from, to } => (from == *state, to),
        }
    }
}

/// Whether the operations can be ordered so that each takes effect between its request and its response.
pub fn is_linearizable(operations: &[Operation]) -> bool {
    let seen = operations.iter().filter_map(|operation| match operation.access {
        Access::Read(value) | Access::Swap { from: value, .. } => Some(value),
        Access::Write(_) => None,
    });
    let seen: BTreeSet<u64> = seen.collect();
    let mut actions = Vec::new();
    for (process, operation) in operations.iter().enumerate() {
        let (Access::Read(value) | Access::Write(value) | Access::Swap { to: value, .. }) = operation.access;
        if operation.returned.is_some() || seen.contains(&value) {
            actions.push((operation.called, process, Action::Call(operation.access)));
            actions.push((operation.returned.unwrap_or(u64::MAX), process, Action::Response(operation.access)));
        }
    }
    actions.sort_by_key(|(time, ..)| *time);
    let actions: Vec<_> = actions.into_iter().map(|(_, process, action)| (process, action)).collect();
    actions.is_empty() || WGLChecker::<Register>::is_linearizable(History::from_actions(actions))
}

#[test]
fn the_checker_accepts_only_histories_that_one_register_can_produce() {
    use Access::{Read, Swap, Write};
    let done = |access, called, returned| Operation { access, called, returned: Some(returned) };
    let unknown = |access, called| Operation { access, called, returned: None };
    for history in [
        [done(Write(1), 1, 6), done(Read(0), 2, 3), done(Read(1), 4, 5)],
        [unknown(Write(1), 1), done(Write(2), 2, 3), done(Read(1), 4, 5)],
        [unknown(Swap { from: 0, to: 1 }, 1), done(Swap { from: 0, to: 2 }, 2, 3), done(Read(2), 4, 5)],
    ] {
        assert!(is_linearizable(&history), "{history:?}");
    }
    for (fault, history) in [
        ("a lost write", vec![done(Write(1), 1, 2), done(Read(0), 3, 4)]),
        ("a refused write that was stored", vec![done(Read(1), 1, 2)]),
        ("a read before the write", vec![done(Read(1), 1, 2), unknown(Write(1), 3)]),
        ("two leaders", vec![done(Swap { from: 0, to: 1 }, 1, 3), done(Swap { from: 0, to: 2 }, 2, 4)]),
        ("a repeated write", vec![unknown(Write(1), 1), done(Read(1), 2, 3), done(Write(2), 4, 5), done(Read(1), 6, 7)]),
    ] {
        assert!(!is_linearizable(&history), "{fault}");
    }
}
