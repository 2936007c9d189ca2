//! The JSON messages in which Docker reports a pull, a push or a build.

use api::{Error, image::ImageProgress};
use serde_json::{Value, json};

/// Returns the first twelve digits of a digest, or any other text as it is.
pub fn short_id(digest: &str) -> &str {
    digest.strip_prefix("sha256:").and_then(|digits| digits.get(..12)).unwrap_or(digest)
}

pub fn status(text: &str) -> Value {
    json!({ "status": text })
}

/// Returns a line of a build's output.
pub fn line(text: &str) -> Value {
    json!({ "stream": format!("{text}\n") })
}

/// Converts progress to messages. `transfer` has the statuses of a layer during and after its transfer, if layers are shown.
pub fn messages(progress: &ImageProgress, transfer: Option<[&str; 2]>) -> Vec<Value> {
    match (progress, transfer) {
        (ImageProgress::Fetching { what, done, total }, Some([during, after])) => {
            let is_complete = done == total && *total > 0;
            let (status, detail) =
                if is_complete { (after, json!({})) } else { (during, json!({"current": done, "total": total})) };
            vec![json!({"status": status, "id": short_id(what.trim_start_matches("layer ")), "progressDetail": detail})]
        }
        (ImageProgress::Step { number, of, text, cached }, _) => std::iter::once(line(&format!("Step {number}/{of} : {text}")))
            .chain(cached.then(|| line(" ---> Using cache")))
            .collect(),
        (ImageProgress::Output { line: text, .. }, _) => vec![line(text)],
        _ => Vec::new(),
    }
}

/// Returns the last message of a stream that has failed. `text` is the whole error.
///
/// A failed `RUN` gets Docker's words, which tools look for, and its exit code, with which `docker build` exits.
pub fn failure(error: &Error, text: &str) -> Value {
    let command = || {
        let (step, code) = error.message.rsplit_once(" ended with exit code ")?;
        let ((place, instruction), code) = (step.split_once(": ")?, code.parse::<i32>().ok()?);
        let command = instruction.split_once(' ')?.1;
        let shell = if command.starts_with(['[', '-']) { "" } else { "/bin/sh -c " };
        Some(
            json!({"code": code, "message": format!("The command '{shell}{command}' returned a non-zero code: {code} ({place})")}),
        )
    };
    let detail = command().unwrap_or_else(|| json!({ "message": text }));
    json!({"error": detail["message"], "errorDetail": detail})
}
