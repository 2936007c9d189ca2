//! Runs the seeded scenario through the program behind `make sim`.

use std::process::Command;

const PROGRAM: &str = env!("CARGO_BIN_EXE_roost-sim");

fn simulate(seeds: &str) -> (bool, String) {
    run(Command::new(PROGRAM).arg(seeds))
}

/// Returns whether the program succeeded, and what it printed.
fn run(command: &mut Command) -> (bool, String) {
    let output = command.output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let mut traces = Vec::new();
    for seed in ["1", "2", "3", "4", "5"] {
        let ((_, first), (_, second)) = (simulate(seed), simulate(seed));
        assert_eq!(first.lines().zip(second.lines()).find(|(a, b)| a != b), None, "seed {seed}");
        assert!(first.contains("is acknowledged") && first.contains(" steps, digest "), "{first}");
        assert!(!traces.contains(&first), "seed {seed} repeats another");
        traces.push(first);
    }
}

#[test]
fn the_first_fifty_seeds_keep_the_invariants_and_converge() {
    let (passed, output) = simulate("0..50");
    assert!(passed && output.starts_with("0 of 50 seeds failed"), "{output}");
}

/// The seeds have the lowest priority, so that they use the processor time in which the sandbox tests wait.
#[test]
#[ignore = "long: takes ten minutes of processor time"]
fn the_rest_of_five_hundred_seeds_keep_the_invariants_and_converge() {
    let (passed, output) = run(Command::new("nice").args(["-n", "19", PROGRAM, "50..500"]));
    assert!(passed && output.starts_with("0 of 450 seeds failed"), "{output}");
}

/// Runs `short` seeds with several managers, or 200 with `ROOST_LONG`.
fn run_with_managers(managers: &str, short: u32) {
    let count = if lab::is_long() { 200 } else { short };
    let (passed, output) = run(Command::new(PROGRAM).arg(format!("0..{count}")).arg(managers));
    assert!(passed && output.starts_with(&format!("0 of {count} seeds failed")), "{output}");
}

#[test]
fn seeds_with_three_managers_keep_the_invariants_and_converge() {
    run_with_managers("3", 5);
}

#[test]
fn seeds_with_five_managers_keep_the_invariants_and_converge() {
    run_with_managers("5", 2);
}

#[test]
fn the_same_seed_gives_the_same_trace_with_several_managers() {
    let [(_, first), (_, second)] = [(); 2].map(|()| run(Command::new(PROGRAM).args(["7", "3"])));
    assert_eq!(first.lines().zip(second.lines()).find(|(a, b)| a != b), None);
    assert!(first.contains("the member of s3 has started") && !first.contains(": leader-heartbeat\n"), "{first}");
}

#[test]
fn a_bad_number_of_managers_is_refused() {
    for managers in ["0", "8", "many"] {
        let (passed, output) = run(Command::new(PROGRAM).args(["1", managers]));
        assert!(!passed && output.contains("give a number of managers from 1 to 7"), "{output}");
    }
}

#[test]
fn a_bad_seed_is_refused() {
    let (passed, output) = simulate("many");
    assert!(!passed && output.contains("give a seed such as 7"), "{output}");
}
