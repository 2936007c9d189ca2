//! Shows the progress of an image operation, such as a pull, push or import.

use crate::{
    output::message,
    progress::{ProgressLine, next_image_progress, print_status_once},
};
use api::{
    Error, Result,
    image::{ImageProgress, ImageRecord, Platform},
};
use futures_util::Stream;
use std::{cell::RefCell, time::Duration};

/// The successful result of an image operation.
pub enum ImageOutcome {
    Stored(Box<ImageRecord>),
    /// Several images were loaded from one archive.
    Loaded(Vec<ImageRecord>),
    /// The image was pushed to another registry, where it has this digest.
    Pushed(String),
}

impl ImageOutcome {
    /// Returns the images that the operation added to the cluster.
    pub fn into_images(self) -> Vec<ImageRecord> {
        match self {
            Self::Stored(image) => vec![*image],
            Self::Loaded(images) => images,
            Self::Pushed(_) => Vec::new(),
        }
    }
}

/// Shows the progress of an operation until it finishes or fails, and then prints a summary.
pub async fn follow(lines: impl Stream<Item = Result<ImageProgress>> + Unpin, name: &str) -> Result<()> {
    match wait_for_outcome(lines, name).await? {
        (ImageOutcome::Stored(image), took) => print_image_ready(&image, took),
        (ImageOutcome::Loaded(images), took) => images.iter().for_each(|image| print_image_ready(image, took)),
        (ImageOutcome::Pushed(digest), took) => message::done(&format!("{name} {digest} in {:.1} s", took.as_secs_f32())),
    }
    Ok(())
}

/// Prints that an image is ready, with its digest, its size and the time taken. Warns about 32-bit images.
pub fn print_image_ready(image: &ImageRecord, took: Duration) {
    message::done(&format!(
        "{}@sha256:{}…   {} in {:.1} s",
        image.name,
        super::list::short_digest(image),
        image.size,
        took.as_secs_f32()
    ));
    if Platform::from_image(&image.config).is_some_and(|platform| platform.is_32_bit()) {
        message::note(
            "this is a 32-bit image, whose system calls the default filter blocks: run it with --security-opt seccomp=unconfined",
        );
    }
}

/// Shows the progress of an operation that adds one image to the cluster. Returns the image and the time taken.
pub async fn wait_for_image(
    lines: impl Stream<Item = Result<ImageProgress>> + Unpin,
    name: &str,
) -> Result<(ImageRecord, Duration)> {
    match wait_for_outcome(lines, name).await? {
        (ImageOutcome::Stored(image), took) => Ok((*image, took)),
        (ImageOutcome::Loaded(_) | ImageOutcome::Pushed(_), _) => {
            Err(Error::failed(format!("unexpected result for image {name}")))
        }
    }
}

/// Shows the progress of an operation and returns its outcome, for callers that print their own summary.
pub async fn wait_for_outcome(
    lines: impl Stream<Item = Result<ImageProgress>> + Unpin,
    name: &str,
) -> Result<(ImageOutcome, Duration)> {
    let last = RefCell::default();
    tokio::select! {
        end = draw_progress(lines, name, &last) => end,
        never = print_status_once(name, &last) => match never {},
    }
}

/// Draws the progress line until the operation ends, and keeps the line's current text in `last`.
async fn draw_progress(
    mut lines: impl Stream<Item = Result<ImageProgress>> + Unpin,
    name: &str,
    last: &RefCell<String>,
) -> Result<(ImageOutcome, Duration)> {
    let (line, mut waiting) = (ProgressLine::new(name), None);
    let show = |done, total, text: &str| {
        last.replace(text.chars().take(60).collect());
        line.set(done, total, &last.borrow());
    };
    while let Some(progress) = next_image_progress(&mut lines, &mut waiting).await {
        match progress? {
            ImageProgress::Fetching { done, total, .. } => show(done, total, &api::Bytes(done).to_string()),
            ImageProgress::Working { message } | ImageProgress::Waiting { message } => show(0, 0, &message),
            ImageProgress::Failed { error } => {
                line.finish();
                return Err(error);
            }
            ImageProgress::Step { text, .. } => show(0, 0, &text),
            ImageProgress::Output { .. } => {}
            ImageProgress::Pushed { digest } => return Ok((ImageOutcome::Pushed(digest), line.finish())),
            ImageProgress::Loaded { images } => return Ok((ImageOutcome::Loaded(images), line.finish())),
            ImageProgress::Done { image } => return Ok((ImageOutcome::Stored(image), line.finish())),
        }
    }
    Err(Error::unreachable("the connection closed before the image was ready"))
}
