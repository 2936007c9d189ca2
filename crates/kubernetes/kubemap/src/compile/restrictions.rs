//! Refuses the annotations and classes with which an Ingress or a Service asks a controller to restrict access. Ignoring one would
//! make a private service public.

use kubeobject::{Failure, Kind};

use super::ingress_visitors::is_applied;
use super::output::Input;
use super::read::{text, text_map};

/// Parts of the prefixes that Ingress controllers use in annotations.
const CONTROLLERS: [&str; 11] =
    ["ingress", "nginx", "traefik", "haproxy", "konghq", "apisix", "contour", "zalando", "pomerium", "ngrok", "higress"];
/// The words in an annotation's name that restrict access, or that include settings which may do so.
const RESTRICTING: [&str; 27] = [
    "auth",
    "jwt",
    "oauth",
    "oidc",
    "whitelist",
    "allowlist",
    "allow-list",
    "blacklist",
    "blocklist",
    "denylist",
    "deny-list",
    "source-range",
    "inbound-cidrs",
    "security-groups",
    "snippet",
    "snippets",
    "middlewares",
    "plugins",
    "plugin-config-name",
    "policy",
    "policies",
    "modsecurity",
    "waf",
    "wafv2",
    "skipper-filter",
    "tls-options",
    "use-private-ip",
];
/// The names among those that have another meaning.
const HARMLESS: [&str; 3] = ["ssl-policy", "affinity-policy", "session-cookie-policy"];
/// The words in a class, an entry point or a load balancer's annotation that stand for an address which is not public.
const PRIVATE: [&str; 7] = ["internal", "private", "intranet", "lan", "vpn", "tailscale", "wireguard"];

/// Whether a text has one of these words, between characters that are not letters or digits.
fn has_word(text: &str, words: &[&str]) -> bool {
    let separated = format!("-{}-", text.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-"));
    words.iter().any(|word| separated.contains(&format!("-{word}-")))
}

fn restricts(key: &str, value: &str, is_load_balancer: bool) -> bool {
    let (prefix, name) = key.split_once('/').unwrap_or_default();
    let is_open = |item: &str| matches!(item.trim(), "" | "false" | "off" | "none" | "0.0.0.0/0" | "::/0");
    // A list of denied clients that has all addresses is not open.
    if value.split(',').all(is_open) && !(value.contains('/') && has_word(name, &["blacklist", "blocklist", "denylist", "deny"]))
    {
        return false;
    }
    if is_load_balancer && has_word(name, &["load-balancer", "loadbalancer", "address-pool"]) {
        return has_word(name, &["internal", "source-ranges", "allowed-ip-ranges", "security-groups"])
            || has_word(value, &PRIVATE);
    }
    let is_controller = CONTROLLERS.iter().any(|part| prefix.contains(part));
    let selects_address = key == "kubernetes.io/ingress.class" || is_controller && has_word(name, &["scheme", "entrypoints"]);
    selects_address && has_word(value, &PRIVATE) || is_controller && has_word(name, &RESTRICTING) && !has_word(name, &HARMLESS)
}

pub(super) fn check(input: &Input<'_>) -> Result<(), Failure> {
    let spec = &input.document["spec"];
    // Another controller's load balancer is as private as that makes it, unless Roost opens node ports for it.
    let is_closed = !spec["loadBalancerClass"].is_null() && spec["allocateLoadBalancerNodePorts"] == false;
    let is_load_balancer = input.kind == Kind::Service && spec["type"] == "LoadBalancer" && !is_closed;
    let mut annotations = text_map(&input.document["metadata"]["annotations"]).into_iter();
    let is_ignored = |key: &str, value: &str| input.kind != Kind::Ingress || !is_applied(key, value);
    let annotation = annotations.find(|(key, value)| restricts(key, value, is_load_balancer) && is_ignored(key, value));
    let class =
        ["ingressClassName", "loadBalancerClass"].into_iter().find(|field| !is_closed && has_word(text(&spec[field]), &PRIVATE));
    let field = annotation.map(|(key, _)| format!("metadata.annotations[{key}]")).or(class.map(|field| format!("spec.{field}")));
    let why = "Roost does not apply this restriction, so the service would be open to everyone; remove it if that is intended";
    let remedy = if is_load_balancer && spec["loadBalancerClass"].is_string() {
        ", or set allocateLoadBalancerNodePorts to false"
    } else {
        ""
    };
    field.map_or(Ok(()), |field| Err(input.refuse(field, format!("{why}{remedy}"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_annotations_that_restrict_access_are_refused() {
        for (line, is_refused) in [
            ("traefik.ingress.kubernetes.io/router.middlewares=default-auth@kubernetescrd", true),
            ("traefik.ingress.kubernetes.io/router.entrypoints=web,internal", true),
            ("traefik.ingress.kubernetes.io/router.entrypoints=websecure", false),
            ("traefik.ingress.kubernetes.io/router.tls.options=default-mtls@kubernetescrd", true),
            ("nginx.ingress.kubernetes.io/server-snippet=deny all;", true),
            ("nginx.ingress.kubernetes.io/enable-global-auth=false", false),
            ("nginx.ingress.kubernetes.io/whitelist-source-range=0.0.0.0/0", false),
            ("nginx.ingress.kubernetes.io/denylist-source-range=0.0.0.0/0", true),
            ("nginx.ingress.kubernetes.io/proxy-read-timeout=60", false),
            ("ingress.kubernetes.io/auth-type=basic", true),
            ("nginx.org/basic-auth-secret=users", true),
            ("haproxy.org/allow-list=10.0.0.0/8", true),
            ("konghq.com/plugins=key-auth", true),
            ("k8s.apisix.apache.org/plugin-config-name=login", true),
            ("alb.ingress.kubernetes.io/scheme=internal", true),
            ("alb.ingress.kubernetes.io/scheme=internet-facing", false),
            ("alb.ingress.kubernetes.io/ssl-policy=ELBSecurityPolicy-2016-08", false),
            ("alb.ingress.kubernetes.io/auth-type=none", false),
            ("kubernetes.io/ingress.class=nginx-internal", true),
            ("example.org/auth=documented", false),
            ("service.beta.kubernetes.io/aws-load-balancer-internal=true", true),
            ("service.beta.kubernetes.io/azure-load-balancer-internal=false", false),
            ("service.beta.kubernetes.io/load-balancer-source-ranges=10.0.0.0/8", true),
            ("service.beta.kubernetes.io/aws-load-balancer-type=nlb", false),
            ("networking.gke.io/load-balancer-type=Internal", true),
        ] {
            let (key, value) = line.split_once('=').unwrap();
            assert_eq!(restricts(key, value, true), is_refused, "{line}");
        }
        assert!(!restricts("networking.gke.io/load-balancer-type", "Internal", false));
    }
}
