//! Tests sign-ins against a mock provider on loopback.

mod providers;

use super::*;
use crate::{
    Services,
    access::users::{RoleChange, Users},
};
use api::project::ProjectScope;
use axum::{
    Json, Router,
    http::{StatusCode, Uri},
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};

const DISCOVERY: &str = "/.well-known/openid-configuration";
const PUBLISHED_KEY: u8 = 1;

fn key(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn published_keys() -> Value {
    json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(key(PUBLISHED_KEY).public_key())}]})
}

/// Returns a token response whose ID token has the required claims, and `more` in addition or in their place.
fn tokens(issuer: &str, more: &Value, algorithm: &str, seed: u8) -> Value {
    let seconds = now().0 / 1000;
    let mut claims = json!({"iss": issuer, "aud": "roost", "sub": "1", "iat": seconds, "exp": seconds + 600});
    claims.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let text = [json!({"alg": algorithm}), claims].map(|part| BASE64.encode(part.to_string())).join(".");
    json!({"access_token": "access", "id_token": format!("{text}.{}", BASE64.encode(key(seed).sign(text.as_bytes())))})
}

async fn add_admin(all: &Services, name: &str) {
    let users = Users::new(&all.cluster);
    users.add(&Actor::ROOT, name, false).await.unwrap();
    users.change_role(&Actor::ROOT, &RoleChange { user: name.into(), role: "admin".into(), grant: true }, false).await.unwrap();
}

fn signed_in(all: &Services, state: DeviceLoginState) -> Result<Actor> {
    let DeviceLoginState::Approved { token, .. } = state else { panic!("the sign-in is pending") };
    all.tokens.authenticate(&token)?.actor().in_scope(&all.cluster.state(), ProjectScope::All, now())
}

struct Fixture {
    all: Services,
    config: SsoRequest,
    /// The provider's answer for each path.
    answers: Arc<Mutex<Value>>,
}

impl Fixture {
    async fn new(name_claim: &str) -> Self {
        let (all, listener) = (Services::sample().await, tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap());
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let [device, token, keys] = ["device", "token", "keys"].map(|path| format!("{issuer}/{path}"));
        let answers = Arc::new(Mutex::new(json!({
            DISCOVERY: {"issuer": issuer, "device_authorization_endpoint": device, "token_endpoint": token, "jwks_uri": keys},
            "/device": {"device_code": "d", "user_code": "ABCD", "verification_uri": issuer, "expires_in": u64::MAX, "interval": 0},
            "/keys": published_keys(),
        })));
        let shared = Arc::clone(&answers);
        let router: Router = Router::new().fallback(move |uri: Uri| {
            let answer = shared.lock().unwrap()[uri.path()].clone();
            let status = match answer["error"].as_str() {
                Some("server_error") => StatusCode::BAD_GATEWAY,
                Some(_) => StatusCode::BAD_REQUEST,
                None => StatusCode::OK,
            };
            std::future::ready((status, Json(answer)))
        });
        all.scope.component("provider", async move { axum::serve(listener, router).await.map_err(|error| error.to_string()) });
        keyring::ensure_initialised(&all.cluster).await.unwrap();
        let settings =
            json!({"issuer": issuer, "client_id": "roost", "name_claim": name_claim, "groups_claim": "teams", "valid": 60_000});
        let config = SsoRequest { settings: api::json::from_value(settings).unwrap(), secret: Some("hunter2".to_owned()) };
        all.sso.set(&Actor::ROOT, config.clone(), false).await.unwrap();
        Self { all, config, answers }
    }

    /// Returns a token response whose ID token is valid except for `changes`.
    fn signed(&self, changes: &Value, algorithm: &str, seed: u8) -> Value {
        let mut claims = json!({"email": "Ann@example.org", "email_verified": true});
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        tokens(&self.config.settings.issuer, &claims, algorithm, seed)
    }

    /// Starts a sign-in, and continues it as a new leader would: with nothing but the store.
    async fn answer(&self, answer: Value) -> Result<DeviceLoginState> {
        self.answers.lock().unwrap()["/token"] = answer;
        let login = self.all.sso.start(None).await.unwrap();
        Sso::new(&self.all.cluster, &self.all.tokens, &self.all.authority, 1).poll(None, &login.ticket).await
    }

    async fn sign_in(&self, changes: Value) -> Result<Actor> {
        signed_in(&self.all, self.answer(self.signed(&changes, "EdDSA", PUBLISHED_KEY)).await?)
    }
}

#[track_caller]
fn assert_fails<T>(result: Result<T>, kind: Kind, text: &str) {
    let Err(error) = result else { panic!("expected an error with {text:?}") };
    assert!(error.kind == kind && format!("{error:?}").contains(text), "{text}: {error:?}");
}

#[tokio::test]
async fn an_invalid_id_token_adds_no_user() {
    let fixture = Fixture::new("email").await;
    for (changes, text) in [
        (json!({"aud": "other"}), "audience"),
        (json!({"aud": ["roost", "other"]}), "audience"),
        (json!({"azp": "other"}), "another client"),
        (json!({"iss": "http://127.0.0.1/other"}), "issuer"),
        (json!({"exp": 1}), "expired"),
        (json!({"sub": ""}), "subject"),
        (json!({"aud": ["roost", "other"], "azp": "other"}), "another client"),
        (json!({"aud": ["project", "other"], "azp": "roost"}), "audience"),
        (json!({"email": "group:a@example.org"}), "cannot be"),
    ] {
        assert_fails(fixture.sign_in(changes).await, Kind::NotAllowed, text);
    }
    for (algorithm, seed) in [("EdDSA", 2), ("none", PUBLISHED_KEY), ("HS256", PUBLISHED_KEY)] {
        assert_fails(fixture.answer(fixture.signed(&json!({}), algorithm, seed)).await, Kind::NotAllowed, "Signature");
    }
    assert!(fixture.all.cluster.state().users.is_empty());
}

#[tokio::test]
async fn the_providers_answers_reach_the_client() {
    let fixture = Fixture::new("email").await;
    assert!(matches!(fixture.answer(json!({"error": "authorization_pending"})).await, Ok(DeviceLoginState::Pending)));
    assert!(matches!(fixture.answer(json!({"error": "slow_down"})).await, Ok(DeviceLoginState::SlowDown)));
    assert_fails(fixture.answer(json!({"error": "access_denied"})).await, Kind::NotAllowed, "denied");
    assert_fails(fixture.answer(json!({"error": "authorization_declined"})).await, Kind::NotAllowed, "denied");
    assert_fails(fixture.answer(json!({"error": "invalid_client"})).await, Kind::Failed, "public client flows");
    assert_fails(fixture.answer(json!({"error": "expired_token"})).await, Kind::NotAllowed, "expired");
    assert_fails(fixture.answer(json!({"error": "server_error"})).await, Kind::Unreachable, "502");
    assert_fails(fixture.answer(json!({"access_token": "a"})).await, Kind::Failed, "no ID token");
    assert_fails(fixture.answer(json!({"id_token": "a".repeat(1 << 20)})).await, Kind::Unreachable, "limit");
}

#[tokio::test]
async fn rights_come_only_from_grants_and_a_chosen_name_takes_over_nobody() {
    let fixture = Fixture::new("nickname").await;
    add_admin(&fixture.all, "ann@example.org").await;
    add_admin(&fixture.all, "group:ops").await;
    assert_fails(fixture.sign_in(json!({"nickname": "ann@example.org"})).await, Kind::NotAllowed, "another user");
    assert!(fixture.sign_in(json!({"nickname": "bob"})).await.unwrap().may(Verb::List).is_err());
    let renamed = fixture.sign_in(json!({"nickname": "robert", "teams": "ops"})).await.unwrap();
    assert!(renamed.is_admin() && renamed.user.as_deref() == Some("bob"));
    assert!(!fixture.sign_in(json!({"teams": ["dev"]})).await.unwrap().is_admin());
    assert_fails(fixture.sign_in(json!({"sub": "2", "nickname": "Bob"})).await, Kind::NotAllowed, "another user");
}

#[tokio::test]
async fn a_verified_address_binds_an_added_user_once() {
    let mut fixture = Fixture::new("email").await;
    add_admin(&fixture.all, "ann@example.org").await;
    assert!(fixture.sign_in(json!({})).await.unwrap().is_admin());
    assert_fails(fixture.sign_in(json!({"sub": "2"})).await, Kind::NotAllowed, "another user");
    fixture.config.settings.issuer.push('/');
    assert_fails(fixture.all.sso.set(&Actor::ROOT, fixture.config.clone(), false).await, Kind::Failed, "issuer is");
    fixture.answers.lock().unwrap()[DISCOVERY]["issuer"] = json!(fixture.config.settings.issuer);
    fixture.all.sso.set(&Actor::ROOT, fixture.config.clone(), false).await.unwrap();
    assert_fails(fixture.sign_in(json!({})).await, Kind::NotAllowed, "another user");
}

#[tokio::test]
async fn an_unverified_address_never_becomes_a_users_name() {
    let fixture = Fixture::new("email").await;
    let claimed = |subject: &str| json!({"sub": subject, "email_verified": false});
    let first = fixture.sign_in(claimed("2")).await.unwrap().user.unwrap();
    assert!(first.starts_with("unverified-") && first.ends_with(".ann@example.org"), "{first}");
    assert_ne!(fixture.sign_in(claimed("3")).await.unwrap().user.unwrap(), first);
    add_admin(&fixture.all, "ann@example.org").await;
    assert!(!fixture.sign_in(claimed("2")).await.unwrap().is_admin());
    assert_fails(fixture.sign_in(claimed("4")).await, Kind::NotAllowed, "--trust-email");
    assert!(fixture.sign_in(json!({})).await.unwrap().is_admin());
    assert!(!fixture.sign_in(claimed("4")).await.unwrap().is_admin());

    add_admin(&fixture.all, "bob").await;
    let bob = fixture.sign_in(json!({"sub": "5", "email": "bob"})).await.unwrap();
    assert!(!bob.is_admin() && bob.user.unwrap().starts_with("unverified-"));
    let odd = fixture.sign_in(json!({"sub": "6", "email": "o'neil@example.org", "email_verified": false})).await.unwrap();
    assert_eq!(odd.user.unwrap().len(), "unverified-".len() + 8);
}

#[tokio::test]
async fn user_info_only_completes_the_id_token_of_the_same_person() {
    let fixture = Fixture::new("email").await;
    add_admin(&fixture.all, "ann@example.org").await;
    let set = |user_info: Value| {
        let mut answers = fixture.answers.lock().unwrap();
        answers[DISCOVERY]["userinfo_endpoint"] = json!(format!("{}/userinfo", fixture.config.settings.issuer));
        answers["/userinfo"] = user_info;
    };
    let thin = json!({"email_verified": null});
    set(json!({"sub": "2", "email": "ann@example.org", "email_verified": true}));
    assert_fails(fixture.sign_in(thin.clone()).await, Kind::NotAllowed, "another person");
    set(json!({"sub": "1", "email": "eve@example.org", "email_verified": true}));
    assert_fails(fixture.sign_in(thin.clone()).await, Kind::NotAllowed, "not verified");
    set(json!({"sub": "1", "email": "ann@example.org", "email_verified": true}));
    assert_fails(fixture.sign_in(json!({"email_verified": false})).await, Kind::NotAllowed, "not verified");
    assert!(fixture.sign_in(thin).await.unwrap().is_admin());
    set(json!({"error": "server_error"}));
    assert_fails(fixture.sign_in(json!({})).await, Kind::Failed, "/userinfo");
    assert!(fixture.sign_in(json!({"teams": []})).await.unwrap().is_admin());
    set(json!({"error": "insufficient_scope"}));
    assert!(fixture.sign_in(json!({})).await.unwrap().is_admin());
}

#[tokio::test]
async fn settings_that_cannot_work_are_refused_with_a_remedy() {
    let fixture = Fixture::new("nickname").await;
    let set = async |config: SsoRequest| fixture.all.sso.set(&Actor::ROOT, config, false).await;
    assert_fails(fixture.sign_in(json!({})).await, Kind::NotAllowed, "--name-claim");
    let mut trusting = fixture.config.clone();
    trusting.settings.trust_email = true;
    assert_fails(set(trusting).await, Kind::Usage, "name claim is email");
    for (path, answer, remedy) in [
        ("/token", json!({"error": "invalid_client"}), "--secret-file"),
        ("/device", json!({"error": "unauthorized_client"}), "device authorisation grant"),
        ("/device", json!({"error": "invalid_scope"}), "--scope"),
        ("/keys", json!({}), "signing key at the provider"),
    ] {
        fixture.answers.lock().unwrap()[path] = answer;
        assert_fails(set(fixture.config.clone()).await, Kind::Failed, remedy);
    }
}

#[tokio::test]
async fn tickets_and_requests_are_bounded() {
    let fixture = Fixture::new("email").await;
    let (sso, login) = (&fixture.all.sso, fixture.all.sso.start(None).await.unwrap());
    assert_eq!((login.interval.0, login.valid.0), (1_000, 900_000));
    assert_fails(sso.poll(None, &login.ticket[2..]).await, Kind::NotAllowed, "expired");
    assert!(sso.set(&Actor::ROOT, fixture.config.clone(), false).await.unwrap().unchanged);
    sso.set(&Actor::ROOT, SsoRequest { secret: None, ..fixture.config.clone() }, false).await.unwrap();
    assert_fails(sso.poll(None, &login.ticket).await, Kind::NotAllowed, "expired");
    fixture.answers.lock().unwrap()["/device"]["expires_in"] = json!(0);
    assert_fails(fixture.sign_in(json!({})).await, Kind::NotAllowed, "expired");
    assert!((0..1_000).any(|_| sso.turn(Some([127, 0, 0, 2].into())).is_none()));
    sso.delete(&Actor::ROOT, false).await.unwrap();
    assert_fails(sso.start(None).await, Kind::NotFound, "no single sign-on");
}
