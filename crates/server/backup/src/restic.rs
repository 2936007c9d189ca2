//! Runs restic. Secrets are passed as in-memory files, never as arguments or environment variables.

use crate::error_context;
use model::{
    Error, Result,
    backup::{Location, session::Access},
    error::sanitise_message,
};
use nix::sys::{
    memfd::{MFdFlags, memfd_create},
    prctl::set_pdeathsig,
    signal::Signal,
};
use std::{
    fs::{File, Permissions},
    io::{self, BufRead as _, BufReader, Read, Write as _},
    os::{
        fd::AsRawFd as _,
        unix::{fs::PermissionsExt as _, process::CommandExt as _},
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The maximum number of lines from restic's standard error that an error shows.
const MAX_STDERR_LINES: usize = 5;
/// The environment variables that restic inherits. Others could select a different repository or passphrase.
const INHERITED_VARIABLES: [&str; 7] =
    ["PATH", "HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy", "SSL_CERT_FILE", "SSH_AUTH_SOCK"];
/// The ssh command for SFTP repositories. It never prompts, and detects a dead server.
const SSH: &str = "ssh -o BatchMode=yes -o ConnectTimeout=15 -o ServerAliveInterval=15 -o ServerAliveCountMax=8";

/// restic, set up for one repository.
pub struct Restic {
    options: Vec<String>,
    variables: Vec<(&'static str, String)>,
    secrets: Vec<File>,
    scratch: PathBuf,
    /// The file that ssh logs to. restic would relay ssh's messages, but it can exit before it has read them.
    ssh_log: Option<String>,
}

impl Restic {
    /// Configures restic for a repository. Its cache is in `scratch`, so that no earlier session's cache can hide damage to the
    /// repository.
    pub fn new(access: &Access, scratch: &Path) -> Result<Self> {
        let mut restic =
            Self { options: Vec::new(), variables: Vec::new(), secrets: Vec::new(), scratch: scratch.to_owned(), ssh_log: None };
        let passphrase = restic.create_memory_file(&access.passphrase)?;
        restic.options = vec![format!("--repo={}", access.repository), format!("--password-file={passphrase}")];
        let credentials = access.credentials.as_ref().map(|text| restic.create_memory_file(text)).transpose()?;
        let hosts = access.known_hosts.as_ref().map(|text| restic.create_memory_file(text)).transpose()?;
        match Location::parse(&access.repository)? {
            Location::Directory(_) => {}
            Location::S3 => restic.variables.extend(credentials.map(|file| ("AWS_SHARED_CREDENTIALS_FILE", file))),
            Location::Sftp { host, port } => {
                let key = credentials.map(|file| format!(" -o IdentitiesOnly=yes -i {file}"));
                let hosts = hosts.map(|file| format!(" -o StrictHostKeyChecking=yes -o UserKnownHostsFile={file}"));
                let more: String = [key, hosts, port.map(|port| format!(" -p {port}"))].into_iter().flatten().collect();
                let log = restic.create_memory_file("")?;
                // restic splits the SFTP command at spaces, without a shell.
                restic.options.push(format!("--option=sftp.command={SSH}{more} -E {log} {host} -s sftp"));
                restic.ssh_log = Some(log);
            }
        }
        Ok(restic)
    }

    /// Creates an in-memory file with this text and returns its path. The path is in this process's `/proc` entry, because ssh
    /// closes inherited descriptors.
    fn create_memory_file(&mut self, text: &str) -> Result<String> {
        let mut file =
            File::from(memfd_create(c"secret", MFdFlags::MFD_CLOEXEC).map_err(error_context("make a file in memory"))?);
        let written = file.set_permissions(Permissions::from_mode(0o600)).and_then(|()| writeln!(file, "{text}"));
        written.map_err(error_context("write a file in memory"))?;
        let path = format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd());
        self.secrets.push(file);
        Ok(path)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("restic");
        command.args(&self.options).args(arguments).current_dir(self.scratch.join(model::backup::session::DATA)).env_clear();
        command.envs(INHERITED_VARIABLES.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        command.envs(self.variables.iter().cloned()).env("HOME", "/root").env("RESTIC_PROGRESS_FPS", "1");
        command.env("TMPDIR", &self.scratch).env("RESTIC_CACHE_DIR", self.scratch.join("cache"));
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        // On SIGINT restic removes its lock before it exits.
        // SAFETY: prctl is async-signal-safe, and touches no memory.
        unsafe { command.pre_exec(|| Ok(set_pdeathsig(Signal::SIGINT)?)) };
        command
    }

    /// Runs restic, and calls `each` with every line of its output. Any non-zero exit code gives an error with the message
    /// `failure`, including code 3, which means that some files could not be read.
    pub fn run(&self, arguments: &[&str], failure: &str, each: &mut dyn FnMut(&[u8])) -> Result<()> {
        let mut child = self.command(arguments).spawn().map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Error::failed("restic is not installed").hint("install it: apt install restic"),
            _ => error_context("start restic")(error),
        })?;
        let (output, errors) = (child.stdout.take(), child.stderr.take());
        let details = std::thread::scope(|scope| {
            let stderr_reader = scope.spawn(|| read_stderr(errors));
            lines(output).for_each(|line| each(&line));
            stderr_reader.join().unwrap_or_default()
        });
        let status = child.wait().map_err(error_context("wait for restic"))?;
        let details = [self.take_ssh_log(), details].concat();
        let details = if details.is_empty() { vec![format!("restic ended with {status}")] } else { details };
        if status.success() { Ok(()) } else { Err(Error { details, ..Error::failed(failure) }) }
    }

    /// Returns the first and last lines that ssh has logged since the previous call, without the `@` characters that frame its
    /// warnings.
    fn take_ssh_log(&self) -> Vec<String> {
        let Some(log) = &self.ssh_log else { return Vec::new() };
        let text = String::from_utf8_lossy(&std::fs::read(log).unwrap_or_default()).into_owned();
        // If the log cannot be emptied, the next error message repeats its lines.
        let _ = std::fs::write(log, "");
        let mut said = text.lines().map(|line| line.trim_matches(['@', ' ', '\r'])).filter(|line| !line.is_empty());
        [said.next(), said.next_back()].into_iter().flatten().map(|line| sanitise_message(format!("ssh: {line}"))).collect()
    }

    /// Runs restic, and returns its output without line ends.
    pub fn output(&self, arguments: &[&str], failure: &str) -> Result<Vec<u8>> {
        let mut all = Vec::new();
        self.run(arguments, failure, &mut |line| all.extend(line)).map(|()| all)
    }
}

fn lines(pipe: Option<impl Read>) -> impl Iterator<Item = Vec<u8>> {
    pipe.into_iter().flat_map(|pipe| BufReader::new(pipe).split(b'\n').map_while(io::Result::ok))
}

/// Returns the first lines of restic's standard error. The rest is drained, so that restic never blocks.
fn read_stderr(pipe: Option<impl Read>) -> Vec<String> {
    let mut all = lines(pipe).filter(|line| !line.is_empty());
    let first = all.by_ref().take(MAX_STDERR_LINES).map(|line| sanitise_message(String::from_utf8_lossy(&line).trim())).collect();
    all.for_each(drop);
    first
}
