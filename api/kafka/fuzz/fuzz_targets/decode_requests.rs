//! Fuzzes Kafka request decoding (`make fuzz`). A frame that passes validation must decode in bounded memory, and the
//! decoder must stop at the same byte as the validator.
#![no_main]
#![allow(dead_code, reason = "the node uses more of the included files")]

#[path = "../../src/wire"]
mod wire {
    mod apis;
    mod decoders;
    mod layout;
    mod produce;
    mod request;

    pub fn check(frame: &[u8]) {
        if let Ok(request) = request::Request::of(&frame.to_vec().into()) {
            assert_eq!(decoders::unread_bytes(&request).unwrap_or(0), 0);
        }
    }
}

libfuzzer_sys::fuzz_target!(|frame: &[u8]| wire::check(frame));
