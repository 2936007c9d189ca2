//! Collects the facts about an application from this machine and the cluster, and builds or pulls its images.

use super::{
    args::AutopilotArgs,
    design::{self, Certificate, Choices, ClusterFacts, Facts, Image, Input},
    dockerfile,
    source::{self, Known, Source},
};
use crate::{
    client::registry_credentials,
    command::{
        apps::local_catalogue::{self, LocalCatalogue},
        compose::{self, Loaded},
        get::install_progress,
        image,
    },
    input,
    output::message,
    pod_flags::parse_variables,
    stack_client,
};
use api::{
    Error, Kind, Name, Result,
    cluster::{
        access::Role,
        app::{AppImageRequest, Origin},
        server::Liveness,
    },
    collections::CollectMap as _,
    image::{ImageRecord, normalise},
    path,
    stack::{self, StackObject, StackOrigin, StackRequest},
    view::{ServerView, Whoami},
};
use catalogue::Part;
use std::collections::BTreeMap;
use wire::client::Client;

/// Everything that a run knows before it decides.
pub struct Gathered {
    pub facts: Facts,
    /// What the stack was generated from. The manager uses it to decide whether an existing stack may be replaced.
    pub origin: StackOrigin,
    /// The images that a run without builds assumes.
    pub building: Vec<String>,
    /// Whether an image was not pulled again although its tag may have moved.
    pub may_be_stale: bool,
    /// The Compose project, if the source is one.
    pub project: Option<Loaded>,
}

struct Gatherer<'a> {
    client: &'a Client,
    args: &'a AutopilotArgs,
    /// Whether images may be built and pulled.
    may_fetch: bool,
    images: Vec<ImageRecord>,
    building: Vec<String>,
}

/// Collects the facts. Without `may_fetch`, no image is built or pulled.
pub async fn gather(client: &Client, args: &AutopilotArgs, may_fetch: bool) -> Result<Gathered> {
    let mut own = Gatherer { client, args, may_fetch, images: client.get(path::IMAGES).await?, building: Vec::new() };
    let store = local_catalogue::load_with_files()?;
    let known = Known { is_app: store.catalogue.get(&args.source).is_some(), is_image: own.find(&args.source).is_some() };
    let (source, mut project) = (source::identify(&args.source, args.kind, known)?, None);
    let (origin, name) = match &source {
        Source::Image(image) => (format!("image {}", source::repository(image)), source::repository(image).to_owned()),
        Source::App(id) => (format!("app {}", store.catalogue.find(id)?.id), id.clone()),
        Source::Dockerfile(file) => ("Dockerfile".to_owned(), source::context_of(file)?.display().to_string()),
        Source::Compose(files) => {
            let loaded = project.insert(compose::load_stack(files, args.name.as_ref())?);
            loaded.resolve_names(client).await?;
            if let Some(name) = args.name.as_ref().filter(|name| *name != loaded.name()) {
                return Err(
                    Error::conflict(format!("the name {name} belongs to another Compose project")).hint("choose another --name")
                );
            }
            ("Compose file".to_owned(), loaded.name().to_string())
        }
    };
    if args.from.is_some() && !matches!(source, Source::App(_)) {
        return Err(Error::usage(format!("--from applies to the apps of the store, and {} is not one of them", args.source)));
    }
    let name = source::name_of(args.name.as_ref(), &name)?;
    let cluster = cluster_facts(client, &name, args.export).await?;
    let take_over_label = project.is_some().then(|| ::compose::translate::PROJECT_LABEL.to_owned());
    let origin = StackOrigin { source: origin, replace: args.name.is_some(), take_over_label };
    try_origin(client, &name, &origin, &cluster).await?;
    if let Some(loaded) = &mut project {
        // The backups cover only volumes, and an export has to contain the files.
        let located = compose::directories::locate(client, loaded, |destination| {
            destination.copy_to = Some(cluster.data_server.clone());
            destination.cluster.may_copy &= !args.export;
        });
        located.await?;
    }
    let project = project.map(Loaded::without_persistence);
    let mut choices = Choices { variables: parse_variables(&args.env, &args.env_file)?, ..args.choices.clone() };
    choices.recall(&cluster, args.reset, &args.env_rm)?;
    let certificate = certificate(args)?;
    let keys = args.keys.read(&design::repository(&name, &choices, &cluster))?;
    let input = match (&source, &project) {
        (Source::Image(image), _) => Input::Image { image: own.image(image, cluster.main_job().is_some()).await?, files: None },
        (Source::Dockerfile(file), _) => own.folder(&name, file).await?,
        (Source::App(id), _) => own.app(&store, design::parts(&store.catalogue, id, &name, &choices)?).await?,
        (Source::Compose(_), loaded) => {
            own.project(loaded.as_ref().ok_or_else(|| Error::failed("no project"))?, &choices).await?
        }
    };
    let is_pulled = matches!(&source, Source::Image(image) if own.find(image).is_some_and(|record| record.pulled.is_some()));
    let facts = Facts { name, origin: origin.source.clone(), input, choices, certificate, keys, cluster };
    Ok(Gathered { facts, origin, building: own.building, may_be_stale: is_pulled && !may_fetch, project })
}

/// Asks the manager whether an existing stack may be replaced, before a build moves the tags of that stack's images.
async fn try_origin(client: &Client, name: &Name, origin: &StackOrigin, cluster: &ClusterFacts) -> Result<()> {
    if cluster.own.is_empty() {
        return Ok(());
    }
    let keep = cluster.own.iter().map(StackObject::reference).collect();
    let request = StackRequest { keep, origin: Some(origin.clone()), ..StackRequest::default() };
    Box::pin(stack_client::preview(client, name, request)).await.map(drop)
}

fn certificate(args: &AutopilotArgs) -> Result<Certificate> {
    let own = args.https.certificate.is_some().then(|| args.https.tls(None)).transpose()?.flatten();
    let acme = args.https.acme()?.map(|acme| api::resource::Acme { attempt: 0, ..acme });
    Ok(Certificate { self_signed: args.https.self_signed, tls: own, acme })
}

async fn cluster_facts(client: &Client, name: &Name, for_export: bool) -> Result<ClusterFacts> {
    let query = format!("?omit_defaults={for_export}");
    let own: Vec<StackObject> = match client.get(&format!("{}/export{query}", stack_client::path_of(name))).await {
        Err(error) if error.kind == Kind::NotFound => Vec::new(),
        found => found?,
    };
    let all: Vec<StackObject> = client.get(&format!("{}{query}", stack::EXPORT_PATH)).await?;
    let servers: Vec<ServerView> = client.get(path::SERVERS).await?;
    let usable = servers.into_iter().filter(|server| server.liveness == Liveness::Alive && server.spec.is_schedulable());
    // The oldest server is the least likely to be removed again.
    let server = usable.min_by_key(|server| server.spec.joined).ok_or_else(|| Error::not_placed("no server is available"))?;
    let may_back_up = client.get::<Whoami>(path::WHOAMI).await?.role == Role::Admin;
    Ok(ClusterFacts { own, all, data_server: server.spec.name, may_back_up })
}

impl Gatherer<'_> {
    fn find(&self, name: &str) -> Option<&ImageRecord> {
        self.images.iter().find(|record| normalise(name).is_ok_and(|full| record.name == full))
    }

    async fn fetch_record(&self, name: &str) -> Result<ImageRecord> {
        self.client.get(&format!("{}/{}", path::IMAGES, path::segment(name))).await
    }

    /// Returns an image, which is pulled if the cluster lacks it. With `refresh`, one that came from a registry is pulled again.
    async fn image(&self, name: &str, refresh: bool) -> Result<Image> {
        let config = match self.fetch_record(name).await {
            Ok(record) if self.may_fetch && refresh && record.pulled.is_some() && !name.contains('@') => {
                if let Err(error) = image::pull(self.client, &image::pull_request(name)).await {
                    message::note(&format!("warning: using the cluster's copy of {name}: {}", error.message));
                }
                Some(self.fetch_record(name).await?.config)
            }
            Ok(record) => Some(record.config),
            Err(error) if error.kind != Kind::NotFound => return Err(error),
            Err(_) if !self.may_fetch => None,
            Err(missing) => {
                image::fetch_missing(self.client, name, None, missing).await?;
                Some(self.fetch_record(name).await?.config)
            }
        };
        Ok(Image { name: name.to_owned(), config })
    }

    async fn folder(&mut self, name: &Name, file: &std::path::Path) -> Result<Input> {
        let context = source::context_of(file)?;
        let found = design::DEPENDENCY_FILES.into_iter().filter(|name| context.join(name).is_file());
        // A file that cannot be read gives no hint, which is no reason to refuse the application.
        let files = found.filter_map(|name| Some((name.to_owned(), input::text(context.join(name)).ok()?))).collect_map();
        let image = if self.may_fetch {
            dockerfile::build(self.client, name, file, &context).await?
        } else {
            dockerfile::predict(name, file, &self.images)?
        };
        self.building.extend((!self.may_fetch).then(|| image.name.clone()));
        Ok(Input::Image { image, files: Some(files) })
    }

    async fn app(&mut self, store: &LocalCatalogue, mut parts: Vec<Part>) -> Result<Input> {
        let (mut images, count) = (BTreeMap::new(), parts.len());
        for (index, part) in parts.iter_mut().enumerate().filter(|(_, part)| design::managed_engine(part).is_none()) {
            let request = AppImageRequest {
                app: part.app.id.clone(),
                files: store.files.clone(),
                from: self.args.from.as_ref().map(|_| Origin::Packages),
                job: Some(part.container.clone()),
                dependency: index + 1 < count,
                release: None,
                login: self.may_fetch.then(|| registry_credentials::login_for_image(&part.app.image)).flatten(),
            };
            part.packages = install_progress::ensure_app_image(self.client, &request, !self.may_fetch).await? == Origin::Packages;
            let image = self.image(&part.image(), false).await?;
            self.building.extend((part.packages && image.config.is_none()).then(|| image.name.clone()));
            images.insert(part.container.clone(), image);
        }
        Ok(Input::App { parts, images })
    }

    async fn project(&mut self, loaded: &Loaded, choices: &Choices) -> Result<Input> {
        let main = design::main_service(&loaded.project, &loaded.translation, choices)?;
        self.building = compose::rebuild_images(self.client, loaded, !self.may_fetch).await?;
        let image = self.image(&::compose::translate::image_of(&loaded.project, &main.name), false).await?;
        let translation = Box::new(loaded.translation.clone());
        Ok(Input::Compose { translation, main, image })
    }
}
