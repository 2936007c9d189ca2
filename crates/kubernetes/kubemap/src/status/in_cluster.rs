//! The objects through which pods find the Kubernetes API: its Service, and the ConfigMap with the cluster's CA.

use api::object::Uid;
use api::project::ProjectId;
use api::spec::service_account::{API_PORT, API_SERVICE, AUTHORITY_CONFIG, AUTHORITY_KEY, api_address};
use kubeobject::Kind;
use serde_json::json;

use crate::document::{Item, set};
use crate::snapshot::Snapshot;

/// Returns the name of the object of this kind that Roost provides in a project.
pub fn provided_name(project: ProjectId, kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::ConfigMap => Some(AUTHORITY_CONFIG),
        Kind::Service | Kind::Endpoints | Kind::EndpointSlice if project.is_default() => Some(API_SERVICE),
        _ => None,
    }
}

/// Returns the provided object of a kind. Pods cannot reach the managers' own addresses, so the Service is its own endpoint.
pub(super) fn item(snapshot: Snapshot<'_>, kind: Kind) -> Option<Item<'_>> {
    let (name, address) = (provided_name(snapshot.project, kind)?, api_address(snapshot.state.cluster.as_ref()?.range));
    let mut port = json!({"name": "https", "port": API_PORT, "protocol": "TCP"});
    let document = match kind {
        Kind::Service => {
            set(&mut port, &["targetPort"], API_PORT);
            let spec = json!({
                "type": "ClusterIP", "clusterIP": address, "clusterIPs": [address], "ports": [port], "sessionAffinity": "None",
                "ipFamilies": ["IPv4"], "ipFamilyPolicy": "SingleStack", "internalTrafficPolicy": "Cluster",
            });
            let labels = json!({"component": "apiserver", "provider": "kubernetes"});
            json!({"metadata": {"labels": labels}, "spec": spec, "status": {"loadBalancer": {}}})
        }
        Kind::Endpoints => json!({"subsets": [{"addresses": [{"ip": address}], "ports": [port]}]}),
        Kind::EndpointSlice => json!({
            "metadata": {"labels": {"kubernetes.io/service-name": name}}, "addressType": "IPv4", "ports": [port],
            "endpoints": [{"addresses": [address], "conditions": {"ready": true}}],
        }),
        _ => json!({}),
    };
    let identity = snapshot.namespace_identity(snapshot.namespace).child(kind, name.to_owned());
    Some(Item::of(identity.object(snapshot.namespace, document)))
}

/// Puts the CA, which is not part of the cluster state, into a list of ConfigMaps.
pub fn add_authority(config_maps: &mut [Item<'_>], authority: &str) {
    if let Some(item) = config_maps.iter_mut().find(|item| item.name == AUTHORITY_CONFIG) {
        let mut document = (item.render)();
        set(&mut document, &["data"], json!({AUTHORITY_KEY: authority}));
        *item = Item::of(document);
    }
}

/// Returns the UID to which a token for a stored object is bound. That of the default account is the same once it is stored, so
/// that a change of its `imagePullSecrets` ends no token.
pub fn bound_uid(snapshot: Snapshot<'_>, kind: Kind, name: &str) -> Option<Uid> {
    if kind == Kind::ServiceAccount && name == "default" {
        return Some(snapshot.namespace_identity(snapshot.namespace).child(kind, name.to_owned()).uid);
    }
    Some(snapshot.manifest(kind, name).filter(|stored| stored.manifest.name() == name)?.identity(snapshot).uid)
}
