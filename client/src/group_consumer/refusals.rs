//! Classifies the group coordinator's errors, such as those that mean that the member was removed.

use tidegate_types::ErrorCode;

use crate::error::Error;

pub(super) fn is_removed(error: &Error) -> bool {
    has_code(error, ErrorCode::UnknownMember) || has_code(error, ErrorCode::FencedMemberEpoch)
}

pub(super) fn has_code(error: &Error, code: ErrorCode) -> bool {
    error.problem().is_some_and(|problem| problem.code == code.as_str())
}
