//! Decides which user a person at the identity provider is.

use api::{
    ClusterState, Error, Result, Timestamp,
    cluster::sso::{EMAIL_CLAIM, SsoSettings},
    user::{ExternalIdentity, GROUP, User, check_name, is_person},
};
use oidc::Person;

/// The number of a person's groups that are stored.
const MAX_GROUPS: usize = 200;
/// The number of users without any role at which sign-ins add no more. A public provider lets anyone sign in.
const MAX_WITHOUT_ROLE: usize = 1_000;

/// Returns the record to store for a person who has just signed in.
pub(super) fn user_for(state: &ClusterState, settings: &SsoSettings, person: &Person, now: Timestamp) -> Result<User> {
    let is_same = |known: &ExternalIdentity| known.issuer == settings.issuer && known.subject == person.subject;
    let mut user = match state.users.values().find(|user| user.external.as_ref().is_some_and(is_same)) {
        Some(user) => User::clone(user),
        None => first_sign_in(state, settings, person, now)?,
    };
    let mut groups = person.groups.clone();
    groups.retain(|group| check_name(&format!("{GROUP}{group}")).is_ok());
    groups.sort_by_cached_key(|group| !is_known_group(state, group));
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
    let name = person.name.as_deref().ok_or_else(|| Error::not_allowed(format!("the ID token has no claim {claim}")))?;
    let name = name.to_ascii_lowercase();
    if !is_person(&name) || check_name(&name).is_err() {
        return Err(Error::not_allowed(format!("the claim {claim} is {name:?}, which cannot be a user's name")));
    }
    let is_email = claim == EMAIL_CLAIM;
    let is_verified = is_email && person.is_email_verified && name.contains('@');
    if is_email && !is_verified {
        return Err(Error::not_allowed(format!("the identity provider has not verified the e-mail address {name}")));
    }
    match state.users.get(&name) {
        None => Ok(User::new(&name, now)),
        Some(user) if is_verified && user.external.is_none() => Ok(User::clone(user)),
        Some(_) => Err(Error::not_allowed(format!("the name {name} belongs to another user of this cluster"))
            .hint("ask an administrator, who can delete that user")),
    }
}
