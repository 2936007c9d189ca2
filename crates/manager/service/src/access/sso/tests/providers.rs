//! Signs in with the default settings at mocks on loopback, which behave as the documentation or source of each provider says.

use super::*;
use axum::http::HeaderMap;
use base64::engine::general_purpose::STANDARD;

const ANN: &str = "ann@example.org";
const SECRET: &str = "hunter2";

/// Where a request has the client's id and secret.
#[derive(Clone, Copy, PartialEq)]
enum Sent {
    Id,
    Form,
    Basic,
    BasicWithId,
    WrongSecret,
}

const ANY: &[Sent] = &[Sent::Id, Sent::Form, Sent::Basic, Sent::BasicWithId, Sent::WrongSecret];
const VALID: &[Sent] = &[Sent::Form, Sent::Basic, Sent::BasicWithId];

#[derive(Clone)]
struct Behaviour {
    /// The credentials that the device endpoint accepts.
    device: &'static [Sent],
    /// The credentials of the device request with which the person's approval succeeds.
    browser: &'static [Sent],
    token: &'static [Sent],
    /// The scopes in the discovery document, and those that the client may request.
    listed_scopes: &'static [&'static str],
    allowed_scopes: &'static [&'static str],
    /// Whether the groups are sent only for the scope `groups`.
    needs_groups_scope: bool,
    pending_status: StatusCode,
    id_token: Value,
    user_info: Value,
}

impl Default for Behaviour {
    fn default() -> Self {
        Self {
            device: VALID,
            browser: ANY,
            token: VALID,
            listed_scopes: &["openid", "profile", "email"],
            allowed_scopes: &["openid", "profile", "email", "groups"],
            needs_groups_scope: false,
            pending_status: StatusCode::BAD_REQUEST,
            id_token: json!({"email": ANN, "email_verified": true, "groups": ["ops"]}),
            user_info: json!({"sub": "1"}),
        }
    }
}

/// The state of the latest sign-in.
#[derive(Default)]
struct Pending {
    credentials: Option<Sent>,
    has_groups: bool,
    is_approved: bool,
}

fn credentials(authorization: Option<&str>, form: &str) -> Sent {
    let has = |field: &str| form.split('&').any(|other| other.starts_with(field));
    let basic = format!("Basic {}", STANDARD.encode(format!("roost:{SECRET}")));
    match (authorization, has("client_id=roost"), has("client_secret=")) {
        (None, true, false) => Sent::Id,
        (None, true, true) if has(&format!("client_secret={SECRET}")) => Sent::Form,
        (Some(header), false, false) if header == basic => Sent::Basic,
        (Some(header), true, false) if header == basic => Sent::BasicWithId,
        _ => Sent::WrongSecret,
    }
}

struct Mock {
    issuer: String,
    behaviour: Behaviour,
    pending: Mutex<Pending>,
}

impl Mock {
    fn answer(&self, path: &str, authorization: Option<&str>, form: &str) -> (StatusCode, Value) {
        let (Self { issuer, behaviour, .. }, mut pending) = (self, self.pending.lock().unwrap());
        let (sent, refuse) = (credentials(authorization, form), |code| (StatusCode::BAD_REQUEST, json!({"error": code})));
        let mut scopes = form.split('&').filter_map(|field| field.strip_prefix("scope=")).flat_map(|all| all.split('+'));
        let granted = |claims: &Value, has_groups: bool| {
            let mut claims = claims.clone();
            claims.as_object_mut().unwrap().retain(|name, _| name != "groups" || has_groups || !behaviour.needs_groups_scope);
            claims
        };
        let answer = match path {
            "/device" if !behaviour.device.contains(&sent) => return refuse("invalid_request"),
            "/device" if !scopes.clone().all(|scope| behaviour.allowed_scopes.contains(&scope)) => {
                return refuse("invalid_scope");
            }
            "/device" => {
                *pending =
                    Pending { credentials: Some(sent), has_groups: scopes.any(|scope| scope == "groups"), is_approved: false };
                json!({"device_code": "d", "user_code": "ABCD", "verification_uri": issuer, "expires_in": 60})
            }
            "/token" if !behaviour.token.contains(&sent) => return refuse("invalid_client"),
            "/token" if !pending.is_approved => return (behaviour.pending_status, json!({"error": "authorization_pending"})),
            "/token" => tokens(issuer, &granted(&behaviour.id_token, pending.has_groups), "EdDSA", PUBLISHED_KEY),
            "/userinfo" if authorization != Some("Bearer access") => return refuse("invalid_token"),
            "/userinfo" => granted(&behaviour.user_info, pending.has_groups),
            "/keys" => published_keys(),
            _ => json!({
                "issuer": issuer, "device_authorization_endpoint": format!("{issuer}/device"), "jwks_uri": format!("{issuer}/keys"),
                "token_endpoint": format!("{issuer}/token"), "userinfo_endpoint": format!("{issuer}/userinfo"),
                "scopes_supported": behaviour.listed_scopes,
                "token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post"],
            }),
        };
        (StatusCode::OK, answer)
    }
}

/// A cluster in which the group `ops` are administrators, and its provider.
struct Setup {
    all: Services,
    mock: Arc<Mock>,
    /// The defaults of `roost sso set`.
    config: SsoRequest,
}

impl Setup {
    async fn new(behaviour: Behaviour) -> Self {
        let (all, listener) = (Services::sample().await, tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap());
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let settings = json!({"issuer": issuer, "client_id": "roost", "scopes": ["profile", "email"], "name_claim": "email",
            "groups_claim": "groups", "valid": 60_000});
        let secret = behaviour.token.iter().any(|sent| *sent != Sent::Id).then(|| SECRET.to_owned());
        let mock = Arc::new(Mock { issuer, behaviour, pending: Mutex::default() });
        let shared = Arc::clone(&mock);
        let router: Router = Router::new().fallback(move |uri: Uri, headers: HeaderMap, form: String| {
            let (status, answer) =
                shared.answer(uri.path(), headers.get("authorization").map(|value| value.to_str().unwrap()), &form);
            std::future::ready((status, Json(answer)))
        });
        all.scope.component("provider", async move { axum::serve(listener, router).await.map_err(|error| error.to_string()) });
        keyring::ensure_initialised(&all.cluster).await.unwrap();
        add_admin(&all, "group:ops").await;
        Self { all, mock, config: SsoRequest { settings: api::json::from_value(settings).unwrap(), secret } }
    }

    /// Stores the settings and signs in. Returns the user's name, and whether they are an administrator.
    async fn sign_in(&self) -> Result<(String, bool)> {
        self.all.sso.set(&Actor::ROOT, self.config.clone(), false).await?;
        let login = self.all.sso.start(None).await?;
        assert!(matches!(self.all.sso.poll(None, &login.ticket).await?, DeviceLoginState::Pending));
        {
            let mut pending = self.mock.pending.lock().unwrap();
            pending.is_approved = self.mock.behaviour.browser.contains(&pending.credentials.unwrap());
        }
        let actor = signed_in(&self.all, self.all.sso.poll(None, &login.ticket).await?)?;
        Ok((actor.user.clone().unwrap(), actor.is_admin()))
    }
}

async fn sign_in(behaviour: Behaviour) -> (String, bool) {
    Setup::new(behaviour).await.sign_in().await.unwrap()
}

#[tokio::test]
async fn okta_takes_one_kind_of_credentials_and_has_some_claims_only_in_user_info() {
    for accepted in [&[Sent::Form, Sent::Basic][..], &[Sent::Basic], &[Sent::Id]] {
        let okta = Behaviour {
            device: accepted,
            token: accepted,
            listed_scopes: &["openid", "profile", "email", "groups"],
            needs_groups_scope: true,
            id_token: json!({"email": ANN}),
            user_info: json!({"sub": "1", "email": ANN, "email_verified": true, "groups": ["ops"]}),
            ..Behaviour::default()
        };
        assert_eq!(sign_in(okta).await, (ANN.to_owned(), true));
    }
}

#[tokio::test]
async fn dex_reads_the_secret_only_from_the_form_and_checks_it_in_the_browser() {
    let dex = Behaviour {
        device: ANY,
        browser: &[Sent::Form],
        token: ANY,
        listed_scopes: &["openid", "profile", "email", "groups"],
        needs_groups_scope: true,
        pending_status: StatusCode::UNAUTHORIZED,
        ..Behaviour::default()
    };
    assert_eq!(sign_in(dex).await, (ANN.to_owned(), true));
}

#[tokio::test]
async fn zitadel_adds_audiences_and_has_the_person_only_in_user_info() {
    const ROLES: &str = "urn:zitadel:iam:org:project:roles";
    let mut setup = Setup::new(Behaviour {
        id_token: json!({"aud": ["roost", "another-client", "project"], "azp": "roost"}),
        user_info: json!({"sub": "1", "email": ANN, "email_verified": true, ROLES: {"ops": {"7": "example.org"}}}),
        ..Behaviour::default()
    })
    .await;
    assert_eq!(setup.sign_in().await.unwrap(), (ANN.to_owned(), false));
    setup.config.settings.groups_claim = ROLES.to_owned();
    assert_eq!(setup.sign_in().await.unwrap(), (ANN.to_owned(), true));
}

#[tokio::test]
async fn authentik_verifies_no_address_and_checks_the_secret_only_for_tokens() {
    let id_token = json!({"email": ANN, "email_verified": false, "groups": ["ops"]});
    let authentik = Behaviour { device: ANY, id_token, ..Behaviour::default() };
    let (name, is_admin) = sign_in(authentik.clone()).await;
    assert!(is_admin && name.starts_with("unverified-") && name.ends_with(ANN), "{name}");

    let mut setup = Setup::new(authentik).await;
    add_admin(&setup.all, ANN).await;
    assert_fails(setup.sign_in().await, Kind::NotAllowed, "--trust-email");
    setup.config.settings.trust_email = true;
    assert_eq!(setup.sign_in().await.unwrap().0, ANN);
    setup.config.secret = Some("wrong".to_owned());
    assert_fails(setup.all.sso.set(&Actor::ROOT, setup.config.clone(), false).await, Kind::Failed, "--secret-file");
}

#[tokio::test]
async fn entra_has_its_own_claim_for_verified_addresses_and_people_without_one() {
    let entra = |id_token| Behaviour { device: &[Sent::Id], token: &[Sent::Id], id_token, ..Behaviour::default() };
    let without_address = json!({"preferred_username": "Ann@example.org", "groups": ["ops"]});
    for id_token in [json!({"email": ANN, "groups": ["ops"]}), without_address.clone()] {
        let (name, is_admin) = sign_in(entra(id_token)).await;
        assert!(is_admin && name.starts_with("unverified-") && name.ends_with(ANN), "{name}");
    }
    for (id_token, trust_email, refusal) in [
        (json!({"email": ANN, "xms_edov": true}), false, None),
        (json!({"email": ANN, "xms_edov": false}), false, Some("xms_edov")),
        (json!({"email": ANN}), false, Some("xms_edov")),
        (without_address, true, Some("no claim email")),
    ] {
        let mut setup = Setup::new(entra(id_token)).await;
        setup.config.settings.trust_email = trust_email;
        add_admin(&setup.all, ANN).await;
        match refusal {
            Some(text) => assert_fails(setup.sign_in().await, Kind::NotAllowed, text),
            None => assert_eq!(setup.sign_in().await.unwrap(), (ANN.to_owned(), true)),
        }
    }
}

#[tokio::test]
async fn a_client_that_is_limited_to_basic_authentication_and_few_scopes_signs_in() {
    let limited = Behaviour {
        device: ANY,
        token: &[Sent::BasicWithId],
        listed_scopes: &["openid", "profile", "email", "groups"],
        allowed_scopes: &["openid", "profile", "email"],
        ..Behaviour::default()
    };
    assert_eq!(sign_in(limited).await, (ANN.to_owned(), true));
}
