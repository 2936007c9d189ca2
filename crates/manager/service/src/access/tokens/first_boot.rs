//! The join token of a machine that a fleet creates, and the user data that carries it there.

use super::{Grant, NewToken, Tokens};
use api::{Result, Span, cluster::install::cloud_init::FirstBoot};
use cluster::{Transaction, token_record};
use wire::join_token::JoinToken;

/// What replaces a token in a message.
const HIDDEN: &str = "***";

/// A single-use join token that is not stored yet. It does not implement `Debug`, because it contains the secret.
pub struct FirstBootToken {
    token: NewToken,
    /// The whole token and its secret part.
    secrets: [String; 2],
    /// The hash under which the token is stored.
    pub hash: String,
    /// The cloud-init document that joins a machine with the token.
    pub user_data: String,
}

impl FirstBootToken {
    /// Stages the token, which is valid once that is committed.
    pub fn stage(&self, txn: &mut Transaction) -> Result<()> {
        txn.put_encoded(&self.token.key, self.token.record.clone())
    }

    /// Returns a message without the token.
    pub fn hide_in(&self, message: &str) -> String {
        self.secrets.iter().fold(message.to_owned(), |message, secret| message.replace(secret, HIDDEN))
    }
}

impl Tokens {
    /// Generates the token for one new machine.
    pub fn for_first_boot(&self, valid: Span, worker: bool) -> Result<FirstBootToken> {
        let token = self.generate(&Grant { valid: Some(valid), worker, ..Grant::default() })?;
        let text = token.view.token.clone().unwrap_or_default();
        let JoinToken { address, secret, .. } = text.parse()?;
        let trusted = self.authority.trusted();
        let boot = FirstBoot { token: &text, secret: &secret, authority: &trusted, manager: address };
        Ok(FirstBootToken { user_data: boot.user_data(), hash: token_record::hash(&secret), secrets: [text, secret], token })
    }

    /// Returns the fingerprint of the cluster's first CA, which identifies the cluster.
    pub fn authority_fingerprint(&self) -> String {
        self.authority.first_fingerprint()
    }
}
