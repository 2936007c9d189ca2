//! Splits text into logical lines and words. Dockerfiles and recipes share this lexical layer.

pub mod heredoc;
pub mod lines;
pub mod words;
