//! Flockport recipes: a small language that describes one image and how the cluster should run it.
//!
//! | Instruction | Meaning |
//! |---|---|
//! | `FROM` `ENV` `COPY` `RUN` `VOLUME` | as in a Dockerfile, but with one `FROM` and no stages |
//! | `PORT 80 53/udp` | the ports that the container listens on |
//! | `START nginx -g 'daemon off;'` | the command to run, as a JSON list or in shell form |
//! | `CHECK tcp 80`, `CHECK http [8080] /path`, `CHECK command pg_isready` | the health check |
//! | `SERVICE mysql 3306` | a name under which other containers find a port |
//! | `LIMIT memory 512M cpu 0.5 pids 100` | resource limits |
//! | `NEEDS mysql redis` | the apps and databases that the container depends on |
//! | `TYPE system` | a system container with its own init; the default is `app` |
//!
//! A recipe compiles to Dockerfile instructions. Settings that have no field in the image configuration are stored in labels, so
//! that they stay with the image.

mod compile;
mod instructions;

use crate::{
    dockerfile::{self, Dockerfile, language::Kind},
    error::Error,
    lexer::lines,
};
use model::{
    Name,
    spec::{ContainerKind, Limits, Probe},
};
use serde::{Deserialize, Serialize};

/// The names of the image labels that store a recipe's settings.
pub mod label {
    /// The container kind: `app` or `system`.
    pub const KIND: &str = "roost.kind";
    /// The health check: `tcp 80`, `http 8080 /path` or `command …`.
    pub const CHECK: &str = "roost.check";
    /// The named ports, such as `mysql 3306, admin 33060`.
    pub const SERVICES: &str = "roost.services";
    /// The resource limits, such as `memory 512M cpu 0.5 pids 100`.
    pub const LIMITS: &str = "roost.limits";
    /// The required apps and databases, such as `mysql redis`.
    pub const NEEDS: &str = "roost.needs";
}

/// A parsed recipe or Dockerfile. For a Dockerfile, all fields except `build` have their defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recipe {
    /// The instructions that build the image.
    pub build: Dockerfile,
    /// Whether the image is for an app container or a system container.
    pub kind: ContainerKind,
    /// The health check from `CHECK`.
    pub check: Option<Probe>,
    /// The named ports from `SERVICE`.
    pub services: Vec<Service>,
    /// The resource limits from `LIMIT`.
    pub limits: Limits,
    /// The required apps and databases from `NEEDS`.
    pub needs: Vec<Name>,
}

/// A named port, declared with `SERVICE`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// The name under which other containers find the service.
    pub name: Name,
    pub port: u16,
}

/// Parses `text` as a Dockerfile or a Flockport recipe, according to `kind`.
pub fn read(kind: Kind, text: &str) -> Result<Recipe, Error> {
    match kind {
        Kind::Recipe => parse_recipe(text),
        Kind::Dockerfile => {
            let build = dockerfile::parse(text)?;
            let (kind, limits) = (ContainerKind::default(), Limits::default());
            Ok(Recipe { build, kind, check: None, services: Vec::new(), limits, needs: Vec::new() })
        }
    }
}

pub fn parse_recipe(text: &str) -> Result<Recipe, Error> {
    let lines = lines::read(Kind::Recipe, text)?;
    let build = Dockerfile::empty(Kind::Recipe, &lines);
    let mut compiler = compile::Compiler::new(build);
    for line in lines.lines {
        compiler.compile_line(line)?;
    }
    compiler.finish()
}

#[cfg(test)]
mod tests;
