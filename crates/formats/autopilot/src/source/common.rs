//! The parts that the generated Dockerfiles of all languages share.

use super::{Processes, shell};
use api::{Error, Result};

/// The user of a generated image. It has no entry in `/etc/passwd`, or the one that the base image gives it.
pub const USER: &str = "1000:1000";
/// The port of a generated image whose command Autopilot chooses.
const PORT: u16 = 8080;

/// Returns the lines that serve a folder of the source, or one of an earlier stage.
pub fn serve_files(from: &str) -> String {
    format!("FROM $WEB_IMAGE\nCOPY --chmod=755 {from} /usr/share/nginx/html\nEXPOSE 80\n")
}

/// The build argument that names the image of a static site's web server.
pub const WEB_IMAGE: &str = "ARG WEB_IMAGE=nginx:stable-alpine\n";

/// Returns the last lines of a Dockerfile, which start the web process. A Procfile's command wins over `guessed`.
pub fn start(processes: &Processes, guessed: Option<&str>) -> Result<String> {
    let run = |command: &str| format!("CMD {}\n", serde_json::json!(shell::arguments(command)));
    match (&processes.web, guessed) {
        (Some(command), _) => Ok(run(command)),
        (None, _) if !processes.workers.is_empty() && guessed.is_none() => Ok(String::new()),
        (None, Some(command)) => Ok(format!("ENV PORT={PORT}\nEXPOSE {PORT}\n{}", run(command))),
        (None, None) => Err(Error::usage("it is unclear how the application starts")
            .hint("add a Procfile with a line such as: web: gunicorn --bind 0.0.0.0:$PORT app:app")),
    }
}

/// Returns the first number with at most `parts` parts in a text such as `python-3.12.4` or `>=20`.
pub fn version_in(text: &str, parts: usize) -> Option<String> {
    let line = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'))?;
    let start = line.trim_start_matches(|c: char| !c.is_ascii_digit());
    let number = start.split(|c: char| !c.is_ascii_digit() && c != '.').next()?;
    let kept: Vec<&str> = number.split('.').take_while(|part| !part.is_empty()).take(parts).collect();
    (!kept.is_empty()).then(|| kept.join("."))
}
