//! Encodes stored metadata as a version byte and JSON. Unknown fields are ignored, because a newer node may have
//! written them.

use serde::Serialize;
use serde::de::DeserializeOwned;
use tidegate_model::metadata::version::Versions;

/// The version byte at the start of a stored metadata value. The record that describes the cluster itself is the
/// exception: its first byte is the cluster version. A release rejects any version byte that it does not know, so an
/// older release cannot load the metadata once an upgrade has been finalized.
const FIRST_VERSION: u8 = 1;
/// The highest version that this program reads.
const VERSION: u8 = Versions::SUPPORTED.max;

/// Why a stored value cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    #[error("{0} is empty")]
    Empty(&'static str),
    /// A newer release wrote the value.
    #[error(
        "{what} is of version {version}, but this program reads versions up to {VERSION}; use a newer release of \
         Tidegate"
    )]
    Version {
        /// The kind of value that was being read, such as "a metadata snapshot".
        what: &'static str,
        version: u8,
    },
    #[error("{what} cannot be read: {reason}")]
    Malformed {
        /// The kind of value that was being read, such as "a metadata snapshot".
        what: &'static str,
        reason: String,
    },
}

pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    encode_as(FIRST_VERSION, value)
}

/// Encodes a value with the version byte `version`. A release that does not support this version rejects the value.
pub(super) fn encode_as<T: Serialize>(version: u8, value: &T) -> Vec<u8> {
    // Most records fit, so that encoding them allocates only once.
    let mut bytes = Vec::with_capacity(256);
    bytes.push(version);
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

    /// A value that is empty or has another version is refused. The error says which kind of value was being read.
    #[test]
    fn what_cannot_be_read_is_refused() {
        assert_eq!(encode(&7), b"\x017");
        assert_eq!(decode::<u8>("a number", b"\x017"), Ok(7));
        assert_eq!(decode::<u8>("a number", b""), Err(CodecError::Empty("a number")));
        assert_eq!(decode::<u8>("a number", b"\x637"), Err(CodecError::Version { what: "a number", version: 99 }));
        assert!(matches!(decode::<u8>("a number", b"\x017x"), Err(CodecError::Malformed { what: "a number", .. })));
    }
}
