//! Converts an image to the JSON of Docker's `GET /images/{name}/json`, limited to the fields that scripts commonly read.
//! Performs no I/O.

use api::image::ImageRecord;
use serde_json::{Map, Value, json};

/// Returns the complete `docker inspect` JSON for an image.
pub fn to_docker_json(image: &ImageRecord) -> Value {
    let config = &image.config;
    let set = |names: &[String]| names.iter().map(|name| (name.clone(), json!({}))).collect::<Map<_, _>>();
    let repository = image.name.rsplit_once(':').map_or(image.name.as_str(), |(repository, _)| repository);
    json!({
        "Id": image.digest,
        "RepoTags": [image.name],
        "RepoDigests": [format!("{repository}@{}", image.target())],
        "Created": image.created.to_string(),
        "Architecture": config.architecture,
        "Os": "linux",
        "Size": image.size.0,
        "Config": {
            "User": config.user,
            "ExposedPorts": set(&config.exposed),
            "Env": config.env,
            "Entrypoint": config.entrypoint,
            "Cmd": config.command,
            "Volumes": set(&config.volumes),
            "WorkingDir": config.workdir,
            "Labels": config.labels,
            "StopSignal": config.stop_signal,
        },
    })
}
