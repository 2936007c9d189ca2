//! The replacement of the cluster's CA, and the renewal of servers' certificates.

use crate::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The latest rotation of the CA. It holds no private key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    pub step: RotationStep,
    /// The certificates of the two CAs, in PEM.
    pub old: String,
    pub new: String,
    /// The certificate of each former CA with its endorsement of the next one, oldest first.
    pub lineage: Vec<String>,
    /// The fingerprint of the cluster's first CA, which labels the machines of fleets.
    pub first_fingerprint: String,
}

/// A phase of one rotation. Later steps compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct RotationStep {
    /// The rotation's number. The first has 1.
    pub number: u32,
    /// The phase within that rotation.
    pub phase: RotationPhase,
}

/// A phase of a rotation. It ends when every server that is not lost has applied it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RotationPhase {
    TrustBoth,
    IssueFromNew,
    DropOld,
    Done,
}

impl RotationPhase {
    #[must_use]
    pub const fn next(self) -> Self {
        match self {
            Self::TrustBoth => Self::IssueFromNew,
            Self::IssueFromNew => Self::DropOld,
            Self::DropOld | Self::Done => Self::Done,
        }
    }

    pub const fn describe(self) -> &'static str {
        match self {
            Self::TrustBoth => "distribute the new CA",
            Self::IssueFromNew => "issue certificates from the new CA",
            Self::DropOld => "withdraw the old CA",
            Self::Done => "done",
        }
    }
}

impl Rotation {
    pub fn is_running(&self) -> bool {
        self.step.phase != RotationPhase::Done
    }

    /// Returns the certificate of the CA that signs in this phase.
    pub fn issuer(&self) -> &str {
        if self.step.phase == RotationPhase::TrustBoth { &self.old } else { &self.new }
    }

    /// Returns the certificates that servers trust in this phase, the issuer's first.
    pub fn trusted(&self) -> String {
        match self.step.phase {
            RotationPhase::TrustBoth => format!("{}{}", self.old, self.new),
            RotationPhase::IssueFromNew => format!("{}{}", self.new, self.old),
            RotationPhase::DropOld | RotationPhase::Done => self.new.clone(),
        }
    }
}

/// A server's request for a new certificate.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RenewalRequest {
    /// The server that asks.
    pub server: Name,
    /// A signing request for the key that the server joined with, in PEM.
    pub csr: String,
}

/// A server's new certificate.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RenewalResponse {
    /// The certificate, in PEM.
    pub certificate: String,
    /// The certificates of the CAs to trust, in PEM.
    pub authority: String,
}

/// A follower's request for the keys of the CAs.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
pub struct FollowerStep {
    /// The latest step that the follower has applied with the new key.
    pub applied: Option<RotationStep>,
}
