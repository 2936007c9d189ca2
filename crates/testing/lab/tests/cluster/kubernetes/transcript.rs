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
//! In the output, each run of white space counts as one space. A client's own log lines on standard error are ignored.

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
        let is_allowed =
            |line: &str| line.trim().is_empty() || is_client_log(line) || self.notices.iter().any(|notice| line.contains(notice));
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

/// Returns whether a line comes from the log of client-go or Helm. They log their own races, such as a watch that they have just
/// cancelled, although the command succeeds. A warning that they relay from the server is Roost's output, and is not such a line.
fn is_client_log(line: &str) -> bool {
    let first = line.split(' ').next().unwrap_or_default();
    // klog begins a line with its severity, the month and the day, as in `E0102`.
    let is_klog = first.len() == 5 && first.strip_prefix(['I', 'W', 'E']).is_some_and(|date| date.parse::<u16>().is_ok());
    let is_relayed = line.contains(" warnings.go:") || (line.contains("msg=\"Warning: ") && !line.contains(" reflector="));
    (is_klog || first.starts_with("level=")) && !is_relayed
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

#[test]
fn a_step_ignores_the_log_of_its_client_but_no_message_of_the_server() {
    let passes = |stderr: &str| {
        let (command_line, stdout) = (String::new(), String::new());
        let output = Output { command_line, code: 0, stdout, stderr: stderr.to_owned(), elapsed: Duration::ZERO };
        parse("$ helm test site")[0].problem(&output).is_none()
    };
    let watch = r#""Warning: watch ended with error" reflector="informer.go:1" err="context canceled""#;
    assert!(passes(&format!("I0102 10:00:00.000001 7 reflector.go:568] {watch}\nlevel=INFO msg={watch}\n")));
    for message in [
        "Warning: the field is ignored",
        r#"I0102 10:00:00.000001 7 warnings.go:110] "Warning: the field is ignored""#,
        r#"level=INFO msg="Warning: the field is ignored""#,
        "Error from server (NotFound): pods \"solo\" not found",
    ] {
        assert!(!passes(message), "{message}");
    }
}
