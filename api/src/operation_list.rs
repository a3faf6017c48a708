//! Lists the operations in an OpenAPI document. Access rules and request metrics are built from this list.

use utoipa::openapi::OpenApi;
use utoipa::openapi::path::Operation;

/// The end of an undocumented route that lets the last parameter of a documented route contain slashes, which OpenAPI
/// cannot express. Both routes are the same operation.
pub(crate) const FURTHER_SEGMENTS: &str = "/{*further_segments}";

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

/// The operations in `openapi/openapi.json`, including the ones in `tidegate-admin`. Only their ids are filled in.
#[cfg(test)]
pub(crate) fn committed_document() -> OpenApi {
    use utoipa::openapi::path::OperationBuilder;

    let json: serde_json::Value = serde_json::from_str(include_str!("../../openapi/openapi.json")).unwrap();
    let mut document = OpenApi::default();
    for (path, item) in json["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let method = serde_json::from_value(method.as_str().into()).unwrap();
            let operation = OperationBuilder::new().operation_id(operation["operationId"].as_str());
            document.paths.add_path_operation(path, vec![method], operation);
        }
    }
    document
}
