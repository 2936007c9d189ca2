//! Adds ephemeral containers to running pods, as `kubectl debug` does.

use super::{
    Manifests, Outcome,
    own::own_write,
    pod_labels::{refuse, requested},
    stored::ManifestId,
    write::authorise,
};
use crate::kubernetes::errors::failure;
use admit::{Actor, Verb};
use api::{ClusterState, Name, plan::WorkloadId, resource::Manifest, spec::HostInstance};
use cluster::Transaction;
use kubemap::{ephemeral, status};
use kubeobject::{
    Failure, Kind, Result,
    write::{Change, Write},
};
use serde_json::Value;

fn containers<'a>(pod: &'a Value, list: &str) -> &'a [Value] {
    pod["spec"][list].as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Whether a manifest is an ephemeral container whose pod is gone.
pub(super) fn has_lost_pod(state: &ClusterState, id: &ManifestId, manifest: &Manifest) -> bool {
    ephemeral::host(&manifest.document).is_some_and(|host| {
        let Ok(name) = id.project().qualify(host.workload.as_str()).and_then(|name| name.parse::<Name>()) else { return true };
        let all = [WorkloadId::Job(name.clone()), WorkloadId::Container(name)];
        all.iter().all(|workload| state.placements_of(workload.owner()).iter().all(|one| one.id != host.instance))
    })
}

impl Manifests {
    /// Applies a write to the subresource `ephemeralcontainers` of a pod. Only the containers that it adds count.
    pub async fn add_ephemeral(&self, actor: &Actor, write: Write, dry_run: bool) -> Result<Outcome> {
        authorise(actor, Kind::Pod).and_then(|()| actor.may(Verb::Exec)).map_err(failure)?;
        let id = ManifestId::new(actor.scope.project(), Kind::Pod, write.name.as_deref().unwrap_or_default()).map_err(failure)?;
        let _blocker = self.images.block_pruning().await;
        self.transact(actor, dry_run, |txn| self.stage_ephemeral(txn, &id, &write)).await.map(|(outcome, _)| outcome)
    }

    fn stage_ephemeral(&self, txn: &mut Transaction, id: &ManifestId, write: &Write) -> Result<Outcome> {
        let (state, mut warnings) = (txn.state(), Vec::new());
        let (current, document) = requested(&state, id, write)?;
        let pod = status::find_pod(id.snapshot(&state), &id.name).ok_or_else(|| Failure::not_found(id.kind, &id.name))?;
        let placement = pod.placement.ok_or_else(|| refuse(id, "it has no node yet"))?;
        let (known, wanted) = (containers(&current, "ephemeralContainers"), containers(&document, "ephemeralContainers"));
        if known.iter().any(|old| !wanted.contains(old)) {
            return Err(refuse(id, "an ephemeral container cannot be changed or removed"));
        }
        let find = |name: &Value| pod.containers.iter().find(|own| *name == own.as_str()).cloned();
        for container in wanted.iter().filter(|one| !known.contains(one)) {
            let (target, workload) = (&container["targetContainerName"], pod.workload.name().local().parse().map_err(failure)?);
            if find(&container["name"]).is_some() || (!target.is_null() && find(target).is_none()) {
                return Err(refuse(id, "an ephemeral container needs a new name, and its target must be a container of the pod"));
            }
            let host = HostInstance { workload, instance: placement.id, processes_of: find(target) };
            let own = ephemeral::pod(&current["spec"], container.clone(), &host).map_err(|volume| {
                refuse(id, &format!("an ephemeral container cannot mount {volume}, which lasts only as long as the pod"))
            })?;
            let guest = ManifestId::new(id.project(), Kind::Pod, own["metadata"]["name"].as_str().unwrap_or_default())
                .map_err(failure)?;
            warnings.extend(
                self.stage_write(txn, id.project(), &own_write(Kind::Pod.preferred(), &guest, Change::Create(own)))?.warnings,
            );
        }
        Ok(Outcome { document, warnings, created: false })
    }
}
