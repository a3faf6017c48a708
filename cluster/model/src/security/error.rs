//! Why a caller is refused.

use std::time::Duration;

use tidegate_types::ErrorCode;

use super::acl::{Operation, ResourceType};
use super::quota::QuotaKind;

/// What is wrong with a credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CredentialFault {
    /// There is none.
    #[error("this needs a credential: send 'Authorization: Bearer TOKEN'")]
    Missing,
    /// It is not known, or wrong.
    #[error("the credential is not valid")]
    Invalid,
    /// Its time is over.
    #[error("the credential has expired")]
    Expired,
    /// It was valid when the connection presented it.
    #[error("the credential was revoked")]
    Revoked,
}

impl CredentialFault {
    /// The name in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Invalid => "invalid",
            Self::Expired => "expired",
            Self::Revoked => "revoked",
        }
    }
}

/// Why a caller is refused. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    /// The caller has no valid credential.
    #[error(transparent)]
    Unauthenticated(#[from] CredentialFault),
    /// The caller lacks a right. It does not matter whether the resource exists.
    #[error("{detail}")]
    Forbidden {
        /// A sentence that names the right.
        detail: String,
        /// The operation and the type of its resource, unless the credential is of the wrong kind.
        permission: Option<(Operation, ResourceType)>,
        /// The name of the resource, if the caller has given it.
        name: Option<String>,
    },
    /// The caller has used up a quota.
    #[error("the quota {} is used up", .quota.as_str())]
    QuotaExceeded {
        /// The limit.
        quota: QuotaKind,
        /// The time until a request is admitted again.
        retry_after: Duration,
    },
    /// There is no such user.
    #[error("there is no such user")]
    UserNotFound,
    /// There is no such token, or the caller may not know it.
    #[error("there is no such token")]
    TokenNotFound,
}

impl AccessError {
    /// A refusal that is not about one right.
    pub fn forbidden(detail: impl Into<String>) -> Self {
        Self::Forbidden { detail: detail.into(), permission: None, name: None }
    }

    /// The code for clients.
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::Unauthenticated(_) => ErrorCode::Unauthenticated,
            Self::Forbidden { .. } => ErrorCode::Forbidden,
            Self::QuotaExceeded { .. } => ErrorCode::QuotaExceeded,
            Self::UserNotFound => ErrorCode::UserNotFound,
            Self::TokenNotFound => ErrorCode::TokenNotFound,
        }
    }
}
