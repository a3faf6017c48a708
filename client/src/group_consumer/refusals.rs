//! Classifies the group coordinator's errors, for example to tell whether the member was removed from the group.

use tidegate_types::ErrorCode;

use crate::error::Error;

pub(super) fn is_removed(error: &Error) -> bool {
    has_code(error, ErrorCode::UnknownMember) || has_code(error, ErrorCode::FencedMemberEpoch)
}

pub(super) fn has_code(error: &Error, code: ErrorCode) -> bool {
    error.problem().is_some_and(|problem| problem.code == code.as_str())
}
