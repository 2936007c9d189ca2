//! `roost inspect`: prints JSON in Docker's format, for scripts that expect it.

use dockermap::{container::inspect as container, image};

use super::ls::DiskUsage;
use crate::{
    output::{self, go_template::Template},
    resource::batch::Batch,
};
use api::{
    Error, Kind, Result,
    image::ImageRecord,
    path,
    view::{ContainerDetail, ServerView},
};
use clap::{Args, ValueEnum};
use serde_json::Value;
use wire::client::Client;

/// Print containers and images as JSON, in the format of docker inspect
///
/// For all of Roost's own details, see: roost show.
///
/// Example: roost inspect -f '{{.NetworkSettings.IPAddress}}' web
///
/// Example: roost inspect -f '{{range .Mounts}}{{.Destination}} {{end}}' web
#[derive(Args)]
pub struct InspectArgs {
    /// Names of containers, instances or images
    #[arg(required = true)]
    pub names: Vec<String>,
    /// Format each object with a Go template, such as '{{.State.Status}}' or '{{json .Config}}'
    #[arg(short, long, value_name = "TEMPLATE")]
    pub format: Option<String>,
    /// Inspect only objects of this kind
    #[arg(long = "type", value_enum, value_name = "KIND")]
    pub kind: Option<ObjectKind>,
    /// Include a container's disk usage: SizeRw for its own files, and SizeRootFs for those plus its image
    #[arg(short, long)]
    pub size: bool,
}

/// The kinds of objects that `roost inspect` accepts.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ObjectKind {
    /// A container, or an instance of a job
    Container,
    /// An image
    Image,
}

/// Runs `roost inspect`.
pub async fn inspect(client: &Client, args: InspectArgs) -> Result<u8> {
    let template = Template::from_flag(args.format.as_deref())?;
    let (mut all, mut found) = (Batch::default(), Vec::new());
    for name in &args.names {
        found.extend(all.record(inspect_one(client, name, &args).await)?);
    }
    match template {
        Some(template) => found.iter().try_for_each(|one| output::print(&template.render(one)?))?,
        None => output::print(&output::json(&found)?)?,
    }
    Ok(all.exit_code())
}

async fn inspect_one(client: &Client, name: &str, args: &InspectArgs) -> Result<Value> {
    let kind = args.kind;
    if kind != Some(ObjectKind::Image) {
        let path = format!("{}/{}/detail", path::CONTAINERS, path::segment(name));
        match client.get::<ContainerDetail>(&path).await {
            Ok(detail) => {
                let server = match &detail.view.server {
                    Some(server) => client.get::<ServerView>(&format!("{}/{server}", path::SERVERS)).await.ok(),
                    None => None,
                };
                let mut shape = container::to_docker_json(&detail, server.map(|server| server.spec).as_ref());
                if args.size {
                    let images: Vec<ImageRecord> = client.get(path::IMAGES).await?;
                    let size = DiskUsage::measure(client, &detail.view, &images).await?;
                    let own = size.map(|size| size.written.0).unwrap_or_default();
                    shape["SizeRw"] = own.into();
                    shape["SizeRootFs"] = (own + size.map(|size| size.image.0).unwrap_or_default()).into();
                }
                return Ok(shape);
            }
            Err(error) if kind.is_none() && matches!(error.kind, Kind::NotFound | Kind::Usage) => {}
            Err(error) => return Err(error),
        }
    }
    match client.get::<ImageRecord>(&format!("{}/{}", path::IMAGES, path::segment(name))).await {
        Ok(image) => Ok(image::to_docker_json(&image)),
        Err(error) if kind.is_none() && matches!(error.kind, Kind::NotFound | Kind::Usage) => {
            Err(Error::not_found(format!("no container and no image {name}")))
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use crate::output::go_template::Template;
    use api::view::ContainerDetail;
    use dockermap::container::inspect::{command_line, to_docker_json};
    use serde_json::json;

    fn detail() -> ContainerDetail {
        api::json::from_value(json!({
            "name": "c1", "slot": 0, "kind": "app", "image": "nginx", "digest": "sha256:0a", "state": "running", "phase": "running",
            "exit_code": 3, "started": 1_700_000_000_000_u64, "created": 1_700_000_000_000_u64, "revision": 0, "restarts": 2, "pid": 7,
            "address": "10.0.1.2", "health": "healthy", "checked": true, "server": "s1", "publish": [], "labels": {}, "limits": {},
            "template": {
                "containers": [{
                    "name": "main", "image": { "name": "nginx" }, "command": ["-x"], "env": { "A": "2" }, "restart": "on_failure",
                    "mounts": [{ "source": "data", "target": "/data" }, { "source": "/srv", "target": "/srv", "read_only": true }],
                    "limits": { "memory": 1024 },
                }],
                "publish": [{ "host": 8080, "container": 80 }, { "host": 8081, "container": 80 }], "labels": { "b": "c" },
            },
            "image_config": { "entrypoint": ["/nginx"], "command": ["-y"], "env": ["A=1", "B=1"], "labels": { "a": "b" } },
        }))
        .unwrap()
    }

    #[test]
    fn fields_that_scripts_read() {
        let shape = to_docker_json(&detail(), None);
        for (template, said) in [
            ("{{.Id}} {{.Name}} {{.RestartCount}} {{.Image}}", "c1 /c1 2 sha256:0a"),
            ("{{.State.Status}} {{.State.Running}} {{.State.ExitCode}} {{.State.Pid}}", "running true 0 7"),
            ("{{.State.Health.Status}} {{.State.StartedAt}}", "healthy 2023-11-14T22:13:20.000Z"),
            ("{{.NetworkSettings.IPAddress}} {{.Config.Image}}", "10.0.1.2 nginx"),
            ("{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", "10.0.1.2"),
            ("{{range .Mounts}}{{.Type}}:{{.Destination}}:{{.RW}} {{end}}", "volume:/data:true bind:/srv:false "),
            (r#"{{(index (index .NetworkSettings.Ports "80/tcp") 0).HostPort}}"#, "8080"),
            ("{{range $p, $conf := .HostConfig.PortBindings}}{{$p}} {{len $conf}}{{end}}", "80/tcp 2"),
            ("{{range .Config.Env}}{{.}} {{end}}{{json .Config.Cmd}} {{.Path}}", "B=1 A=2 [\"-x\"] /nginx"),
            (r#"{{index .Config.Labels "a"}}{{index .Config.Labels "b"}}"#, "bc"),
            ("{{.HostConfig.RestartPolicy.Name}} {{.HostConfig.Memory}}", "on-failure 1024"),
        ] {
            let text =
                Template::parse(template).and_then(|template| template.render(&shape)).unwrap_or_else(|error| error.message);
            assert_eq!(text.trim_end_matches('\n'), said, "{template}");
        }
    }

    #[test]
    fn a_custom_entrypoint_discards_the_image_command() {
        let mut detail = detail();
        assert_eq!(command_line(&detail), ["/nginx", "-x"]);
        let template = std::sync::Arc::make_mut(&mut detail.template);
        (template.containers[0].entrypoint, template.containers[0].command) = (Some(vec!["/bin/sh".to_owned()]), None);
        assert_eq!(command_line(&detail), ["/bin/sh"]);
    }
}
