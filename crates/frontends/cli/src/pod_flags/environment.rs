//! Environment variables and labels, from flags or from files.

use crate::input;
use api::{
    Error, Result,
    collections::CollectMap as _,
    env_file::{self, name_problem},
};
use clap::Args;
use std::{collections::BTreeMap, path::PathBuf};

/// The flags for environment variables and labels.
#[derive(Args, Clone, Default)]
pub struct EnvironmentArgs {
    /// Set an environment variable; without a value, the local value is used
    #[arg(short, long = "env", value_name = "KEY[=VALUE]")]
    pub env: Vec<String>,
    /// Read environment variables from a file, one per line
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<PathBuf>,
    /// Set a label on the container
    #[arg(short, long, value_name = "KEY[=VALUE]")]
    pub label: Vec<String>,
    /// Same as --label; Roost stores annotations as ordinary labels
    #[arg(long, value_name = "KEY[=VALUE]")]
    pub annotation: Vec<String>,
    /// Read labels from a file, one per line
    #[arg(long, value_name = "FILE")]
    pub label_file: Vec<PathBuf>,
}

impl EnvironmentArgs {
    /// Returns the environment variables. `--env` overrides `--env-file`.
    pub fn variables(&self) -> Result<BTreeMap<String, String>> {
        parse_variables(&self.env, &self.env_file)
    }

    /// Returns the labels. Flags override `--label-file`, and a label without a value is empty.
    pub fn labels(&self) -> Result<BTreeMap<String, String>> {
        let all = read_lines(&self.label_file)?.into_iter().chain(self.annotation.iter().chain(&self.label).cloned());
        Ok(all
            .map(|line| line.split_once('=').map_or_else(|| (line.clone(), String::new()), |(k, v)| (k.to_owned(), v.to_owned())))
            .collect_map())
    }
}

/// Parses environment variables like Docker. A name without a value takes it from the local environment, and is omitted if it is
/// not set there.
pub fn parse_variables(typed: &[String], files: &[PathBuf]) -> Result<BTreeMap<String, String>> {
    let (mut all, local) = (BTreeMap::new(), |name: &str| std::env::var(name).ok());
    for file in files {
        let read = env_file::read(&input::text(file)?, &input::name(file), &|entry| Ok(local(entry.text)))?;
        read.warnings.iter().for_each(|warning| crate::output::message::note(&format!("warning: {warning}")));
        all.extend(read.variables);
    }
    if let Some((problem, number)) = typed.iter().zip(1..).find_map(|(line, number)| Some((name_problem(line)?, number))) {
        return Err(Error::usage(format!("--env number {number}: {problem}")));
    }
    let variable = |line: &String| match line.split_once('=') {
        Some((name, value)) => Some((name.to_owned(), value.to_owned())),
        None => local(line).map(|value| (line.clone(), value)),
    };
    all.extend(typed.iter().filter_map(variable));
    Ok(all)
}

/// Reads the lines of the files, without comments and empty lines.
fn read_lines(files: &[PathBuf]) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for file in files {
        for entry in api::primitives::text::entries(&input::text(file)?, &input::name(file))? {
            all.push(entry.text.to_owned());
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_override_files_and_a_bare_name_uses_the_local_value() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("env");
        std::fs::write(&file, "# comment\n\nA=1\n  B=x=y\nPATH\nROOST_NOT_SET_ANYWHERE\nC=\"quoted\"\n").unwrap();
        let all = parse_variables(&["A=2".to_owned(), "EMPTY=".to_owned()], std::slice::from_ref(&file)).unwrap();
        let text = |key: &str| all.get(key).map(String::as_str);
        assert_eq!((text("A"), text("B"), text("EMPTY"), text("C")), (Some("2"), Some("x=y"), Some(""), Some("\"quoted\"")));
        assert!(text("PATH").is_some() && text("ROOST_NOT_SET_ANYWHERE").is_none());
        assert!(parse_variables(&["=x".to_owned()], &[]).is_err() && parse_variables(&["a b=x".to_owned()], &[]).is_err());
        assert!(parse_variables(&[], &["/not/there".into()]).is_err());
    }
}
