//! Decides which packages a set of changed files can affect, and which of their targets `make check` then needs.

use std::collections::BTreeSet;

/// The files that affect how every package is built or tested.
const SHARED_FILES: [&str; 7] = ["Cargo.toml", "Cargo.lock", "Makefile", "clippy.toml", ".cargo/", ".config/", ".ci/lint"];
/// The package of the `roost` binary. Every selection includes it, because Cargo would otherwise give the dependencies fewer
/// features and compile them again.
const BINARY: &str = "roost";
/// The only integration test that `make check` runs, because it needs neither root nor other programs.
const SIMULATION: &str = "sim";

/// A member of the workspace. All paths are relative to the workspace's root.
pub struct Package {
    pub name: String,
    /// The directory with a final slash.
    pub directory: String,
    pub targets: Vec<Target>,
    pub dependencies: Vec<Dependency>,
}

pub struct Target {
    /// Cargo's word for the target, such as `lib`, `bin`, `test`, `bench` or `example`.
    pub kind: String,
    pub name: String,
    /// The path of the root module.
    pub path: String,
}

pub struct Dependency {
    pub name: String,
    pub is_for_tests: bool,
}

/// A line of Rust that names a file by a relative path.
pub struct FileUse {
    source: String,
    /// The path as it is written, up to its first variable part.
    path: String,
    /// Whether the file is compiled in. Otherwise a test reads it, and the path is relative to the package.
    is_included: bool,
}

/// Arguments for Cargo. Both lists are empty if the change affects no package.
pub struct Selection {
    /// The packages, and their targets whose tests run.
    pub tests: Vec<String>,
    /// The changed targets that `make check` cannot run, but still compiles and lints.
    pub linted: Vec<String>,
}

impl Package {
    fn depends_on(&self, names: &BTreeSet<&str>, with_tests: bool) -> bool {
        self.dependencies.iter().any(|one| names.contains(one.name.as_str()) && (with_tests || !one.is_for_tests))
    }

    /// Returns whether a file belongs to the package's library or binaries, so that it can affect other packages.
    fn builds_from(&self, file: &str) -> bool {
        let is_built = |rest: &str| !["tests/", "benches/", "examples/"].iter().any(|directory| rest.starts_with(directory));
        file.strip_prefix(&self.directory).is_some_and(is_built)
    }
}

impl Target {
    fn contains(&self, file: &str) -> bool {
        file == self.path || self.path.strip_suffix("main.rs").is_some_and(|directory| file.starts_with(directory))
    }

    fn is_run(&self) -> bool {
        matches!((self.kind.as_str(), self.name.as_str()), ("lib" | "bin", _) | ("test", SIMULATION))
    }

    fn argument(&self) -> String {
        if self.kind == "lib" { "--lib".to_owned() } else { format!("--{}={}", self.kind, self.name) }
    }
}

impl FileUse {
    /// Reads a line of the file `source`. Returns `None` unless it has a path that leads to a parent directory.
    pub fn parse(source: &str, line: &str) -> Option<Self> {
        let path = line.split('"').skip(1).step_by(2).find(|text| text.trim_start_matches('/').starts_with(".."))?;
        let path = path.split('{').next()?.to_owned();
        Some(Self { source: source.to_owned(), path, is_included: !line.contains("CARGO_MANIFEST_DIR") })
    }

    fn reads(&self, package: &Package, file: &str) -> bool {
        let base = if self.is_included { self.source.rsplit_once('/').unwrap_or_default().0 } else { &package.directory };
        let mut parts = Vec::new();
        for part in base.split('/').chain(self.path.split('/')).filter(|part| !part.is_empty()) {
            if part == ".." { parts.truncate(parts.len().saturating_sub(1)) } else { parts.push(part) }
        }
        file.starts_with(&parts.join("/"))
    }
}

/// Selects what the changed files can affect. An empty list of files selects everything.
pub fn select(packages: &[Package], uses: &[FileUse], changed: &[String]) -> Selection {
    let is_shared =
        |file: &String| SHARED_FILES.iter().any(|path| file == path || (path.ends_with('/') && file.starts_with(path)));
    let affected = match changed.is_empty() || changed.iter().any(is_shared) {
        true => packages.iter().collect(),
        false => affected(packages, uses, changed),
    };
    if affected.is_empty() {
        return Selection { tests: Vec::new(), linted: Vec::new() };
    }
    let names: BTreeSet<&str> = affected.iter().map(|package| package.name.as_str()).chain([BINARY]).collect();
    let (run, others): (Vec<_>, Vec<_>) =
        affected.iter().flat_map(|package| &package.targets).partition(|target| target.is_run());
    let run: BTreeSet<String> = run.into_iter().map(Target::argument).collect();
    let is_changed = |target: &&Target| target.kind != "custom-build" && changed.iter().any(|file| target.contains(file));
    Selection {
        tests: names.into_iter().map(|name| format!("--package={name}")).chain(run).collect(),
        linted: others.into_iter().filter(is_changed).map(Target::argument).collect(),
    }
}

/// Returns the packages whose tests can give another result.
fn affected<'a>(packages: &'a [Package], uses: &[FileUse], changed: &[String]) -> Vec<&'a Package> {
    let uses_changed = |package: &Package, counts: &dyn Fn(&FileUse) -> bool| {
        let mut own = uses.iter().filter(|one| one.source.starts_with(&package.directory) && counts(one));
        own.any(|one| changed.iter().any(|file| one.reads(package, file)))
    };
    let is_edited = |package: &&Package| {
        changed.iter().any(|file| package.builds_from(file))
            || uses_changed(package, &|one| one.is_included && package.builds_from(&one.source))
    };
    let mut rebuilt: BTreeSet<&str> = packages.iter().filter(is_edited).map(|package| package.name.as_str()).collect();
    while let Some(next) = packages.iter().find(|one| !rebuilt.contains(one.name.as_str()) && one.depends_on(&rebuilt, false)) {
        rebuilt.insert(&next.name);
    }
    let is_affected = |package: &&Package| {
        let is_in_a_run_test = |one: &FileUse| {
            package.builds_from(&one.source)
                || package.targets.iter().any(|target| target.is_run() && target.contains(&one.source))
        };
        rebuilt.contains(package.name.as_str())
            || package.depends_on(&rebuilt, true)
            || changed.iter().any(|file| file.starts_with(&package.directory))
            || uses_changed(package, &is_in_a_run_test)
    };
    packages.iter().filter(is_affected).collect()
}
