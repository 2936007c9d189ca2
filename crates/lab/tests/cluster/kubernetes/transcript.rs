//! Runs a file of shell commands with their expected output, and reports all failures together.
//!
//! | Line | Meaning |
//! |---|---|
//! | `$ command` | The command must succeed. |
//! | `~ command` | The command is repeated until it succeeds with the expected output. |
//! | `! command` | The command must exit with 1. Its output includes standard error. |
//! | `= text` | This is the whole output. |
//! | `2> text` | Standard error may have lines that contain the text. Any other line there is a failure. |
//! | `# text` | A comment. |
//! | `text` | The output contains the text. |
//!
//! In the output, each run of white space counts as one space.

use super::client::Cluster;
use lab::Output;
use lab::command_line::words;
use std::time::Duration;

/// The time for one step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(40);
/// The time for one step after a failure, which often makes later steps wait in vain.
const TIMEOUT_AFTER_FAILURE: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Ends the background jobs of a step, which would keep its output open.
const PROLOGUE: &str = "trap 'kill $(jobs -p) 2>/dev/null || true' EXIT";

struct Step<'a> {
    line: usize,
    marker: &'a str,
    command: &'a str,
    expected: Vec<&'a str>,
    notices: Vec<&'a str>,
}

impl Step<'_> {
    fn problem(&self, output: &Output) -> Option<String> {
        let must_fail = self.marker == "!";
        if output.code != i32::from(must_fail) {
            return Some(format!("exit code {} after {:?}", output.code, output.elapsed));
        }
        let mut printed = words(&output.stdout);
        let is_allowed = |line: &str| line.trim().is_empty() || self.notices.iter().any(|notice| line.contains(notice));
        if must_fail {
            printed.extend(words(&output.stderr));
        } else if !output.stderr.lines().all(is_allowed) {
            return Some("unexpected text on standard error".to_owned());
        }
        let printed = printed.join(" ");
        let holds = |text: &str| text.strip_prefix('=').map_or_else(|| printed.contains(text), |whole| printed == whole.trim());
        self.expected.iter().find(|text| !holds(text)).map(|text| format!("expected {text}"))
    }

    fn run(&self, cluster: &Cluster, timeout: Duration) -> Result<(), String> {
        let (seconds, script) = (timeout.as_secs().to_string(), format!("{PROLOGUE}; {}", self.command));
        let began = base::env::instant();
        loop {
            let output =
                cluster.command(&["timeout", "--signal=KILL", &seconds, "bash", "-euo", "pipefail", "-c", &script]).run();
            let Some(problem) = self.problem(&output) else { return Ok(()) };
            if self.marker != "~" || began.elapsed() > timeout {
                return Err(format!("{problem}\n--- stdout\n{:.3000}\n--- stderr\n{:.3000}", output.stdout, output.stderr));
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }
}

fn parse(source: &str) -> Vec<Step<'_>> {
    let mut steps: Vec<Step<'_>> = Vec::new();
    for (index, text) in source.lines().enumerate().filter(|(_, text)| !text.is_empty() && !text.starts_with('#')) {
        match text.split_once(' ') {
            Some((marker @ ("$" | "~" | "!"), command)) => {
                steps.push(Step { line: index + 1, marker, command, expected: Vec::new(), notices: Vec::new() });
            }
            Some(("2>", notice)) => steps.last_mut().unwrap().notices.push(notice),
            _ => steps.last_mut().unwrap().expected.push(text),
        }
    }
    steps
}

/// Runs every step of a transcript. Each failure is printed at once, so that it is also shown if the test times out.
#[track_caller]
pub fn check(cluster: &Cluster, file: &str) {
    let source = std::fs::read_to_string(cluster.home.join(file)).unwrap();
    let mut failed = Vec::new();
    for step in parse(&source) {
        if let Err(problem) = step.run(cluster, if failed.is_empty() { TIMEOUT } else { TIMEOUT_AFTER_FAILURE }) {
            eprintln!("FAILED {file}:{}: {}\n{problem}", step.line, step.command);
            failed.push(step.line);
        }
    }
    assert!(failed.is_empty(), "{file} failed at the lines {failed:?}\n{}", cluster.lab.roost(&["ls", "--all-projects"]));
}
