//! Compares the output for each directory in `tests/samples` with its `expected.json`, which is what docker-compose prints.
//!
//! A sample's file `arguments` has its command line, if that is more than `config`. `make conformance` runs the same samples
//! through docker-compose.

use compose::{Format, MemoryFiles, Options, model};
use std::{fs, path::Path};

const SAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/samples");

/// Reads the samples as if they were in `/samples`.
fn samples() -> MemoryFiles {
    let (mut files, mut pending) = (MemoryFiles::new(), vec![Path::new(SAMPLES).to_owned()]);
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else {
            files.insert(format!("/samples/{}", path.strip_prefix(SAMPLES).unwrap().display()), fs::read(path).unwrap());
        }
    }
    files
}

fn text<'a>(files: &'a MemoryFiles, path: &str) -> &'a str {
    files.get(path).map_or("", |bytes| std::str::from_utf8(bytes).unwrap())
}

/// Runs the sample in `directory` on `files`, with the arguments that `originals` has for it.
fn render(originals: &MemoryFiles, files: &MemoryFiles, directory: &str, format: Format) -> String {
    let environment = [("HOME".into(), "/home/user".into()), ("FROM_SHELL".into(), "shell".into())].into();
    let mut options = Options { working_directory: directory.into(), environment, ..Options::default() };
    let mut words = text(originals, &format!("{directory}/arguments")).split_whitespace().map(str::to_owned);
    while let Some(word) = words.next() {
        match word.as_str() {
            "config" => {}
            "-f" => options.files.extend(words.next()),
            "-p" => options.name = words.next(),
            "--env-file" => options.env_files.extend(words.next()),
            "--profile" => options.profiles.extend(words.next()),
            "--project-directory" => options.project_directory = words.next(),
            "--no-interpolate" => return compose::load_template(&options, files, &mut Vec::new()).unwrap().render(format),
            _ => options.services.push(word),
        }
    }
    compose::load(&options, files, &mut Vec::new()).unwrap().model.render(format)
}

/// Checks every sample after `save` has rewritten each file.
fn check_samples(save: impl Fn(&str) -> Vec<u8>) {
    let originals = samples();
    let files = originals.keys().map(|path| (path.clone(), save(text(&originals, path)))).collect();
    let mut count = 0;
    for (name, format) in [("/expected.json", Format::Json), ("/expected.yaml", Format::Yaml)] {
        for directory in originals.keys().filter_map(|path| path.strip_suffix(name)) {
            assert_eq!(
                render(&originals, &files, directory, format),
                text(&originals, &format!("{directory}{name}")),
                "{directory}"
            );
            count += 1;
        }
    }
    assert!(count > fs::read_dir(SAMPLES).unwrap().filter(|entry| entry.as_ref().unwrap().path().is_dir()).count());
}

#[test]
fn each_sample_gives_its_expected_output() {
    check_samples(|text| text.into());
}

#[test]
fn encodings_and_line_ends_change_nothing() {
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    check_samples(|text| windows(text).into());
    check_samples(|text| windows(text).encode_utf16().flat_map(u16::to_le_bytes).collect());
    check_samples(|text| windows(text).encode_utf16().flat_map(u16::to_be_bytes).collect());
    check_samples(|text| text.trim_end().into());
}

#[test]
fn the_printed_yaml_loads_as_the_same_project() {
    let originals = samples();
    for name in ["every-key", "short-syntax", "extends", "include", "named-services"] {
        let directory = format!("/samples/{name}");
        let yaml = render(&originals, &originals, &directory, Format::Yaml);
        let mut files = originals.clone();
        files.insert(format!("{directory}/compose.yaml"), yaml.clone().into());
        assert_eq!(render(&originals, &files, &directory, Format::Yaml), yaml, "{name}");
    }
}

#[test]
fn one_sample_has_every_key_of_a_service() {
    let files = samples();
    let sample = text(&files, "/samples/every-key/compose.yaml");
    for key in [model::Service::KEYS, model::Build::KEYS, model::Deploy::KEYS, model::Mount::KEYS].concat() {
        assert!([" ", "{"].iter().any(|before| sample.contains(&format!("{before}{key}:"))), "{key}");
    }
}

#[test]
fn each_invalid_file_gives_its_error() {
    let cases = include_str!("../samples/refused.txt").split("\n=== ").skip(1);
    assert!(cases.clone().count() > 50);
    for (expected, file) in cases.map(|case| case.split_once('\n').unwrap()) {
        let error = super::load(&[("compose.yaml", file)]).err().unwrap_or_else(|| panic!("accepted: {file}"));
        let parts: Vec<String> = [error.message].into_iter().chain(error.details).chain(error.hint).collect();
        assert_eq!(parts.join(" | "), expected);
    }
}
