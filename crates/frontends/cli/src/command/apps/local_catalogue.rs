//! Loads this machine's app catalogue: the built-in apps, and those that the administrator defined in `/etc/roost/apps`.

use api::{Error, Result, collections::CollectMap as _};
use catalogue::{Catalogue, ValidationErrors};
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

/// The directory of locally defined apps, with one TOML file per app.
const APPS_DIR: &str = "/etc/roost/apps";
/// The maximum size of an app's file. The catalogue itself also rejects larger files.
const MAX_FILE_BYTES: usize = 128 * 1024;

/// This machine's catalogue, with the source text of the locally defined apps.
pub struct LocalCatalogue {
    /// The built-in and the locally defined apps.
    pub catalogue: Catalogue,
    /// The text of each local app file, by app name. The manager does not have these files.
    pub files: BTreeMap<String, String>,
}

/// Loads the catalogue of built-in and locally defined apps.
pub fn catalogue() -> Result<Catalogue> {
    load_with_files().map(|own| own.catalogue)
}

/// Loads the catalogue together with the text of the local app files.
pub fn load_with_files() -> Result<LocalCatalogue> {
    load(Path::new(APPS_DIR))
}

fn load(dir: &Path) -> Result<LocalCatalogue> {
    let ours = Catalogue::builtin()?;
    let files = read_app_files(dir)?;
    let named: Vec<(&str, &str)> = files.iter().map(|(id, _, text)| (id.as_str(), text.as_str())).collect();
    let catalogue =
        if files.is_empty() { ours } else { ours.extended(named).map_err(|problems| with_full_paths(problems, &files))? };
    Ok(LocalCatalogue { catalogue, files: files.into_iter().map(|(id, _, text)| (id, text)).collect_map() })
}

/// Replaces the file names in validation errors with the files' full paths on this machine.
fn with_full_paths(ValidationErrors(mut complaints): ValidationErrors, files: &[(String, PathBuf, String)]) -> ValidationErrors {
    for complaint in &mut complaints {
        if let Some((_, path, _)) = files.iter().find(|(id, _, _)| catalogue::file_name(id) == complaint.file) {
            complaint.file = path.display().to_string();
        }
    }
    ValidationErrors(complaints)
}

/// Returns the app name, path and text of each TOML file in a directory, sorted by path.
fn read_app_files(dir: &Path) -> Result<Vec<(String, PathBuf, String)>> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(Error::failed(format!("cannot list {}: {error}", dir.display()))),
    };
    let paths = entries.flatten().map(|entry| entry.path());
    let mut paths: Vec<PathBuf> = paths.filter(|path| path.extension().is_some_and(|ending| ending == "toml")).collect();
    paths.sort();
    paths.into_iter().map(read_app_file).collect()
}

fn read_app_file(path: PathBuf) -> Result<(String, PathBuf, String)> {
    let id = path.file_stem().map(|stem| stem.to_string_lossy().into_owned()).unwrap_or_default();
    let text = crate::input::text(&path)?;
    if text.len() > MAX_FILE_BYTES {
        return Err(Error::usage(format!("{} is too large for an app's file", path.display())));
    }
    Ok((id, path, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    const APP: &str = "title = \"Mine\"\nsummary = \"Mine\"\ncategory = \"Mine\"\nhome = \"https://mine.example.org\"\nlicence = \"MIT\"\n\
        image = \"docker.io/example/mine:1\"\nports = [\"80\"]\nknown = \"me\"\n";

    #[test]
    fn local_apps_extend_the_built_in_catalogue() {
        let folder = tempfile::tempdir().unwrap();
        let catalogue = |folder: &Path| load(folder).unwrap().catalogue;
        assert_eq!(catalogue(folder.path()), Catalogue::builtin().unwrap());
        assert_eq!(catalogue(&folder.path().join("none")), Catalogue::builtin().unwrap());
        fs::write(folder.path().join("mine.toml"), APP).unwrap();
        fs::write(folder.path().join("README"), "no app").unwrap();
        assert!(catalogue(folder.path()).get("mine").is_some());
    }

    #[test]
    fn errors_name_the_file_and_line() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("mine.toml");
        fs::write(&path, APP.replace("80", "70000")).unwrap();
        let error = load(folder.path()).map(drop).unwrap_err();
        assert_eq!(error.kind, api::Kind::Usage);
        assert_eq!(error.message, format!("{}, line 7: port 70000 is not a port: 1 to 65535", path.display()));
        fs::write(&path, [0xff, 0xfd]).unwrap();
        assert!(load(folder.path()).map(drop).unwrap_err().message.contains(", line 1: "));
    }
}
