//! What the errors of a group mean to its member.

use tidegate_types::ErrorCode;

use crate::error::Error;

pub(super) fn is_removed(error: &Error) -> bool {
    has_code(error, ErrorCode::UnknownMember) || has_code(error, ErrorCode::FencedMemberEpoch)
}

pub(super) fn has_code(error: &Error, code: ErrorCode) -> bool {
    error.problem().is_some_and(|problem| problem.code == code.as_str())
}
