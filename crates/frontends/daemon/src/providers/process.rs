//! Runs a program for a provider, with limits on its output. The program ends with the call, and with the manager.

use api::primitives::credentials::is_sensitive_name;
use control::provider::Failure;
use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use std::{io, process::Stdio};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    process::Command,
};

/// The most bytes of standard output. A list of a thousand machines has a twentieth of that.
pub const OUTPUT_MAX: u64 = 4 << 20;
/// The number of bytes at the end of standard error that are kept.
const TAIL_BYTES: usize = 8 << 10;
/// The number of last lines of standard error that a failure quotes.
const QUOTED_LINES: usize = 3;
/// The shell's variables whose names look like those of credentials, but which hold directories.
const DIRECTORY_VARIABLES: [&str; 2] = ["PWD", "OLDPWD"];
/// The length below which a variable's value is not taken for a credential, because it would match ordinary words.
const CREDENTIAL_MIN: usize = 8;

/// The result of a program that has ended.
#[derive(Debug)]
pub struct Ended {
    /// The exit code, or `None` if a signal killed the program.
    pub code: Option<i32>,
    pub stdout: Vec<u8>,
    stderr: String,
}

impl Ended {
    /// Returns a failure with the last lines of standard error, or with the exit code if there are none.
    pub fn failure(&self) -> Failure {
        let said = quote(&Vec::from_iter(self.stderr.lines()));
        Failure::new(match self.code {
            None => format!("killed by a signal {said}").trim_end().to_owned(),
            Some(code) if said.is_empty() => format!("exit code {code}"),
            Some(_) => said,
        })
    }

    /// Returns the failure of one of Roost's commands that ran with [`api::error::JSON_ERROR_VARIABLE`]. Unlike [`Self::failure`],
    /// it quotes no progress and no warnings.
    pub fn reported_failure(&self) -> Option<Failure> {
        let error: api::Error = serde_json::from_str(String::from_utf8_lossy(&self.stdout).lines().next_back()?).ok()?;
        let all = std::iter::once(&error.message).chain(&error.details).chain(&error.hint);
        let lines: Vec<&str> = all.flat_map(|text| text.lines()).collect();
        Some(Failure::new(quote(&lines)))
    }
}

/// Joins the last lines that are not empty, without the credentials in them.
fn quote(lines: &[&str]) -> String {
    let lines: Vec<&str> = lines.iter().map(|line| line.trim()).filter(|line| !line.is_empty()).collect();
    hide_credentials(&lines[lines.len().saturating_sub(QUOTED_LINES)..].join("; "))
}

/// Removes the credentials in the manager's environment from a program's message.
pub fn hide_credentials(message: &str) -> String {
    let variables = std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    hide_values(message, variables)
}

fn hide_values(message: &str, variables: impl Iterator<Item = (String, String)>) -> String {
    let is_credential = |(name, value): &(String, String)| {
        value.len() >= CREDENTIAL_MIN && is_sensitive_name(name) && !DIRECTORY_VARIABLES.contains(&name.as_str())
    };
    variables.filter(is_credential).fold(message.to_owned(), |message, (_, value)| message.replace(&value, "***"))
}

/// Kills a process group when it is dropped, unless its leader has been waited for.
struct Group(Option<Pid>);

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            let _ = killpg(leader, Signal::SIGKILL);
        }
    }
}

/// Runs a program with this standard input. Dropping the future kills the program and its children.
pub async fn run(mut command: Command, input: &[u8]) -> Result<Ended, Failure> {
    let program = command.as_std().get_program().to_string_lossy().into_owned();
    let failed = |error: io::Error| Failure::new(format!("{program}: {error}"));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0).kill_on_drop(true);
    // SAFETY: prctl(2) is one system call, and allowed between fork and exec.
    unsafe { command.pre_exec(|| nix::sys::prctl::set_pdeathsig(Signal::SIGKILL).map_err(Into::into)) };
    let mut child = command.spawn().map_err(failed)?;
    let mut group = Group(child.id().map(|pid| Pid::from_raw(pid.cast_signed())));
    let (Some(mut stdin), Some(stdout), Some(stderr)) = (child.stdin.take(), child.stdout.take(), child.stderr.take()) else {
        return Err(failed(io::ErrorKind::BrokenPipe.into()));
    };
    let feed = async move {
        // A program need not read its input.
        let _ = stdin.write_all(input).await;
        io::Result::Ok(())
    };
    let ((), stdout, stderr) = tokio::try_join!(feed, read_limited(stdout), read_tail(stderr)).map_err(failed)?;
    let status = child.wait().await.map_err(failed)?;
    group.0.take();
    Ok(Ended { code: status.code(), stdout, stderr })
}

/// Reads a stream to its end, and fails if it has more than [`OUTPUT_MAX`] bytes.
pub async fn read_limited(stream: impl AsyncRead + Unpin) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if stream.take(OUTPUT_MAX + 1).read_to_end(&mut bytes).await? as u64 > OUTPUT_MAX {
        return Err(io::Error::other(format!("it printed more than {}", api::Bytes(OUTPUT_MAX))));
    }
    Ok(bytes)
}

/// Reads a stream to its end, and returns its last whole lines. A line that was cut could end in a part of a secret.
async fn read_tail(mut stream: impl AsyncRead + Unpin) -> io::Result<String> {
    let (mut tail, mut chunk, mut is_cut) = (Vec::new(), vec![0; TAIL_BYTES], false);
    while let count @ 1.. = stream.read(&mut chunk).await? {
        tail.extend_from_slice(&chunk[..count]);
        is_cut |= tail.len() > TAIL_BYTES;
        tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
    }
    let text = String::from_utf8_lossy(&tail);
    Ok(if is_cut { text.split_once('\n').map_or("", |(_, rest)| rest) } else { &text }.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", script]);
        command
    }

    #[tokio::test]
    async fn output_is_limited_and_only_the_end_of_the_errors_is_kept() {
        assert!(run(shell("exec yes"), b"").await.unwrap_err().message.contains("it printed more than 4M"));
        let ended = run(shell("cat; seq 100000 >&2; exit 1"), b"input").await.unwrap();
        assert_eq!((ended.stdout.as_slice(), ended.failure().message.as_str()), (&b"input"[..], "99998; 99999; 100000"));
        assert_eq!(run(shell("exit 5"), &[0; 1 << 20]).await.unwrap().failure().message, "exit code 5");
    }

    #[tokio::test]
    async fn a_call_that_is_dropped_kills_the_children_of_its_program() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("pid");
        let read_pid = || std::fs::read_to_string(&file).ok()?.trim().parse::<u32>().ok();
        let started = async {
            while read_pid().is_none() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::select! {
            ended = run(shell(&format!("sleep 60 & echo $! >{}; wait", file.display())), b"") => panic!("{ended:?}"),
            () = started => {}
        }
        let stat = format!("/proc/{}/stat", read_pid().unwrap());
        let killed = async {
            while std::fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") Z ")) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), killed).await.unwrap();
    }

    #[test]
    fn a_command_of_roost_reports_its_error_without_its_progress() {
        let error = api::Error::failed("cannot join").detail("no route").hint("try again");
        let ended = |stdout: String| Ended { code: Some(1), stdout: stdout.into_bytes(), stderr: "copied".to_owned() };
        let failure = ended(format!("a plan\n{}\n", serde_json::json!(error))).reported_failure();
        assert_eq!(failure.unwrap().message, "cannot join; no route; try again");
        assert!(ended("a plan\n".to_owned()).reported_failure().is_none());
    }

    #[test]
    fn credentials_are_hidden() {
        let variables = [("HCLOUD_TOKEN", "0123456789"), ("KEYBOARD", "us"), ("HOME", "/home/roost")];
        let variables = variables.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(hide_values("us: 0123456789 in /home/roost", variables), "us: *** in /home/roost");
        let variables = [("CLOUD_PWD", "0123456789"), ("PWD", "/home/roost")].map(|(name, value)| (name.into(), value.into()));
        assert_eq!(hide_values("0123456789 in /home/roost", variables.into_iter()), "*** in /home/roost");
    }
}
