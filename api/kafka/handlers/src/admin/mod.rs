//! Handles Kafka's admin requests. Each item of a request has its own result.

mod acl_terms;
mod acls;
mod configs;
mod delegation_tokens;
mod elections;
mod items;
mod nodes;
mod quotas;
mod reassignments;
mod scram;
mod topics;

pub(crate) use self::acls::{create_acls, delete_acls, describe_acls};
pub(crate) use self::configs::alter::{alter_configs, incremental_alter_configs};
pub(crate) use self::configs::describe::{describe_configs, list_config_resources};
pub(crate) use self::delegation_tokens::{
    create_delegation_token, describe_delegation_token, expire_delegation_token, renew_delegation_token,
};
pub(crate) use self::elections::elect_leaders;
pub(crate) use self::nodes::{alter_replica_log_dirs, describe_log_dirs, describe_quorum};
pub(crate) use self::quotas::{alter_client_quotas, describe_client_quotas};
pub(crate) use self::reassignments::{alter_partition_reassignments, list_partition_reassignments};
pub(crate) use self::scram::{alter_user_scram_credentials, describe_user_scram_credentials};
pub(crate) use self::topics::{create_partitions, create_topics, delete_topics};
