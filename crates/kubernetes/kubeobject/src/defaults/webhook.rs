//! The defaults of webhook configurations.

use serde_json::{Value, json};

use super::edit::fill_each;
use crate::resource::Kind;

pub(super) fn apply(kind: Kind, object: &mut Value) {
    let defaults = json!({
        "failurePolicy": "Fail", "matchPolicy": "Equivalent", "namespaceSelector": {}, "objectSelector": {}, "timeoutSeconds": 10,
        "reinvocationPolicy": (kind == Kind::MutatingWebhookConfiguration).then_some("Never"),
    });
    fill_each(object, "webhooks", defaults);
    fill_each(object, "webhooks.rules", json!({"scope": "*"}));
    fill_each(object, "webhooks.clientConfig.service", json!({"port": 443}));
}
