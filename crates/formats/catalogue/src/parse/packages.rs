//! Parses the `[packages]` table, which defines how an app is built from distribution packages.

use super::{basic_fields, health_check};
use crate::{
    app::{Compile, Packages},
    parse::table_reader::{ErrorCollector, TableReader},
};
use std::collections::BTreeMap;
use toml::Value;

/// Parses the optional `[packages]` table.
pub fn parse_packages(fields: &mut TableReader, out: &mut ErrorCollector) -> Option<Packages> {
    let mut fields = TableReader::new("packages.", fields.table("packages", out)?);
    let packages = Packages {
        release: parse_release(&mut fields, out),
        install: parse_install(&mut fields, out),
        files: parse_files(&mut fields, out),
        run: parse_run(&mut fields, out),
        compile: parse_compile(&mut fields, out),
        command: basic_fields::parse_command(&mut fields, "command", out).unwrap_or_default(),
        stop_signal: parse_stop_signal(&mut fields, out),
        web: basic_fields::parse_web_port(&mut fields, out),
        ports: basic_fields::parse_optional_ports(&mut fields, out),
        volumes: basic_fields::parse_optional_volumes(&mut fields, out),
        check: health_check::parse_check(&mut fields, out),
    };
    fields.finish(out);
    if packages.command.is_empty() {
        out.add("packages.command", "packages.command is missing: the program that runs, and its arguments");
    }
    Some(packages)
}

/// Parses the release. A file without one has the package names and paths of the oldest.
fn parse_release(fields: &mut TableReader, out: &mut ErrorCollector) -> &'static str {
    let Some(name) = fields.optional_line("release", out) else { return Packages::OLDEST };
    let known = Packages::RELEASES.into_iter().find(|release| *release == name);
    if known.is_none() {
        out.add(
            "packages.release",
            format!("packages.release {name:?} is not supported: use {}", Packages::RELEASES.join(" or ")),
        );
    }
    known.unwrap_or(Packages::OLDEST)
}

fn parse_compile(fields: &mut TableReader, out: &mut ErrorCollector) -> Option<Compile> {
    let mut fields = TableReader::new("packages.compile.", fields.table("compile", out)?);
    let extract = parse_package_names(&mut fields, "extract", out);
    let compile = Compile {
        install: if extract.is_empty() {
            parse_install(&mut fields, out)
        } else {
            parse_package_names(&mut fields, "install", out)
        },
        extract,
        unpack: parse_package_names(&mut fields, "unpack", out),
        files: parse_files(&mut fields, out),
        run: parse_run(&mut fields, out),
    };
    fields.finish(out);
    if compile.run.is_empty() {
        out.add("packages.compile.run", "packages.compile.run is empty: list the commands that put files into /out");
    }
    Some(compile)
}

fn parse_install(fields: &mut TableReader, out: &mut ErrorCollector) -> Vec<String> {
    let (names, path) = (parse_package_names(fields, "install", out), fields.path("install"));
    if names.is_empty() {
        out.add(&path, format!("{path} is empty: list the packages it is made from"));
    }
    names
}

fn parse_package_names(fields: &mut TableReader, field: &'static str, out: &mut ErrorCollector) -> Vec<String> {
    let names = fields.texts(field, out).unwrap_or_default();
    let letter = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"+-.".contains(&b);
    for (index, name) in names.iter().enumerate() {
        if name.len() < 2 || !name.bytes().all(letter) || !name.starts_with(|c: char| c.is_ascii_alphanumeric()) {
            let says = format!("{name:?} is not the name of a package: use lower-case letters, digits and +-.");
            out.add(format!("{}.{index}", fields.path(field)), says);
        }
    }
    names
}

fn parse_files(fields: &mut TableReader, out: &mut ErrorCollector) -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    for (path, value) in fields.table("files", out).unwrap_or_default() {
        let field = format!("{}.{path}", fields.path("files"));
        let plain = |b: u8| b.is_ascii_alphanumeric() || b"/._-+".contains(&b);
        if !basic_fields::is_path(&path) || !path.bytes().all(plain) {
            out.add(&field, format!("file {path:?} is not a path: begin with /, and use letters, digits and ._-+"));
        }
        match value {
            Value::String(text) if !text.contains('\0') => drop(files.insert(path, text)),
            _ => out.add(&field, format!("file {path} must be a text: its content")),
        }
    }
    files
}

fn parse_run(fields: &mut TableReader, out: &mut ErrorCollector) -> Vec<String> {
    let lines = fields.texts("run", out).unwrap_or_default();
    for (index, line) in lines.iter().enumerate() {
        if line.trim().is_empty() || line.contains(char::is_control) || line.ends_with('\\') {
            let says = format!("{line:?} is not one command: longer ones are files that are run");
            out.add(format!("{}.{index}", fields.path("run")), says);
        }
    }
    lines
}

fn parse_stop_signal(fields: &mut TableReader, out: &mut ErrorCollector) -> Option<String> {
    let signal = fields.optional_line("stop_signal", out)?;
    let named = signal
        .strip_prefix("SIG")
        .is_some_and(|name| !name.is_empty() && name.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit()));
    if !named {
        out.add("packages.stop_signal", format!("packages.stop_signal {signal:?} is not a signal: write it as in SIGINT"));
    }
    Some(signal)
}
