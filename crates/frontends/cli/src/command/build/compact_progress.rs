//! Shows the build of an app's image as one line. The output of its commands is shown only if the build fails.

use super::{run_flags::ProgressArg, step_progress};
use crate::output::message;
use api::{
    Result,
    image::{ImageProgress, ImageRecord},
};
use futures_util::{Stream, StreamExt as _};
use std::{collections::VecDeque, time::Duration};

/// The number of output lines that are shown after a failure.
const TAIL_LINES: usize = 15;

/// Follows a build or pull on a single progress line. Returns the image and the time taken.
pub async fn follow_on_one_line<S>(lines: S, name: &str) -> Result<(ImageRecord, Duration)>
where
    S: Stream<Item = Result<ImageProgress>> + Unpin,
{
    let mut build = Summary::default();
    // The progress line is drawn only on a terminal. Without one, a single notice is printed instead.
    let mut needs_notice = !std::io::IsTerminal::is_terminal(&std::io::stderr());
    let summarized = lines.map(|line| {
        if matches!(line, Ok(ImageProgress::Step { .. })) && std::mem::take(&mut needs_notice) {
            message::note(&format!("building the image {name}, which can take a few minutes"));
        }
        line.map(|progress| build.summarize(progress))
    });
    let result = step_progress::follow(summarized, name, ProgressArg::Auto).await;
    if result.is_err() {
        build.tail.iter().for_each(|line| message::note(&format!("  | {line}")));
    }
    result
}

/// The current step of a build and its latest output.
#[derive(Default)]
struct Summary {
    step: String,
    tail: VecDeque<String>,
}

impl Summary {
    /// Turns steps and their output into text for the progress line. Other messages pass unchanged.
    fn summarize(&mut self, progress: ImageProgress) -> ImageProgress {
        match progress {
            ImageProgress::Step { number, of, .. } => {
                self.step = format!("step {number}/{of}");
                ImageProgress::Working { message: self.step.clone() }
            }
            ImageProgress::Output { line, .. } => {
                let message = format!("{} {}", self.step, line.replace(char::is_control, " ").trim());
                if self.tail.len() == TAIL_LINES {
                    self.tail.pop_front();
                }
                self.tail.push_back(line);
                ImageProgress::Working { message }
            }
            other => other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_goes_to_the_progress_line_and_its_end_is_kept() {
        let mut build = Summary::default();
        build.summarize(ImageProgress::Step { number: 2, of: 3, text: "RUN apt-get install nginx".to_owned(), cached: false });
        for count in 1..=200 {
            let shown = build.summarize(ImageProgress::Output { number: 2, line: format!("line {count}\r") });
            assert!(matches!(shown, ImageProgress::Working { message } if message == format!("step 2/3 line {count}")));
        }
        assert_eq!(build.tail.len(), TAIL_LINES);
        assert_eq!(build.tail.back().unwrap().trim(), "line 200");
    }
}
