//! Fuzz targets for the parsers of untrusted input. Each target has a module with its properties and a binary that runs them.
//! `make fuzz` runs all targets; see docs/design/fuzzing.md.
//!
//! *Invariant:* a property depends only on the input bytes, and panics when it is violated. Overflows, unbounded recursion, and
//! use of more than 512 MiB or 10 seconds are detected by the build profile and by libFuzzer, so no property checks them.

pub mod archive;
pub mod catalogue;
pub mod compose;
pub mod discovery;
pub mod docker_api;
pub mod dockerfile;
pub mod dockerignore;
pub mod env_file;
pub mod kube_patch;
pub mod kube_protobuf;
pub mod kube_stream;
pub mod layer;
pub mod manifest;
pub mod recipe;
pub mod reference;
pub mod seeds;
pub mod stack_file;

/// Returns the input as text, or `None` if it is not valid UTF-8.
fn as_text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok()
}

/// Asserts that an error message is one non-empty line of bounded length, without control characters that a terminal would
/// interpret.
fn check_message(error: &impl std::fmt::Display) {
    let says = error.to_string();
    assert!(!says.trim().is_empty(), "an error message is empty");
    assert!(!says.contains(char::is_control), "an error message contains control characters: {says:?}");
    assert!(says.chars().count() <= MAX_MESSAGE_CHARS, "an error message has {} characters: {says}", says.chars().count());
}

/// The maximum length of an error message in characters: the limit of `api::error`, plus an allowance for the location.
const MAX_MESSAGE_CHARS: usize = 1024;
