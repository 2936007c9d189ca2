//! Translates a service's `build` into a request for the builder.

use super::{Entry, LocalFiles, Translator, given, names::image_of, pod, storage, verdicts};
use crate::{Position, Project, Warning, model::Build, syntax::paths};
use api::{
    Result,
    image::build::{BuildRequest, BuildRunOptions, Secret},
    spec::{NetworkMode, Tuning},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};

/// An image that a service's `build` describes.
#[derive(Clone, Debug)]
pub struct ImageBuild {
    pub service: String,
    /// The directory of the build context. It is absent for a remote context, which Roost cannot fetch.
    pub context: Option<String>,
    /// The path of the Dockerfile. It is absent if the request has the text already.
    pub dockerfile: Option<String>,
    pub request: BuildRequest,
    /// Further names for the image.
    pub tags: Vec<String>,
    /// Whether the base images are pulled again.
    pub pull: bool,
    /// Whether the service names its image, which a registry may therefore have.
    pub is_named: bool,
    pub at: Position,
}

/// Returns the builds of the enabled services with the notes about them, whether or not the services themselves can run.
pub fn builds(project: &Project, files: &dyn LocalFiles) -> Result<(Vec<ImageBuild>, Vec<Warning>)> {
    let mut translator = Translator::new(project, files)?;
    verdicts::apply(project, "services.*.build", &mut translator.report);
    let builds = collect(&mut translator);
    Ok((builds, translator.report.finish()?))
}

pub(super) fn collect(translator: &mut Translator) -> Vec<ImageBuild> {
    let described = translator.enabled().filter_map(|entry| Some((entry, entry.service.build.as_ref()?)));
    described.map(|(entry, build)| translate(translator, entry, build)).collect()
}

fn translate(translator: &mut Translator, entry: Entry, build: &Build) -> ImageBuild {
    let context = match build.context.as_str() {
        "" => Some(entry.project.directory.clone()),
        context => (!paths::is_remote(context)).then(|| context.to_owned()),
    };
    let mut request = BuildRequest {
        name: image_of(entry.project, entry.name),
        file: "Dockerfile".to_owned(),
        text: build.dockerfile_inline.clone(),
        target: given(&build.target),
        build_args: pod::variables(&build.args).collect(),
        labels: build.labels.clone(),
        no_cache: build.no_cache || !build.no_cache_filter.is_empty(),
        commands: run_options(translator, entry, build),
        ..BuildRequest::default()
    };
    for secret in &build.secrets {
        let content = storage::secret_content(translator, &secret.source);
        let id = given(&secret.target).unwrap_or_else(|| secret.source.clone());
        request.secrets.extend(translator.report.check(content).map(|content| (id, Secret(STANDARD.encode(content)))));
    }
    let file = context.as_ref().filter(|_| build.dockerfile_inline.is_empty());
    ImageBuild {
        service: entry.name.to_owned(),
        dockerfile: file.map(|context| paths::join(context, given(&build.dockerfile).as_deref().unwrap_or("Dockerfile"))),
        context,
        request,
        tags: build.tags.clone(),
        pull: build.pull,
        is_named: !entry.service.image.is_empty(),
        at: entry.at(&["build"]).clone(),
    }
}

fn run_options(translator: &mut Translator, entry: Entry, build: &Build) -> BuildRunOptions {
    let network = match build.network.as_str() {
        "host" => NetworkMode::Host,
        "none" => NetworkMode::None,
        "" | "default" | "bridge" => NetworkMode::Cluster,
        _ => {
            translator.report.refuse(entry.at(&["build", "network"]), "the network of a build must be default, host or none");
            NetworkMode::Cluster
        }
    };
    let hosts = translator.report.check(pod::host_entries(&build.extra_hosts, entry.at(&["build", "extra_hosts"])));
    BuildRunOptions {
        tuning: Tuning { shm: pod::size(build.shm_size), ulimits: pod::ulimits(&build.ulimits), ..Tuning::default() },
        hosts: hosts.unwrap_or_default(),
        network,
        ..BuildRunOptions::default()
    }
}
