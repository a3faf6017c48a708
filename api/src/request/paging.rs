//! Pagination of list responses with `limit` and `page_token`.

use crate::error::ApiError;
use crate::query::require_range;

/// Validates `limit`, and returns the page size.
pub fn read_limit(limit: Option<u32>) -> Result<usize, ApiError> {
    let limit = limit.unwrap_or(100);
    require_range("?limit", limit, 1, 1_000).map(|()| limit as usize)
}

/// The error for a `page_token` that did not come from an earlier response.
pub fn wrong_page_token() -> ApiError {
    ApiError::malformed_parameter("page_token", "must be a token returned with an earlier page")
}

/// Truncates `items` to `limit`. If any were removed, returns the next page's token, made from the last remaining item.
pub fn end_page<T>(items: &mut Vec<T>, limit: usize, token: impl FnOnce(&T) -> String) -> Option<String> {
    let has_more = items.len() > limit;
    items.truncate(limit);
    items.last().filter(|_| has_more).map(token)
}
