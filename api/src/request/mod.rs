//! Reads the parts of a request: path, query, body, and headers about their form.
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
mod lines;
mod negotiation;
pub(crate) mod paging;
mod path;
mod query;
mod strict;
mod text_start;

pub use body::read_body;
pub(crate) use decode::ContentCoding;
pub use json::{Handling, IgnoredFields, Json, parse_json, parse_json_as};
pub(crate) use json::{OptionalJson, Unaudited};
pub use lines::{BodyLines, Cut, Lines};
pub(crate) use lines::{ROOM_WAIT_MAX, ROOM_WAIT_STEP};
pub(crate) use negotiation::{accepted_coding, accepts_coding};
pub use negotiation::{content_type, etag_matches, is_json, is_json_lines, require_json};
pub use path::{
    GroupMemberPath, GroupPath, NodePath, PartitionPath, ProducerPath, ReassignmentPath, RecordPath, TokenPath,
    TopicPath, UserPath,
};
pub(crate) use path::{QueuePath, VerdictPath, read_queue_name};
pub(crate) use path::{StepPath, TransactionPath, TransactionalIdPath, read_transaction_id, read_transactional_id};
pub(crate) use path::{is_producer_name, number as path_number, partition_of, require_partition};
pub use query::Query;
pub(crate) use query::{NoParameters, parse as parse_query, require_range};
pub use text_start::{JsonStart, is_utf16, without_bom};
