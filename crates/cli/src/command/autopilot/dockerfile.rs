//! Builds the image of a folder, or predicts its configuration from the Dockerfile.

use super::design::Image;
use crate::{
    command::{build, image},
    input,
};
use api::{
    Error, Name, Result,
    image::{ImageConfig, ImageRecord, build::BuildRequest, normalise},
    path,
    spec::{HealthCheck, Probe},
};
use compose::{Position, translate::ImageBuild};
use recipe::{Base, Config, StageState};
use std::{collections::BTreeMap, path::Path};
use wire::client::Client;

/// The number of digits of the digest in the tag of a built image.
const TAG_DIGITS: usize = 12;

fn request(name: &Name, file: &Path) -> Result<BuildRequest> {
    // The prefix keeps the build from replacing an image that the Dockerfile starts from.
    let name = format!("autopilot/{name}");
    Ok(BuildRequest { name, file: "Dockerfile".to_owned(), text: input::text(file)?, ..BuildRequest::default() })
}

/// Builds the image, and tags it with its digest. An earlier revision's image thus keeps a name of its own.
pub async fn build(client: &Client, name: &Name, file: &Path, context: &Path) -> Result<Image> {
    let (request, shown) = (request(name, file)?, file.display().to_string());
    let latest = request.name.clone();
    let described = ImageBuild {
        service: name.to_string(),
        context: Some(context.display().to_string()),
        dockerfile: Some(context.join(file.file_name().unwrap_or_default()).display().to_string()),
        request,
        tags: Vec::new(),
        pull: false,
        is_named: false,
        at: Position::new(&shown.as_str().into(), 1, 1),
    };
    build::build_described(client, &described, false).await?;
    let record: ImageRecord = client.get(&format!("{}/{}", path::IMAGES, path::segment(&latest))).await?;
    let digits: String = record.digest.trim_start_matches("sha256:").chars().take(TAG_DIGITS).collect();
    let tagged = format!("{latest}:{digits}");
    image::tag(client, &record.digest, &tagged).await?;
    Ok(Image { name: tagged, config: Some(record.config) })
}

/// Returns the image that a build would give, as far as the Dockerfile and the base images in the cluster tell.
pub fn predict(name: &Name, file: &Path, images: &[ImageRecord]) -> Result<Image> {
    let request = request(name, file)?;
    Ok(Image { config: Some(evaluate(&request, images)?), name: format!("{}:next", request.name) })
}

fn evaluate(request: &BuildRequest, images: &[ImageRecord]) -> Result<ImageConfig> {
    let plan = build::plan(request)?;
    let (mut complete, broken) = (BTreeMap::new(), || Error::failed("the stages of the Dockerfile are out of order"));
    for stage in &plan.stages {
        let mut state = match &stage.base {
            Base::Image(name) => StageState::from_config(&plan, stage, base_config(name, images))?,
            Base::Scratch => StageState::from_config(&plan, stage, Config::default())?,
            Base::Stage(id) => StageState::from_stage(&plan, stage, complete.get(id).ok_or_else(broken)?)?,
        };
        for instruction in state.instructions() {
            state.step(&instruction)?;
        }
        complete.insert(stage.id, state);
    }
    let config = complete.get(&plan.target).ok_or_else(broken)?.config().clone();
    let test = config.healthcheck.map(|health| health.test).filter(|test| test.first().is_some_and(|first| first != "NONE"));
    Ok(ImageConfig {
        entrypoint: config.entrypoint,
        command: config.cmd,
        env: config.env,
        exposed: config.exposed_ports.into_iter().collect(),
        volumes: config.volumes.into_iter().collect(),
        health: test.map(|test| HealthCheck::new(Probe::Command(test))),
        ..ImageConfig::default()
    })
}

fn base_config(name: &str, images: &[ImageRecord]) -> Config {
    let found = images.iter().find(|record| normalise(name).is_ok_and(|full| record.name == full));
    let ImageConfig { entrypoint, command, env, exposed, volumes, .. } =
        found.map(|record| record.config.clone()).unwrap_or_default();
    let (exposed_ports, volumes) = (exposed.into_iter().collect(), volumes.into_iter().collect());
    Config { entrypoint, cmd: command, env, exposed_ports, volumes, ..Config::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_final_stage_and_its_bases_count() {
        let text = "FROM scratch AS tools\nEXPOSE 9229\nFROM scratch AS base\nENV PORT=3000\nVOLUME /data\n\
            FROM base\nCOPY --from=tools / /\nEXPOSE $PORT\nHEALTHCHECK CMD true\n";
        let request = BuildRequest { name: "a".into(), file: "Dockerfile".into(), text: text.into(), ..BuildRequest::default() };
        let config = evaluate(&request, &[]).unwrap();
        assert_eq!((config.exposed, config.volumes), (vec!["3000/tcp".to_owned()], vec!["/data".to_owned()]));
        assert!(config.health.is_some());
    }
}
