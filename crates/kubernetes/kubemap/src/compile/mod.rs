//! Compiles a Kubernetes object to the objects that Roost runs for it. The result depends on no other object.

mod autoscaler;
mod claim;
mod cron;
mod data;
pub mod endpoints;
pub mod ingress;
mod ingress_visitors;
pub mod output;
pub(crate) mod pod;
mod policy;
pub(crate) mod read;
mod restrictions;
mod service;
#[cfg(test)]
mod tests;
mod workload;

use kubeobject::{Failure, Kind};

pub use self::output::{Compiled, CompiledJob, Input};
pub use self::pod::placement::tolerations;
pub use self::read::selector;

/// The number of warnings for one object. Each becomes a header of the response.
const WARNINGS_MAX: usize = 32;

/// Returns Roost's objects for a manifest, or the field that Roost cannot honour.
pub fn compile(input: &Input<'_>) -> Result<Compiled, Failure> {
    let mut compiled = Compiled { warnings: crate::fields::check(input.kind, input.document)?, ..Compiled::default() };
    if matches!(input.kind, Kind::Service | Kind::Ingress) {
        restrictions::check(input)?;
    }
    match input.kind {
        Kind::ConfigMap | Kind::Secret => data::compile(input, &mut compiled)?,
        Kind::Service => service::compile(input, &mut compiled)?,
        Kind::Endpoints | Kind::EndpointSlice => drop(endpoints::read(input)?),
        Kind::StorageClass => claim::check_class(input)?,
        Kind::PersistentVolume => claim::check_volume(input, &mut compiled),
        Kind::Ingress => ingress::compile(input, &mut compiled)?,
        Kind::NetworkPolicy => policy::compile(input, &mut compiled)?,
        Kind::HorizontalPodAutoscaler => autoscaler::compile(input, &mut compiled)?,
        Kind::PersistentVolumeClaim => claim::compile(input, &mut compiled)?,
        kind if kind.pod_template().is_some() => workload::compile(input, &mut compiled)?,
        _ => {}
    }
    compiled.needs.sort();
    compiled.needs.dedup();
    compiled.warnings.dedup();
    if compiled.warnings.len() > WARNINGS_MAX {
        let omitted = compiled.warnings.split_off(WARNINGS_MAX - 1).len();
        compiled.warnings.push(format!("{omitted} further warnings are not shown"));
    }
    Ok(compiled)
}
