//! Reads a Compose, Roost or Kubernetes file that a user has pasted.
//!
//! *Invariant:* the manager's files and environment are never read. The loaders do no I/O of their own, and [`Pasted`] gives them
//! only the text and the variables of the form.

use api::{
    Error, Name, Result,
    stack::{
        ExternalObject, SourceFile, StackObject, StackSource,
        names::{StackNames, StackNamesView},
    },
};
use base::supervise::Scope;
use compose::{
    Files, Options, Position, Variables, Warning,
    limits::{Budget, Size, TEXT_BYTES_MAX, VALUES_MAX},
    translate::{self, FileInfo, LocalFiles},
};
use manifest::{Entry, File, Format, Host, Naming};
use std::{io, sync::Arc};
use tokio::sync::Semaphore;

/// The name of the pasted file in messages and commands.
pub const FILE_NAME: &str = "stack.yaml";
/// The directory that the loaders are told the file is in.
const DIRECTORY: &str = "/pasted";
/// The name of the pasted variables in messages.
pub const VARIABLES_NAME: &str = ".env";
/// The maximum size of the file after its aliases are expanded.
const EXPANDED_MAX: Size = Size { values: 100_000, bytes: 4 << 20 };
const NO_FILES: &str = "a pasted file cannot use other files; use a named volume or inline content, or the command line";

/// Lets one file be parsed at a time, which bounds the memory and the threads in use.
static PARSER: Semaphore = Semaphore::const_new(1);

pub struct Pasted {
    pub stack: Name,
    /// The names that the stack has, and those that it cannot have.
    pub names: StackNamesView,
    pub project: String,
    pub source: StackSource,
    /// The variables of `source`, once they have been read.
    pub variables: Variables,
}

pub struct Loaded {
    pub objects: Vec<StackObject>,
    /// The volumes and networks that the stack uses but does not own.
    pub externals: Vec<ExternalObject>,
    /// The names that the stack has to reserve.
    pub names: Option<StackNames>,
    pub notes: Vec<String>,
    /// The notes about variables that are not set.
    pub unset_variables: Vec<Warning>,
}

/// Reads the variables as `roost compose` reads a `.env` file, and returns them with the warnings.
fn read_variables(text: &str) -> Result<(Variables, Vec<Warning>)> {
    let mut warnings = Vec::new();
    let variables = compose::read_env_text(text, VARIABLES_NAME, &mut warnings)?;
    Ok((variables, warnings))
}

/// Refuses a file whose aliases expand beyond [`EXPANDED_MAX`]. Other errors are left to the loader of its format.
fn check_expansion(files: &[SourceFile]) -> Result<()> {
    let (file, mut budget) = (Arc::<str>::from(FILE_NAME), Budget::default());
    let start = Position::new(&file, 1, 1);
    budget.add(Size { values: VALUES_MAX - EXPANDED_MAX.values, bytes: TEXT_BYTES_MAX - EXPANDED_MAX.bytes }, &start)?;
    files.iter().for_each(|own| drop(compose::yaml::parse_kubernetes(&own.text, &file, &mut budget)));
    budget.add(Size::default(), &start).map_err(|_| start.error("with its aliases expanded, the file is too large to paste"))
}

impl Pasted {
    /// Parses the file on a blocking thread.
    pub async fn load(self) -> Result<Loaded> {
        let permit = PARSER.acquire().await.map_err(|error| Error::failed(error.to_string()))?;
        let work = move || {
            // The thread holds the permit, because it continues if the request is cancelled.
            let _permit = permit;
            self.parse()
        };
        Scope::blocking(work).await.map_err(Error::failed)?
    }

    fn parse(mut self) -> Result<Loaded> {
        if !self.source.fits() {
            let error = Error::usage(format!("the file or its variables are larger than {} KiB", StackSource::BYTES_MAX >> 10));
            return Err(error.hint("use the command line"));
        }
        check_expansion(&self.source.files)?;
        let ((variables, warnings), mut is_compose) = (read_variables(&self.source.variables)?, false);
        self.variables = variables;
        for file in &self.source.files {
            is_compose |= manifest::detect_format(&file.text, &file.name)? == Format::Compose;
        }
        let mut loaded = if is_compose { self.parse_compose()? } else { self.parse_manifests()? };
        loaded.notes.extend(warnings.iter().map(ToString::to_string));
        loaded.unset_variables.extend(warnings.into_iter().filter(|warning| warning.is_unset_variable));
        if loaded.objects.is_empty() {
            return Err(Error::usage("the file defines no objects"));
        }
        Ok(loaded)
    }

    fn parse_compose(&self) -> Result<Loaded> {
        let options = Options {
            working_directory: DIRECTORY.to_owned(),
            environment: self.variables.clone(),
            files: self.source.files.iter().map(|file| file.name.clone()).collect(),
            // The names of a deployed project's volumes have its own spelling, such as `my_shop`.
            name: Some(self.names.own.source.clone())
                .filter(|source| !source.is_empty())
                .or_else(|| Some(self.stack.to_string())),
            keep_unnamed_services: true,
            ..Options::default()
        };
        let mut warnings = Vec::new();
        let mut project = compose::load(&options, self, &mut warnings)?;
        project.assign_stack(self.stack.clone(), self.names.clone());
        let mut notes = Vec::new();
        for (name, service) in &project.model.services {
            if service.build.is_some() {
                let at = project.position(&["services", name, "build"]);
                return Err(at.error("a pasted file cannot build an image; remove build, and name an existing image"));
            }
            // `${PWD}/data` is an absolute path, and would otherwise be mounted from the server.
            if service.volumes.iter().any(|mount| std::path::Path::new(&mount.source).starts_with(DIRECTORY)) {
                return Err(project.position(&["services", name, "volumes"]).error(NO_FILES));
            }
            if !matches!(service.pull_policy.as_str(), "" | "missing") {
                notes.push(format!("the pull_policy of {name} is ignored; the form decides when images are pulled"));
            }
        }
        let translation = translate::translate(&project, self)?;
        if translation.jobs.is_empty() && !project.disabled_services.is_empty() {
            return Err(Error::usage("the file has no enabled service").hint("set the variable COMPOSE_PROFILES"));
        }
        notes.extend(warnings.iter().chain(&translation.notes).map(ToString::to_string));
        Ok(Loaded {
            objects: translation.objects()?,
            externals: translation.external_objects(),
            names: translation.new_names,
            notes,
            unset_variables: warnings.into_iter().filter(|warning| warning.is_unset_variable).collect(),
        })
    }

    fn parse_manifests(&self) -> Result<Loaded> {
        let file = |own: &SourceFile| File { name: own.name.clone(), directory: ".".to_owned(), text: own.text.clone() };
        let stack = manifest::load(
            &Vec::from_iter(self.source.files.iter().map(file)),
            Naming { given: Some(&self.stack), directory: "" },
            self,
        )?;
        let (mut objects, mut notes) = (stack.objects, stack.notes);
        for namespace in stack.namespaces {
            let (name, source) = (namespace.name, namespace.source);
            if name.as_str() != self.project {
                let error = Error::usage(format!("{source}: the namespace {name} differs from the project {}", self.project));
                return Err(error.hint("switch to that project, or remove the namespace"));
            }
            if namespace.declared.is_some_and(|labels| !labels.is_empty()) {
                notes.push(format!("{source}: the labels of project {name} stay as they are"));
            }
            objects.extend(namespace.objects);
        }
        Ok(Loaded { objects, externals: Vec::new(), names: None, notes, unset_variables: Vec::new() })
    }
}

impl Files for Pasted {
    fn read(&self, path: &str) -> io::Result<Vec<u8>> {
        let file = self.source.files.iter().find(|file| path.rsplit_once('/') == Some((DIRECTORY, &file.name)));
        file.map(|file| file.text.as_bytes().to_vec()).ok_or_else(|| io::Error::other(NO_FILES))
    }

    fn is_file(&self, path: &str) -> bool {
        Files::read(self, path).is_ok()
    }
}

impl LocalFiles for Pasted {
    fn info(&self, _path: &str) -> io::Result<FileInfo> {
        Err(io::Error::other(NO_FILES))
    }

    fn list(&self, _path: &str, _most: usize) -> io::Result<Vec<String>> {
        Err(io::Error::other(NO_FILES))
    }
}

impl Host for Pasted {
    fn read(&self, _path: &str) -> io::Result<Vec<u8>> {
        Err(io::Error::other(NO_FILES))
    }

    fn entry(&self, _path: &str) -> io::Result<Entry> {
        Err(io::Error::other(NO_FILES))
    }

    fn variable(&self, name: &str) -> Option<Vec<u8>> {
        self.variables.get(name).map(|value| value.as_bytes().to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pasted(text: &str) -> Pasted {
        let files = vec![SourceFile { name: FILE_NAME.to_owned(), text: text.to_owned() }];
        Pasted {
            stack: "shop".parse().unwrap(),
            names: StackNamesView::default(),
            project: "default".to_owned(),
            source: StackSource { files, variables: "# The version\r\nTAG='2'\r\n".to_owned() },
            variables: Variables::new(),
        }
    }

    #[test]
    fn a_deployed_project_keeps_the_names_of_its_volumes_and_takes_none_of_another() {
        let mut file = pasted("services: {db: {image: tiny, volumes: ['rows:/rows']}}\nvolumes: {rows: }");
        (file.stack, file.names.own.source, file.names.may_reserve) = ("my-shop".parse().unwrap(), "my_shop".to_owned(), true);
        file.names.reserved.insert("job/my-shop-db".to_owned(), "shop-db".to_owned());
        let loaded = file.parse().unwrap();
        let names: Vec<_> = loaded.objects.iter().map(|object| object.name.as_str()).collect();
        assert!(names.contains(&"my_shop_rows") && names.iter().any(|name| name.starts_with("my-shop-db-")), "{names:?}");
        assert!(loaded.names.unwrap().keys.contains_key("volume/my_shop_rows"));
    }

    fn assert_refused(text: &str, reason: &str) {
        let error = pasted(text).parse().err().expect(text);
        assert!(format!("{error:?}").contains(reason), "{text}: {error:?}");
    }

    #[test]
    fn every_reference_to_another_file_is_refused() {
        for text in [
            "include: ['FILE']",
            "services: {web: {extends: {file: 'FILE', service: web}}}",
            "services: {web: {image: w, env_file: 'FILE'}}",
            "services: {web: {image: w, label_file: 'FILE'}}",
            "services: {web: {image: w, secrets: [key]}}\nsecrets: {key: {file: 'FILE'}}",
            "services: {web: {image: w, configs: [key]}}\nconfigs: {key: {file: 'FILE'}}",
            "services: {web: {image: w, build: .}}",
            "services: {web: {image: w, volumes: ['./src:/src']}}",
            "services: {web: {image: w, volumes: ['../console:/src:ro']}}",
            "services: {web: {image: w, volumes: ['${PWD}/src:/src']}}",
            "configs: {key: {file: 'FILE'}}",
            "secrets: {key: {file: 'FILE'}}",
            "jobs: {web: {image: w, mounts: ['./src:/src']}}",
        ] {
            for existing in ["Cargo.toml", concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml")] {
                assert_refused(&text.replace("FILE", existing), "a pasted file cannot");
            }
        }
    }

    #[tokio::test]
    async fn variables_come_only_from_the_form() {
        let loaded = pasted("services: {web: {image: 'web:${TAG}${PATH}'}}").load().await.unwrap();
        assert!(loaded.objects.iter().any(|object| object.spec["template"]["containers"][0]["image"]["name"] == "web:2"));
        assert!(loaded.notes.concat().contains("PATH"), "{:?}", loaded.notes);
        assert!(matches!(&loaded.unset_variables[..], [unset] if unset.message.contains("PATH")), "{:?}", loaded.notes);
        assert!(read_variables("A=pa$word").unwrap().1[0].is_unset_variable);
        assert!(pasted("secrets: {key: {env: TAG}}").parse().is_ok());
        assert_refused("secrets: {key: {env: PATH}}", "is not set");
        let error = read_variables("A=1\nhunter 2!").unwrap_err().message;
        assert!(error.starts_with(".env:2:") && !error.contains("hunter"), "{error}");
    }

    #[test]
    fn variables_can_be_copied_from_a_file() {
        for text in ["\u{feff}A=1\r\n", "export A=\"1\""] {
            assert_eq!(read_variables(text).unwrap().0.get("A").unwrap(), "1");
        }
    }

    #[test]
    fn manifests_stay_in_the_project() {
        let text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, namespace: default}";
        assert_eq!(pasted(text).parse().unwrap().objects.len(), 1);
        assert_refused(&text.replace("default", "other"), "differs from the project");
    }

    #[test]
    fn large_files_are_refused() {
        assert_refused(&"#".repeat(StackSource::BYTES_MAX + 1), "larger than 256 KiB");
        assert_refused(&format!("x-a: &a [{}]\nx-b: [{}]", "1, ".repeat(500), "*a, ".repeat(500)), "too large to paste");
    }
}
