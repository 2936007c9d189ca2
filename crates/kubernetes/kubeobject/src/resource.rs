//! The kinds that Roost serves, and the API versions of each.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Where the objects of a kind come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Clients write them. Further ones may be derived, such as the pods of a Deployment.
    Stored,
    /// They are derived from the cluster. Of these, clients can change only nodes.
    Derived,
    /// A client posts one as a question, and nothing is stored.
    Review,
}

/// A kind in one API version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource {
    pub kind: Kind,
    /// The group and version, such as `apps/v1`, or `v1` for the core group.
    pub api_version: &'static str,
    pub plural: &'static str,
    pub is_namespaced: bool,
    pub origin: Origin,
    pub short_names: &'static [&'static str],
}

macro_rules! kinds {
    ($($kind:ident $version:literal $plural:literal $namespaced:literal $origin:ident $short:expr;)*) => {
        /// The kind of a Kubernetes object.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Kind { $($kind,)* Custom(&'static CustomKind) }

        impl Kind {
            /// The built-in kinds.
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$kind => stringify!($kind),)* Self::Custom(custom) => custom.kind }
            }

            const fn built_in(self) -> Result<&'static Resource, &'static CustomKind> {
                Ok(match self {$(
                    Self::$kind => &Resource {
                        kind: Self::$kind,
                        api_version: $version,
                        plural: $plural,
                        is_namespaced: $namespaced,
                        origin: Origin::$origin,
                        short_names: &$short,
                    },
                )* Self::Custom(custom) => return Err(custom) })
            }
        }
    };
}

kinds! {
    // The columns: kind, preferred version, plural, whether it is namespaced, origin, short names
    Namespace "v1" "namespaces" false Stored ["ns"];
    Node "v1" "nodes" false Derived ["no"];
    Pod "v1" "pods" true Stored ["po"];
    ReplicationController "v1" "replicationcontrollers" true Stored ["rc"];
    Service "v1" "services" true Stored ["svc"];
    Endpoints "v1" "endpoints" true Stored ["ep"];
    ConfigMap "v1" "configmaps" true Stored ["cm"];
    Secret "v1" "secrets" true Stored [];
    PersistentVolumeClaim "v1" "persistentvolumeclaims" true Stored ["pvc"];
    PersistentVolume "v1" "persistentvolumes" false Stored ["pv"];
    ServiceAccount "v1" "serviceaccounts" true Stored ["sa"];
    Event "v1" "events" true Stored ["ev"];
    LimitRange "v1" "limitranges" true Derived ["limits"];
    ResourceQuota "v1" "resourcequotas" true Derived ["quota"];
    DaemonSet "apps/v1" "daemonsets" true Stored ["ds"];
    Deployment "apps/v1" "deployments" true Stored ["deploy"];
    ReplicaSet "apps/v1" "replicasets" true Stored ["rs"];
    StatefulSet "apps/v1" "statefulsets" true Stored ["sts"];
    ControllerRevision "apps/v1" "controllerrevisions" true Derived [];
    HorizontalPodAutoscaler "autoscaling/v2" "horizontalpodautoscalers" true Stored ["hpa"];
    CronJob "batch/v1" "cronjobs" true Stored ["cj"];
    Job "batch/v1" "jobs" true Stored [];
    Ingress "networking.k8s.io/v1" "ingresses" true Stored ["ing"];
    IngressClass "networking.k8s.io/v1" "ingressclasses" false Stored [];
    NetworkPolicy "networking.k8s.io/v1" "networkpolicies" true Stored ["netpol"];
    EndpointSlice "discovery.k8s.io/v1" "endpointslices" true Stored [];
    PodDisruptionBudget "policy/v1" "poddisruptionbudgets" true Stored ["pdb"];
    Role "rbac.authorization.k8s.io/v1" "roles" true Stored [];
    RoleBinding "rbac.authorization.k8s.io/v1" "rolebindings" true Stored [];
    ClusterRole "rbac.authorization.k8s.io/v1" "clusterroles" false Stored [];
    ClusterRoleBinding "rbac.authorization.k8s.io/v1" "clusterrolebindings" false Stored [];
    StorageClass "storage.k8s.io/v1" "storageclasses" false Stored ["sc"];
    Lease "coordination.k8s.io/v1" "leases" true Stored [];
    CustomResourceDefinition "apiextensions.k8s.io/v1" "customresourcedefinitions" false Stored ["crd", "crds"];
    MutatingWebhookConfiguration "admissionregistration.k8s.io/v1" "mutatingwebhookconfigurations" false Stored [];
    ValidatingWebhookConfiguration "admissionregistration.k8s.io/v1" "validatingwebhookconfigurations" false Stored [];
    SubjectAccessReview "authorization.k8s.io/v1" "subjectaccessreviews" false Review [];
    LocalSubjectAccessReview "authorization.k8s.io/v1" "localsubjectaccessreviews" true Review [];
    TokenReview "authentication.k8s.io/v1" "tokenreviews" false Review [];
    SelfSubjectAccessReview "authorization.k8s.io/v1" "selfsubjectaccessreviews" false Review [];
    SelfSubjectRulesReview "authorization.k8s.io/v1" "selfsubjectrulesreviews" false Review [];
    SelfSubjectReview "authentication.k8s.io/v1" "selfsubjectreviews" false Review [];
    PodMetrics "metrics.k8s.io/v1beta1" "pods" true Derived [];
    NodeMetrics "metrics.k8s.io/v1beta1" "nodes" false Derived [];
    PriorityClass "scheduling.k8s.io/v1" "priorityclasses" false Stored ["pc"];
    // These have no objects. cert-manager and kube-state-metrics watch them.
    APIService "apiregistration.k8s.io/v1" "apiservices" false Derived [];
    CertificateSigningRequest "certificates.k8s.io/v1" "certificatesigningrequests" false Derived ["csr"];
    VolumeAttachment "storage.k8s.io/v1" "volumeattachments" false Derived [];
}

/// The versions that are converted to and from the preferred ones, in the order of discovery.
const OTHER_VERSIONS: &[Resource] = &[
    Kind::Event.in_version("events.k8s.io/v1"),
    Kind::HorizontalPodAutoscaler.in_version("autoscaling/v1"),
    Kind::HorizontalPodAutoscaler.in_version("autoscaling/v2beta2"),
    Kind::HorizontalPodAutoscaler.in_version("autoscaling/v2beta1"),
    Kind::CronJob.in_version("batch/v1beta1"),
    Kind::Deployment.in_version("apps/v1beta2"),
    Kind::DaemonSet.in_version("apps/v1beta2"),
    Kind::ReplicaSet.in_version("apps/v1beta2"),
    Kind::StatefulSet.in_version("apps/v1beta2"),
    Kind::Deployment.in_version("apps/v1beta1"),
    Kind::StatefulSet.in_version("apps/v1beta1"),
    Kind::Ingress.in_version("networking.k8s.io/v1beta1"),
    Kind::PodDisruptionBudget.in_version("policy/v1beta1"),
    Kind::Role.in_version("rbac.authorization.k8s.io/v1beta1"),
    Kind::RoleBinding.in_version("rbac.authorization.k8s.io/v1beta1"),
    Kind::ClusterRole.in_version("rbac.authorization.k8s.io/v1beta1"),
    Kind::ClusterRoleBinding.in_version("rbac.authorization.k8s.io/v1beta1"),
    Kind::StorageClass.in_version("storage.k8s.io/v1beta1"),
    Kind::Deployment.in_version("extensions/v1beta1"),
    Kind::DaemonSet.in_version("extensions/v1beta1"),
    Kind::ReplicaSet.in_version("extensions/v1beta1"),
    Kind::Ingress.in_version("extensions/v1beta1"),
    Kind::NetworkPolicy.in_version("extensions/v1beta1"),
];

impl Kind {
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.as_str() == name)
    }

    /// Returns the built-in kind that an object names. A custom kind can have the same name in another group.
    pub fn of(object: &serde_json::Value) -> Option<Self> {
        let group = object["apiVersion"].as_str().and_then(|version| version.split_once('/')).map_or("", |(group, _)| group);
        Self::parse(object["kind"].as_str()?).filter(|_| is_built_in_group(group))
    }

    /// Returns the version in which objects are stored.
    pub fn preferred(self) -> &'static Resource {
        self.built_in().unwrap_or_else(|custom| custom.resource(custom.api_version))
    }

    /// Returns the word under which objects are stored: a built-in kind's name, or the name of a custom kind's definition.
    pub const fn record_key(self) -> &'static str {
        if let Self::Custom(custom) = self { custom.definition } else { self.as_str() }
    }

    /// Whether only the Kubernetes API writes the kind. A stack could not undo what its change or removal causes.
    pub const fn needs_kubernetes_client(self) -> bool {
        matches!(
            self,
            Self::Custom(_)
                | Self::CustomResourceDefinition
                | Self::MutatingWebhookConfiguration
                | Self::ValidatingWebhookConfiguration
                | Self::Event
        )
    }

    pub const fn is_custom(self) -> bool {
        matches!(self, Self::Custom(_))
    }

    /// Whether the kind has the subresource `scale`.
    pub const fn is_scalable(self) -> bool {
        matches!(self, Self::Deployment | Self::ReplicaSet | Self::ReplicationController | Self::StatefulSet)
    }

    /// Returns the JSON pointer of the `metadata` and `spec` of a workload's pods. Other kinds have none.
    pub const fn pod_template(self) -> Option<&'static str> {
        match self {
            Self::Pod => Some(""),
            Self::CronJob => Some("/spec/jobTemplate/spec/template"),
            Self::DaemonSet | Self::Job => Some("/spec/template"),
            _ if self.is_scalable() => Some("/spec/template"),
            _ => None,
        }
    }

    const fn in_version(self, api_version: &'static str) -> Resource {
        let (plural, is_namespaced, origin) = match self.built_in() {
            Ok(own) => (own.plural, own.is_namespaced, own.origin),
            Err(custom) => (custom.plural, custom.is_namespaced, Origin::Stored),
        };
        Resource { kind: self, api_version, plural, is_namespaced, origin, short_names: &[] }
    }
}

/// Whether an API group cannot have custom kinds.
pub fn is_built_in_group(group: &str) -> bool {
    !group.contains('.') || Resource::all().any(|resource| resource.group() == group)
}

/// The names of a custom kind. They are interned for the life of the process, so that [`Kind`] can be copied. That takes about 300
/// bytes for each version of a stored definition.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CustomKind {
    definition: &'static str,
    kind: &'static str,
    plural: &'static str,
    /// The storage version, with the group.
    api_version: &'static str,
    is_namespaced: bool,
}

/// Custom kinds by their definition, kind, storage version and scope.
type CustomKinds<'a> = BTreeMap<(&'a str, &'a str, &'a str, bool), &'static CustomKind>;

static CUSTOM_KINDS: Mutex<CustomKinds<'static>> = Mutex::new(BTreeMap::new());
static CUSTOM_RESOURCES: Mutex<BTreeMap<&CustomKind, Vec<&Resource>>> = Mutex::new(BTreeMap::new());

impl CustomKind {
    pub(crate) fn intern(definition: &str, kind: &str, api_version: &str, is_namespaced: bool) -> &'static Self {
        let mut all = CUSTOM_KINDS.lock().unwrap_or_else(PoisonError::into_inner);
        let known: &CustomKinds<'_> = &all;
        if let Some(found) = known.get(&(definition, kind, api_version, is_namespaced)) {
            return found;
        }
        let [definition, kind, api_version] = [definition, kind, api_version].map(|text| &*text.to_owned().leak());
        let plural = definition.split('.').next().unwrap_or_default();
        let new: &'static Self = Box::leak(Box::new(Self { definition, kind, plural, api_version, is_namespaced }));
        all.insert((definition, kind, api_version, is_namespaced), new);
        new
    }

    pub(crate) fn resource(&'static self, api_version: &str) -> &'static Resource {
        let mut all = CUSTOM_RESOURCES.lock().unwrap_or_else(PoisonError::into_inner);
        let versions = all.entry(self).or_default();
        if let Some(found) = versions.iter().find(|one| one.api_version == api_version) {
            return found;
        }
        let new: &'static Resource = Box::leak(Box::new(Kind::Custom(self).in_version(api_version.to_owned().leak())));
        versions.push(new);
        new
    }
}

impl Resource {
    /// Returns every built-in resource, with the preferred versions first.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        Kind::ALL.iter().map(|kind| kind.preferred()).chain(OTHER_VERSIONS)
    }

    /// Returns the resource for an object's `apiVersion` and `kind`.
    pub fn find(api_version: &str, kind: &str) -> Option<&'static Self> {
        Self::all().find(|resource| resource.api_version == api_version && resource.kind.as_str() == kind)
    }

    pub fn is_preferred(&self) -> bool {
        self.api_version == self.kind.built_in().map_or_else(|custom| custom.api_version, |own| own.api_version)
    }

    /// Returns the API group, which is empty for the core group.
    pub fn group(&self) -> &'static str {
        self.api_version.split_once('/').map_or("", |(group, _)| group)
    }

    pub fn version(&self) -> &'static str {
        self.api_version.split_once('/').map_or(self.api_version, |(_, version)| version)
    }

    /// Appends the group to a word, as in `deployments.apps`.
    pub fn with_group(&self, word: &str) -> String {
        if self.group().is_empty() { word.to_owned() } else { format!("{word}.{}", self.group()) }
    }
}
