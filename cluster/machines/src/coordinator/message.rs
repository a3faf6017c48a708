//! The JSON encoding in which nodes exchange coordinator calls and replies.

use serde_json::value::RawValue;

/// A call to a coordinator, or its reply, as JSON.
///
/// Serde's traits are generic, so each crate that used them would compile and optimise its own copy of the encoders and
/// decoders. The methods of this trait are compiled once, in the crate that implements it.
pub trait Message: Sized {
    fn to_json(&self) -> Box<RawValue>;

    /// # Errors
    /// The text is not a valid JSON encoding of this type.
    fn from_json(text: &[u8]) -> serde_json::Result<Self>;
}

/// Implements [`Message`] with serde.
#[macro_export]
macro_rules! json_messages {
    ($($message:ty),+) => {$(
        impl $crate::coordinator::Message for $message {
            fn to_json(&self) -> Box<serde_json::value::RawValue> {
                serde_json::value::to_raw_value(self).expect("the keys of maps are strings or numbers")
            }

            fn from_json(text: &[u8]) -> serde_json::Result<Self> {
                serde_json::from_slice(text)
            }
        }
    )+};
}
