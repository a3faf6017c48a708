//! `limit` and `page_token` of lists.

use super::query::require_range;
use crate::error::ApiError;

/// The size of a page.
pub fn read_limit(limit: Option<u32>) -> Result<usize, ApiError> {
    let limit = limit.unwrap_or(100);
    require_range("?limit", limit, 1, 1_000).map(|()| limit as usize)
}

/// The problem for a `page_token` that no page has returned.
pub fn wrong_page_token() -> ApiError {
    ApiError::malformed_parameter("page_token", "it is not a token of an earlier page")
}

/// Cuts off the items after `limit`. If there were any, returns the token of the last item that is left.
pub fn end_page<T>(items: &mut Vec<T>, limit: usize, token: impl FnOnce(&T) -> String) -> Option<String> {
    let has_more = items.len() > limit;
    items.truncate(limit);
    items.last().filter(|_| has_more).map(token)
}
