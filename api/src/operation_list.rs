//! Lists the operations of an OpenAPI document. The rules of access and the metrics of requests are made from the list.

use utoipa::openapi::OpenApi;
use utoipa::openapi::path::Operation;

/// An operation with its method and its path template.
pub(crate) struct Endpoint<'d> {
    pub(crate) method: &'static str,
    pub(crate) path: &'d str,
    pub(crate) operation: &'d Operation,
}

pub(crate) fn endpoints(document: &OpenApi) -> Vec<Endpoint<'_>> {
    let mut all = Vec::new();
    for (path, item) in &document.paths.paths {
        let methods = [
            ("GET", &item.get),
            ("PUT", &item.put),
            ("POST", &item.post),
            ("DELETE", &item.delete),
            ("PATCH", &item.patch),
            ("HEAD", &item.head),
        ];
        for (method, operation) in methods {
            all.extend(operation.as_ref().map(|operation| Endpoint { method, path, operation }));
        }
    }
    all
}
