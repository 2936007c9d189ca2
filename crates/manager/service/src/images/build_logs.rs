//! The logs of recent builds. They are kept only in memory, because a build's output can contain secrets.

use api::{
    Timestamp,
    image::ImageProgress,
    project::{ProjectId, local_name},
    stack::BuildLog,
};
use base::sync::IgnorePoison as _;
use std::{collections::VecDeque, sync::Mutex};

/// The most logs of all projects, and of one repository. With the limits below, all logs take at most about 30 MiB.
const LOGS_MAX: usize = 200;
const LOGS_PER_REPOSITORY: usize = 5;
/// The most lines of a log. Later lines replace the first ones.
const LINES_MAX: usize = 500;
/// The longest line, in bytes.
const LINE_MAX: usize = 250;

struct Line {
    text: String,
    /// The instruction that starts here. It can quote a credential.
    instruction: Option<String>,
}

struct Log {
    /// The stored name of the image.
    image: String,
    started: Timestamp,
    lines: VecDeque<Line>,
    omitted: usize,
}

/// The latest build of each image name, oldest first.
#[derive(Default)]
pub(crate) struct BuildLogs(Mutex<VecDeque<Log>>);

fn repository_of(image: &str) -> &str {
    image.rsplit_once(':').map_or(image, |(repository, _)| repository)
}

fn shorten(text: &str) -> String {
    text.char_indices().take_while(|(at, _)| *at < LINE_MAX).map(|(_, c)| c).collect()
}

impl BuildLogs {
    /// Starts an empty log for an image, and removes the oldest logs beyond the limits.
    pub(super) fn start(&self, image: &str, now: Timestamp) {
        let mut logs = self.0.lock().ignore_poison();
        logs.retain(|log| log.image != image);
        let is_similar = |log: &Log| repository_of(&log.image) == repository_of(image);
        if logs.iter().filter(|log| is_similar(log)).count() >= LOGS_PER_REPOSITORY
            && let Some(oldest) = logs.iter().position(is_similar)
        {
            logs.remove(oldest);
        }
        if logs.len() >= LOGS_MAX {
            logs.pop_front();
        }
        logs.push_back(Log { image: image.to_owned(), started: now, lines: VecDeque::new(), omitted: 0 });
    }

    /// Adds a step, a line of output or the result to an image's log.
    pub(super) fn add(&self, image: &str, progress: &ImageProgress) {
        let (text, instruction) = match progress {
            ImageProgress::Step { number, of, text, cached } => {
                (format!("step {number}/{of}{}", if *cached { " (cached)" } else { "" }), Some(shorten(text)))
            }
            ImageProgress::Output { line, .. } => (shorten(line), None),
            ImageProgress::Failed { error } => ("the build failed".to_owned(), Some(shorten(&error.message))),
            ImageProgress::Done { .. } => ("the build succeeded".to_owned(), None),
            _ => return,
        };
        let mut logs = self.0.lock().ignore_poison();
        let Some(log) = logs.iter_mut().rfind(|log| log.image == image) else { return };
        if log.lines.len() >= LINES_MAX {
            log.lines.pop_front();
            log.omitted += 1;
        }
        log.lines.push_back(Line { text, instruction });
    }

    /// Returns the logs of a project's repository, latest first. Without `with_instructions`, a step has only its number.
    pub(crate) fn list(&self, project: ProjectId, repository: &str, with_instructions: bool) -> Vec<BuildLog> {
        let logs = self.0.lock().ignore_poison();
        let text = |line: &Line| match line.instruction.as_ref().filter(|_| with_instructions) {
            Some(instruction) => format!("{}: {instruction}", line.text),
            None => line.text.clone(),
        };
        let own = logs.iter().rev().filter(|log| project.owns(&log.image) && repository_of(local_name(&log.image)) == repository);
        own.map(|log| BuildLog {
            image: local_name(&log.image).to_owned(),
            started: log.started,
            omitted_lines: log.omitted,
            lines: log.lines.iter().map(text).collect(),
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_keeps_its_last_lines_and_only_its_project_reads_it() {
        let (logs, image) = (BuildLogs::default(), "autopilot/shop:1");
        logs.start(image, Timestamp(1));
        (0..LINES_MAX).for_each(|at| logs.add(image, &ImageProgress::Output { number: 1, line: at.to_string() }));
        logs.add(image, &ImageProgress::Step { number: 2, of: 2, text: "RUN login sesame".to_owned(), cached: false });
        let last = |with_instructions| logs.list(ProjectId::DEFAULT, "autopilot/shop", with_instructions).remove(0).lines.pop();
        assert_eq!([last(true).unwrap(), last(false).unwrap()], ["step 2/2: RUN login sesame", "step 2/2"]);
        assert_eq!(logs.list(ProjectId::DEFAULT, "autopilot/shop", true)[0].omitted_lines, 1);
        assert!(logs.list(ProjectId::from_random([1, 2, 3]), "autopilot/shop", true).is_empty());
    }

    #[test]
    fn the_builds_of_one_application_do_not_displace_those_of_another() {
        let logs = BuildLogs::default();
        logs.start("autopilot/blog:1", Timestamp(0));
        (0..LOGS_MAX).for_each(|tag| logs.start(&format!("autopilot/shop:{tag}"), Timestamp(0)));
        let count = |repository| logs.list(ProjectId::DEFAULT, repository, true).len();
        assert_eq!([count("autopilot/blog"), count("autopilot/shop")], [1, LOGS_PER_REPOSITORY]);
    }
}
