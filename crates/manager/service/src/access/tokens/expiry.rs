//! Finds the tokens whose expiry would break something that uses them.

use super::Tokens;
use api::{
    Timestamp,
    object::{ObjectKind, ObjectRef},
    problem::Problem,
};
use cluster::token_record::id;
use plan::diagnosis::due_work::{self, TokenLife};

impl Tokens {
    /// Returns the problems of the API and registry tokens that are about to expire. Sessions of the console have none.
    pub fn problems(&self) -> Vec<Problem> {
        let (cached, now, mut all) = (self.cluster.cached(), Timestamp(base::env::now_millis()), Vec::new());
        let created = |hash: &str| {
            cached
                .state
                .metadata_of(&ObjectRef::new(ObjectKind::Token, id(hash)))
                .map_or(Timestamp(0), |metadata| metadata.created)
        };
        for (hash, record) in cached.api_tokens.iter().filter(|(_, record)| record.session.is_none()) {
            let token = TokenLife {
                id: id(hash),
                role: record.grant.role.to_string(),
                created: created(hash),
                expires: record.expires,
                last_used: self.usage.last_used(hash).or(record.last_used),
                may_be_login: record.grant.user.is_some(),
            };
            all.extend(due_work::of_token(&token, now));
        }
        for (hash, record) in cached.registry_tokens.iter() {
            // The uses of a registry token are not recorded, so each counts as in use.
            let (role, expires) = ("registry".to_owned(), record.expires);
            let token =
                TokenLife { id: id(hash), role, created: created(hash), expires, last_used: Some(now), may_be_login: true };
            all.extend(due_work::of_token(&token, now));
        }
        all
    }
}
