//! The encoding of stored values: a version byte and JSON. Unknown fields are ignored, because a newer node may have
//! written them.

use serde::Serialize;
use serde::de::DeserializeOwned;
use tidegate_model::metadata::version::Versions;

/// The version of all values but the cluster's own record, which has the cluster version. An older program therefore
/// refuses the metadata of a cluster whose upgrade was finalized.
const FIRST_VERSION: u8 = 1;
/// The highest version that this program reads.
const VERSION: u8 = Versions::SUPPORTED.max;

/// Why a stored value cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The value has no bytes.
    #[error("{0} is empty")]
    Empty(&'static str),
    /// A version of this program that is newer has written the value.
    #[error("{what} is of version {version}; this program reads versions up to {VERSION}")]
    Version {
        /// The name of the value.
        what: &'static str,
        /// The version of the value.
        version: u8,
    },
    /// The value is malformed.
    #[error("{what} cannot be read: {reason}")]
    Malformed {
        /// The name of the value.
        what: &'static str,
        /// The cause.
        reason: String,
    },
}

pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    encode_as(FIRST_VERSION, value)
}

/// Encodes a value that programs without `version` must not read.
pub(super) fn encode_as<T: Serialize>(version: u8, value: &T) -> Vec<u8> {
    let mut bytes = vec![version];
    match serde_json::to_writer(&mut bytes, value) {
        Ok(()) => bytes,
        Err(error) => unreachable!("memory takes every byte, and keys are numbers or strings: {error}"),
    }
}

pub fn decode<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T, CodecError> {
    match bytes.split_first() {
        None => Err(CodecError::Empty(what)),
        Some((FIRST_VERSION..=VERSION, json)) => {
            serde_json::from_slice(json).map_err(|error| CodecError::Malformed { what, reason: error.to_string() })
        }
        Some((&version, _)) => Err(CodecError::Version { what, version }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A value with another version, or without bytes, is refused with an error that names it.
    #[test]
    fn what_cannot_be_read_is_refused() {
        assert_eq!(encode(&7), b"\x017");
        assert_eq!(decode::<u8>("a number", b"\x017"), Ok(7));
        assert_eq!(decode::<u8>("a number", b""), Err(CodecError::Empty("a number")));
        assert_eq!(decode::<u8>("a number", b"\x637"), Err(CodecError::Version { what: "a number", version: 99 }));
        assert!(matches!(decode::<u8>("a number", b"\x017x"), Err(CodecError::Malformed { what: "a number", .. })));
    }
}
