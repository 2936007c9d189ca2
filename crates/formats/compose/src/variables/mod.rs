//! Variables: their substitution in values, and the files that define them.

pub mod env_file;
pub mod interpolate;

/// Finds the value of a variable.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

use crate::{MemoryFiles, Options, Variables, Warning, context::Context};

/// Reads a text as a project's `.env` file is read, without any variables of a shell. Messages call the text `name`.
pub fn read_env_text(text: &str, name: &str, warnings: &mut Vec<Warning>) -> api::Result<Variables> {
    let (options, files) = (Options::default(), MemoryFiles::from([(name.to_owned(), text.into())]));
    let (file, mut variables) = (env_file::EnvFile { path: name, from: None, raw: false }, Variables::new());
    file.read(&|_| None, &mut variables, &mut Context::new(&options, &files, warnings)).map(|()| variables)
}
