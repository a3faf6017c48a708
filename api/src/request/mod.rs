//! Parses the parts of a request: the path, the query, the body, and the content negotiation headers.
//!
//! | part | read by | errors |
//! |---|---|---|
//! | path | [`TopicPath`], [`PartitionPath`], [`RecordPath`], [`NodePath`], … | 404 for names that cannot exist |
//! | query | [`Query`] | 400 `unknown-parameter`, `malformed-parameter` |
//! | JSON body | [`Json`], or [`read_body`] and [`parse_json`] | 400 `malformed-body`, `unknown-field` |
//! | other bodies | [`read_body`], [`BodyLines`] | 413, 408, 415 |

mod body;
mod decode;
mod json;
mod key;
mod lines;
mod negotiation;
pub mod paging;
mod path;
mod strict;
mod text_start;
mod upload;

pub use body::read_body;
pub use decode::ContentCoding;
pub use json::{Handling, IgnoredFields, Json, OptionalJson, Unaudited, parse_json, parse_json_as};
pub(crate) use key::{KeyEncoding, KeyPath};
pub use lines::{BodyLines, Lines, SplitRule};
pub(crate) use negotiation::accepted_coding;
pub use negotiation::{accepts_coding, content_type, etag_matches, is_json, is_json_lines, require_json};
pub(crate) use path::{
    AckPath, StepPath, TransactionalIdPath, number as path_number, read_queue_name, read_topic_name,
    read_transaction_id, read_transactional_id, require_partition,
};
pub use path::{
    GroupMemberPath, GroupPath, JobPath, NodePath, PartitionPath, ProducerPath, QueuePath, ReassignmentPath,
    RecordPath, TokenPath, TopicPath, TransactionPath, UserPath, is_producer_name, partition_of,
};
pub use text_start::{JsonStart, is_utf16, without_bom};
pub use upload::BodyMemory;

pub(crate) use crate::query::parse as parse_query;
pub use crate::query::{NoParameters, Query, require_range};
