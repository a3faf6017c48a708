//! Writes JSON responses. Each ends with a line break, so that a shell prompt starts on a new line.

use axum::body::Body;
use axum::http::HeaderValue;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tidegate_types::ErrorCode;

use crate::error::ApiError;

/// A response with status 200 and this value as JSON.
#[derive(Debug)]
pub struct JsonBody<T>(pub T);

impl<T: Serialize> IntoResponse for JsonBody<T> {
    fn into_response(self) -> Response {
        match serde_json::to_vec(&self.0) {
            Ok(mut json) => {
                json.push(b'\n');
                ([(CONTENT_TYPE, HeaderValue::from_static("application/json"))], Body::from(json)).into_response()
            }
            Err(error) => ApiError::fault(ErrorCode::Internal, format_args!("cannot serialize the response: {error}"))
                .into_response(),
        }
    }
}
