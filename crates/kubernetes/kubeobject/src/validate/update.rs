//! The fields that an update may not change.

use super::field::Field;
use crate::defaults::edit::{each, take};
use crate::quantity::millis;
use crate::resource::Kind;

const MUTABLE_IN_POD: &str = "containers.image initContainers.image activeDeadlineSeconds tolerations schedulingGates";
const MUTABLE_IN_STATEFUL_SET: &str =
    "replicas ordinals template updateStrategy revisionHistoryLimit persistentVolumeClaimRetentionPolicy minReadySeconds";

pub(super) fn check(kind: Kind, new: &Field, old: &Field) {
    let differs = |path: &str| new.at(path).value != old.at(path).value;
    for path in immutable(kind).split_whitespace() {
        new.at(path).invalid_if(differs(path), "field is immutable");
    }
    let (spec, old_spec) = (&new.at("spec"), &old.at("spec"));
    match kind {
        Kind::ConfigMap | Kind::Secret if old.value["immutable"] == true => {
            for path in ["immutable", "data", "binaryData"] {
                new.at(path).forbidden_if(differs(path), "field is immutable when `immutable` is set");
            }
        }
        Kind::Pod => changes_only(spec, old_spec, MUTABLE_IN_POD),
        Kind::StatefulSet => changes_only(spec, old_spec, MUTABLE_IN_STATEFUL_SET),
        Kind::PersistentVolumeClaim => claim(spec, old_spec),
        Kind::Service if spec.value["type"] != "ExternalName" && old_spec.value["type"] != "ExternalName" => {
            let is_fixed = old_spec.at("clusterIP").is_set() || spec.value["clusterIP"] == "None";
            spec.at("clusterIPs").item(0).invalid_if(is_fixed && differs("spec.clusterIP"), "may not change once set");
        }
        _ => {}
    }
}

fn immutable(kind: Kind) -> &'static str {
    match kind {
        Kind::Deployment | Kind::ReplicaSet | Kind::DaemonSet => "spec.selector",
        Kind::Job => {
            "spec.selector spec.template spec.completions spec.completionMode spec.podFailurePolicy spec.successPolicy \
             spec.backoffLimitPerIndex spec.managedBy"
        }
        Kind::CustomResourceDefinition => "spec.scope spec.names.kind spec.group spec.names.plural",
        Kind::Secret => "type",
        Kind::RoleBinding | Kind::ClusterRoleBinding => "roleRef",
        Kind::StorageClass => "provisioner parameters reclaimPolicy volumeBindingMode",
        Kind::IngressClass => "spec.controller",
        Kind::PersistentVolume => "spec.volumeMode spec.hostPath spec.local spec.nfs spec.csi",
        _ => "",
    }
}

/// Refuses a change to anything but the fields at the dotted `paths`.
fn changes_only(new: &Field, old: &Field, paths: &str) {
    let remainder = |field: &Field| {
        let mut value = field.value.clone();
        for path in paths.split(' ') {
            let (parent, key) = path.rsplit_once('.').unwrap_or(("", path));
            each(&mut value, parent, |object| drop(take(object, key)));
        }
        value
    };
    new.forbidden_if(
        remainder(new) != remainder(old),
        &format!("updates may not change fields other than {}", paths.replace(' ', ", ")),
    );
}

fn claim(new: &Field, old: &Field) {
    const SIZE: &str = "resources.requests.storage";
    let mut mutable = vec![SIZE, "volumeAttributesClassName"];
    mutable.extend(["volumeName", "storageClassName"].into_iter().filter(|key| old.value[*key].is_null()));
    changes_only(new, old, &mutable.join(" "));
    new.at(SIZE).forbidden_if(millis(new.at(SIZE).value) < millis(old.at(SIZE).value), "may not be less than the previous value");
}
