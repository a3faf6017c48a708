//! Authentication, authorization and quota errors.

use std::time::Duration;

use tidegate_types::ErrorCode;

use super::acl::{Operation, ResourceType};
use super::quota::QuotaKind;

/// What is wrong with a credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CredentialFault {
    /// The request has no credential.
    #[error("this request needs a credential: send 'Authorization: Bearer TOKEN'")]
    Missing,
    /// The credential is unknown or incorrect.
    #[error("the credential is not valid")]
    Invalid,
    #[error("the credential has expired; authenticate with a new credential")]
    Expired,
    /// The credential was revoked after the connection presented it.
    #[error("the credential was revoked")]
    Revoked,
}

impl CredentialFault {
    /// The fault's name in JSON responses.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Invalid => "invalid",
            Self::Expired => "expired",
            Self::Revoked => "revoked",
        }
    }
}

/// Why access was denied. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    /// The caller has no valid credential.
    #[error(transparent)]
    Unauthenticated(#[from] CredentialFault),
    /// The caller lacks a permission. The error is the same whether or not the resource exists.
    #[error("{detail}")]
    Forbidden {
        /// A message that names the missing permission.
        detail: String,
        /// The missing permission, as an operation and a resource type; `None` if access was denied because of the kind
        /// of credential.
        permission: Option<(Operation, ResourceType)>,
        /// The name of the resource, if the caller has given it.
        name: Option<String>,
    },
    /// The caller has used up a quota.
    #[error("the quota {} is used up; retry later", .quota.as_str())]
    QuotaExceeded {
        /// The quota that was exceeded.
        quota: QuotaKind,
        /// The time until a request is admitted again.
        retry_after: Duration,
    },
    #[error("there is no such user")]
    UserNotFound,
    /// The token does not exist, or the caller may not see it.
    #[error("there is no such token")]
    TokenNotFound,
}

impl AccessError {
    /// A `Forbidden` error that does not refer to a specific permission.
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
