//! Decides which user a person at the identity provider is.

use api::{
    ClusterState, Error, Result, Timestamp,
    cluster::sso::{EMAIL_CLAIM, SsoSettings},
    collections::Order as _,
    user::{ExternalIdentity, GROUP, User, check_name, is_person},
};
use oidc::Person;
use sha2::{Digest as _, Sha256};

/// The number of a person's groups that are stored.
const MAX_GROUPS: usize = 200;
/// The number of users without any role at which sign-ins add no more. A public provider lets anyone sign in.
const MAX_WITHOUT_ROLE: usize = 1_000;
/// The length of the digest that tells apart people who claim the same unverified address.
const TAG_BYTES: usize = 4;
const VERIFY_HINT: &str = "an administrator can make the provider send email_verified (Entra: the optional claim xms_edov), \
    or, if people cannot choose their address there, add --trust-email to: roost sso set";

/// Returns the record to store for a person who has just signed in.
pub(super) fn user_for(state: &ClusterState, settings: &SsoSettings, person: &Person, now: Timestamp) -> Result<User> {
    let is_same = |known: &ExternalIdentity| known.issuer == settings.issuer && known.subject == person.subject;
    let mut user = match state.users.values().find(|user| user.external.as_ref().is_some_and(is_same)) {
        Some(user) => User::clone(user),
        None => first_sign_in(state, settings, person, now)?,
    };
    let mut groups = person.groups.clone();
    groups.retain(|group| check_name(&format!("{GROUP}{group}")).is_ok());
    groups.order_by_key(|group| !is_known_group(state, group));
    groups.truncate(MAX_GROUPS);
    let (issuer, subject) = (settings.issuer.clone(), person.subject.clone());
    user.external = Some(ExternalIdentity { issuer, subject, groups, expires: now.after(settings.valid) });
    if !state.users.contains_key(&user.name)
        && lacks_role(state, &user)
        && state.users.values().filter(|other| lacks_role(state, other)).count() >= MAX_WITHOUT_ROLE
    {
        return Err(Error::not_allowed("too many people without a role have signed in: ask an administrator for a role first"));
    }
    Ok(user)
}

fn is_known_group(state: &ClusterState, group: &str) -> bool {
    state.users.contains_key(&format!("{GROUP}{group}"))
}

fn lacks_role(state: &ClusterState, user: &User) -> bool {
    user.cluster_role.is_none()
        && user.roles.is_empty()
        && user.external.as_ref().is_some_and(|identity| !identity.groups.iter().any(|group| is_known_group(state, group)))
}

/// Returns a new user, or the one that an administrator has added under the person's verified e-mail address.
fn first_sign_in(state: &ClusterState, settings: &SsoSettings, person: &Person, now: Timestamp) -> Result<User> {
    let claim = &settings.name_claim;
    let name = person.name.as_deref().map(str::to_ascii_lowercase);
    let is_email = claim == EMAIL_CLAIM;
    let is_address = name.as_ref().is_some_and(|name| name.contains('@'));
    let is_verified = is_email && is_address && (person.is_email_verified || settings.trust_email);
    let name = match name {
        address if is_email && !is_verified => unverified_name(state, settings, person, address)?,
        Some(name) => name,
        None => {
            return Err(Error::not_allowed(format!("the identity provider sent no claim {claim}"))
                .hint("an administrator must change --name-claim or --scope of: roost sso set"));
        }
    };
    if !is_valid(&name) {
        return Err(Error::not_allowed(format!("the claim {claim} is {name:?}, which cannot be a user's name")));
    }
    match state.users.get(&name) {
        None => Ok(User::new(&name, now)),
        Some(user) if is_verified && user.external.is_none() => Ok(User::clone(user)),
        Some(user) => Err(Error::not_allowed(format!("the name {name} belongs to another user of this cluster")).hint(
            if user.external.is_none() {
                "only a verified e-mail address signs in as a user who was added beforehand; an administrator can delete that user"
            } else {
                "ask an administrator, who can delete that user"
            },
        )),
    }
}

/// Returns the name of a person without a verified address, such as `unverified-5d41402a.ann@example.org`. It is never the address
/// itself, because roles that are later granted to the address would go to whoever had claimed it first.
fn unverified_name(state: &ClusterState, settings: &SsoSettings, person: &Person, address: Option<String>) -> Result<String> {
    let label = address.or_else(|| person.username.as_deref().map(str::to_ascii_lowercase));
    // A second user beside the one that was added for this person would lack the roles, and nothing would say why.
    if let Some(added) = label.as_ref().filter(|label| state.users.get(*label).is_some_and(|user| user.external.is_none()))
        && added.contains('@')
    {
        let message = format!("the identity provider has not verified the e-mail address {added}, which is the name of a user");
        return Err(Error::not_allowed(message).hint(match person.name {
            Some(_) => VERIFY_HINT,
            None => "an administrator must give you that address at the provider, which sent no claim email",
        }));
    }
    let digest = Sha256::digest(format!("{} {}", settings.issuer, person.subject));
    let tag = format!("unverified-{}", hex::encode(&digest[..TAG_BYTES]));
    Ok(label.map(|label| format!("{tag}.{label}")).filter(|name| is_valid(name)).unwrap_or(tag))
}

fn is_valid(name: &str) -> bool {
    is_person(name) && check_name(name).is_ok()
}
