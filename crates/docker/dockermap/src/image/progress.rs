//! The JSON messages in which Docker reports a pull, a push or a build.

use api::{Error, error::FailedCommand, image::ImageProgress, legacy_messages};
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
        (ImageProgress::Fetching { what, layer, done, total }, Some([during, after])) => {
            let is_complete = done == total && *total > 0;
            let (status, detail) =
                if is_complete { (after, json!({})) } else { (during, json!({"current": done, "total": total})) };
            let id = layer.as_deref().or_else(|| legacy_messages::transferred_layer(what)).unwrap_or(what.as_str());
            vec![json!({"status": status, "id": short_id(id), "progressDetail": detail})]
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
        let failed = error.part.as_ref().and_then(|part| part.command.clone());
        let FailedCommand { place, instruction, exit_code: code } = failed.or_else(|| legacy_messages::failed_command(error))?;
        let command = instruction.split_once(' ')?.1;
        let shell = if command.starts_with(['[', '-']) { "" } else { "/bin/sh -c " };
        Some(
            json!({"code": code, "message": format!("The command '{shell}{command}' returned a non-zero code: {code} ({place})")}),
        )
    };
    let detail = command().unwrap_or_else(|| json!({ "message": text }));
    json!({"error": detail["message"], "errorDetail": detail})
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::error::RequestPart;

    #[test]
    fn a_layer_gets_its_short_id_from_an_agent_of_any_release() {
        let digest = "sha256:0123456789abcdef";
        for (what, layer) in [("other words".to_owned(), Some(digest.to_owned())), (format!("layer {digest}"), None)] {
            let progress = ImageProgress::Fetching { what, layer, done: 1, total: 2 };
            assert_eq!(messages(&progress, Some(["Pushing", "Pushed"]))[0]["id"], "0123456789ab");
        }
    }

    #[test]
    fn a_failed_command_gets_dockers_words_from_an_agent_of_any_release() {
        let command = FailedCommand { place: "Dockerfile:2".to_owned(), instruction: "RUN exit 3".to_owned(), exit_code: 3 };
        let coded = Error::failed("other words").with_part(RequestPart { command: Some(command), ..RequestPart::default() });
        let message = "The command '/bin/sh -c exit 3' returned a non-zero code: 3 (Dockerfile:2)";
        for error in [coded, Error::failed("Dockerfile:2: RUN exit 3 ended with exit code 3")] {
            assert_eq!(failure(&error, "whole")["errorDetail"], json!({"code": 3, "message": message}));
        }
        assert_eq!(failure(&Error::failed("no base"), "whole")["error"], "whole");
    }
}
