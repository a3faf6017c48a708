//! Encodes a caller's permissions on a resource as Kafka's bit field of authorized operations.

use tidegate_cluster::Gateway;
use tidegate_model::security::{Operation, Resource, ResourceType};

/// The operations that the caller may perform, as one bit per Kafka operation code. For the cluster, `name` is ignored.
///
/// Kafka defines some operations that Tidegate does not have. Their bits are set if the caller has the `all`
/// permission.
pub(crate) fn authorized_operations(gateway: &Gateway, resource_type: ResourceType, name: &str) -> i32 {
    use Operation::{All, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write};

    let operations: &[(u8, Operation)] = match resource_type {
        ResourceType::Topic => &[
            (3, Read),
            (4, Write),
            (5, Create),
            (6, Delete),
            (7, Alter),
            (8, Describe),
            (10, DescribeConfigs),
            (11, AlterConfigs),
        ],
        ResourceType::Group => &[(3, Read), (6, Delete), (8, Describe), (10, All), (11, All)],
        ResourceType::Cluster => &[
            (5, All),
            (7, Alter),
            (8, Describe),
            (9, All),
            (10, DescribeConfigs),
            (11, AlterConfigs),
            (12, Operation::IdempotentWrite),
        ],
        ResourceType::TransactionalId => &[(4, Write), (8, Describe)],
    };
    let resource =
        if resource_type == ResourceType::Cluster { Resource::CLUSTER } else { Resource { resource_type, name } };

    let allowed = operations.iter().filter(|(_, operation)| gateway.may(*operation, resource));
    allowed.fold(0, |bits, (code, _)| bits | (1 << code))
}
