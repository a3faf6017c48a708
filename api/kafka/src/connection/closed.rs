//! The reasons for closing a Kafka connection.

use std::io;

use tidegate_cluster::Error;

use crate::wire::WireError;

#[derive(Debug)]
pub(super) enum Closed {
    /// The client disconnected or is idle, or the node is stopping.
    Quietly,
    /// An error, whose reason is logged.
    Because(String),
}

impl Closed {
    pub(super) fn because(reason: impl Into<String>) -> Self {
        Self::Because(reason.into())
    }
}

impl From<io::Error> for Closed {
    fn from(error: io::Error) -> Self {
        tracing::debug!(%error, "the connection of a Kafka client has failed");
        Self::Quietly
    }
}

impl From<WireError> for Closed {
    fn from(error: WireError) -> Self {
        Self::Because(error.to_string())
    }
}

impl From<Error> for Closed {
    fn from(error: Error) -> Self {
        Self::Because(error.to_string())
    }
}
