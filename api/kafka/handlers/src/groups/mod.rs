//! Handles Kafka's requests for group membership and group administration.

mod admin;
mod classic;
mod consumer;

pub(crate) use self::admin::{consumer_group_describe, delete_groups, describe_groups, list_groups};
pub(crate) use self::classic::{heartbeat, join_group, leave_group, sync_group};
pub(crate) use self::consumer::consumer_group_heartbeat;
