//! Chooses the Dockerfile of a source, or generates one, and decides which files stay out of the image.

use super::{
    Files, Processes,
    common::{WEB_IMAGE, serve_files},
    node, python,
};
use api::{Error, Name, Result, image::build::BuildRequest, primitives::text, stack::StackBuild};
pub use recipe::Ignore;
use recipe::{Options, Plan, Platform};
use std::collections::BTreeMap;

/// The names of a Dockerfile, in the order in which they are tried.
pub const BUILD_FILES: [&str; 2] = ["Dockerfile", "Containerfile"];
/// What a generated Dockerfile never gets: the history, local secrets, and packages that were installed for another machine.
const LEFT_OUT: &str = "**/.git\n**/.env\n**/.env.*\n!**/.env.example\n**/node_modules\n.venv\nvenv\n**/__pycache__\n";
/// What a static site does not publish.
const UNPUBLISHED: &str = "**/.*\n!.well-known\n!*/.well-known\nDockerfile\nProcfile\n";

/// The Dockerfile with which a source is built.
#[derive(Clone, Debug)]
pub struct BuildFile {
    pub text: String,
    /// The patterns of the files that stay out of the build, in the format of `.dockerignore`.
    pub ignore: String,
    /// The kind of application, if the Dockerfile is generated.
    pub generated_for: Option<&'static str>,
    /// Whether the source has a `.env` file.
    has_env_file: bool,
}

impl BuildFile {
    /// Returns the source's own Dockerfile, or else generates one.
    pub fn choose(files: &Files) -> Result<Self> {
        let processes = Processes::read(files)?;
        if let Some((name, text)) = BUILD_FILES.into_iter().find_map(|name| Some((name, files.get(name)?))) {
            let ignore = files.get(&format!("{name}.dockerignore")).or(files.get(".dockerignore"));
            return Ok(Self::given(text.clone(), ignore.cloned().unwrap_or_default(), files));
        }
        let has = |name: &str| files.contains_key(name);
        let is_python = ["requirements.txt", "pyproject.toml", "Pipfile"].into_iter().any(has);
        // A Python application often has a package.json for its scripts and styles.
        let runs_python = is_python && !processes.web.as_deref().is_some_and(node::is_command);
        if let Some(other) = other_language(files).filter(|_| !runs_python) {
            return Err(no_dockerfile(&format!("Autopilot generates none for {other}")));
        }
        let (kind, text, unpublished) = match ["", "public", "dist"].into_iter().find(|folder| has(&index_of(folder))) {
            _ if runs_python => ("a Python application", python::dockerfile(files, &processes)?, ""),
            _ if has("package.json") && node::is_server(files, &processes)? => {
                ("a Node application", node::server(files, &processes)?, "")
            }
            _ if has("package.json") && node::has_script(files, "build")? => ("a static site", node::static_site(files)?, ""),
            Some(folder) if processes == Processes::default() => ("a static site", static_site(folder), UNPUBLISHED),
            _ => {
                return Err(no_dockerfile(
                    "no requirements.txt, pyproject.toml, Pipfile, package.json with a start script, or index.html",
                ));
            }
        };
        let own = files.get(".dockerignore").map(|text| format!("{}\n", text.trim_end())).unwrap_or_default();
        Ok(Self { generated_for: Some(kind), ..Self::given(text, format!("{own}{unpublished}{LEFT_OUT}"), files) })
    }

    /// Returns a Dockerfile that the user has written.
    pub fn given(text: String, ignore: String, files: &Files) -> Self {
        Self { text, ignore, generated_for: None, has_env_file: files.contains_key(".env") }
    }

    /// Parses the patterns of the files that stay out of the build.
    pub fn patterns(&self) -> Result<Ignore> {
        // A pattern that is joined to the previous line by an unusual line ending would exclude nothing.
        text::entries(&self.ignore, ".dockerignore")?;
        Ok(Ignore::parse(&self.ignore)?)
    }

    /// Returns what the user should know before the build.
    pub fn notes(&self) -> Result<Vec<String>> {
        let Some(kind) = self.generated_for else {
            let is_sent = self.has_env_file && !self.patterns()?.ignores(".env");
            return Ok(Vec::from_iter(is_sent.then(|| {
                "warning: the Dockerfile can copy .env into the image; list it in .dockerignore to keep it out".to_owned()
            })));
        };
        let head = format!("the source is {kind} without a Dockerfile, so this one is used:");
        let tail = ".git and .env files stay out of the image; set variables with --env or --env-file".to_owned();
        Ok([head].into_iter().chain(self.text.lines().map(|line| format!("    {line}"))).chain([tail]).collect())
    }

    /// Returns the request that builds an application's image.
    pub fn request(&self, application: &Name, build_args: BTreeMap<String, String>) -> BuildRequest {
        let (name, file) = (StackBuild::repository(application), BUILD_FILES[0].to_owned());
        BuildRequest { name, file, text: self.text.clone(), build_args, ..BuildRequest::default() }
    }

    /// Returns the names of the images that a build starts from or copies from.
    pub fn base_images(request: &BuildRequest) -> Result<Vec<String>> {
        let recipe = recipe::read(recipe::Kind::from_file_name(&request.file), &request.text)?;
        let options = Options { build_args: request.build_args.clone(), ..Options::new(Platform::host()) };
        Ok(Plan::new(&recipe.build, &options)?.images().into_iter().map(|(name, _)| name).collect())
    }
}

fn index_of(folder: &str) -> String {
    format!("{folder}/index.html").trim_start_matches('/').to_owned()
}

/// Names the file of a language that has no generated Dockerfile. Such a source must not be published as a static site.
fn other_language(files: &Files) -> Option<&'static str> {
    let markers = ["Cargo.toml", "Gemfile", "build.gradle", "build.gradle.kts", "composer.json", "go.mod", "mix.exs", "pom.xml"];
    markers.into_iter().find(|name| files.contains_key(*name))
}

fn no_dockerfile(why: &str) -> Error {
    Error::not_found(format!("the source has no Dockerfile, and {why}")).hint("add a Dockerfile")
}

fn static_site(folder: &str) -> String {
    format!("{WEB_IMAGE}{}", serve_files(if folder.is_empty() { "." } else { folder }))
}
