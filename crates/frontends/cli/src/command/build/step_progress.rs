//! Prints the progress of a build: one line per step, followed by the output of its command.

use super::run_flags::ProgressArg;
use crate::progress::{ProgressLine, next_image_progress};
use api::{
    Error, Result,
    image::{ImageProgress, ImageRecord},
};
use futures_util::Stream;
use std::time::Duration;

/// Prints a build's progress until it finishes. Returns the image and the time taken.
pub async fn follow<S>(mut lines: S, name: &str, how: ProgressArg) -> Result<(ImageRecord, Duration)>
where
    S: Stream<Item = Result<ImageProgress>> + Unpin,
{
    let (line, mut waiting) = (if how == ProgressArg::Auto { ProgressLine::new(name) } else { ProgressLine::hidden(name) }, None);
    while let Some(progress) = next_image_progress(&mut lines, &mut waiting).await {
        let progress = match progress {
            Ok(progress) => progress,
            Err(error) => {
                line.finish();
                return Err(error);
            }
        };
        if let Some(text) = format_progress(&progress).filter(|_| how != ProgressArg::Quiet) {
            line.note(&text);
        }
        match progress {
            ImageProgress::Fetching { done, total, .. } => line.set(done, total, &api::Bytes(done).to_string()),
            ImageProgress::Working { message } | ImageProgress::Waiting { message } => {
                line.set(0, 0, &message.chars().take(60).collect::<String>())
            }
            ImageProgress::Failed { error } => {
                line.finish();
                return Err(error);
            }
            ImageProgress::Done { image } => return Ok((*image, line.finish())),
            ImageProgress::Step { .. }
            | ImageProgress::Output { .. }
            | ImageProgress::Pushed { .. }
            | ImageProgress::Loaded { .. } => {}
        }
    }
    line.finish();
    Err(Error::unreachable("the connection closed before the image was ready"))
}

/// Formats a step or a line of command output. Returns `None` for other progress messages.
fn format_progress(progress: &ImageProgress) -> Option<String> {
    match progress {
        ImageProgress::Step { number, of, text, cached } => {
            let cached = if *cached { "   (cached)" } else { "" };
            Some(format!("{number}/{of} {text}{cached}"))
        }
        ImageProgress::Output { number, line } => Some(format!("  {number} | {line}")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_and_their_output_are_formatted() {
        let step = |text: &str, cached| format_progress(&ImageProgress::Step { number: 2, of: 5, text: text.to_owned(), cached });
        assert_eq!(step("RUN make", false).as_deref(), Some("2/5 RUN make"));
        assert_eq!(step("RUN make", true).as_deref(), Some("2/5 RUN make   (cached)"));
        let said = format_progress(&ImageProgress::Output { number: 2, line: "cc".to_owned() });
        assert_eq!(said.as_deref(), Some("  2 | cc"));
    }
}
