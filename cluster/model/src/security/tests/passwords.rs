//! SCRAM credentials, and changes of a user's password.

use std::num::NonZeroU32;

use base64::Engine as _;
use serde_json::json;

use crate::security::password::ScramMechanism::{Sha256, Sha512};
use crate::security::password::{Password, ScramChange, ScramCredential, ScramMechanism};

/// The keys are those of the example in RFC 7677, section 3, as Python's `hashlib` and `hmac` compute them.
#[test]
fn passwords_are_stored_as_in_scram() {
    let decode = |text: &str| base64::engine::general_purpose::STANDARD.decode(text).unwrap();
    let salt = decode("W22ZaJ0SNY7soEsUEjb6gQ==");
    let credential = ScramCredential::derive(Sha256, &salt, NonZeroU32::new(4_096).unwrap(), "pencil");

    let stored = serde_json::to_value(&credential).unwrap();
    assert_eq!(stored["stored_key"], json!(decode("WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=")));
    assert_eq!(stored["server_key"], json!(decode("wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=")));
    assert!(credential.matches("pencil") && !credential.matches("pencils"));
}

fn credential(mechanism: ScramMechanism, salt: u8) -> ScramCredential {
    ScramCredential::derive(mechanism, &[salt], NonZeroU32::new(4_096).unwrap(), "text")
}

/// Only a change that keeps every credential keeps the password's id, and with it the logins.
#[test]
fn a_change_keeps_the_other_mechanism_unless_the_node_hashed_the_password() {
    let mut password = Some(Password::new("text", [0; 16]));
    for (new_id, set, delete, expected) in [
        (1, vec![credential(Sha512, 1)], vec![], Some((1, vec![Sha512]))),
        (2, vec![credential(Sha256, 1)], vec![], Some((1, vec![Sha256, Sha512]))),
        (3, vec![credential(Sha256, 2)], vec![], Some((3, vec![Sha256, Sha512]))),
        (4, vec![], vec![Sha256], Some((4, vec![Sha512]))),
        (5, vec![], vec![Sha512], None),
    ] {
        password = Password::changed(password.as_ref(), &ScramChange { set, delete }, [new_id; 16]);
        let mechanisms = |it: &Password| Vec::from_iter(it.credentials().iter().map(|it| it.mechanism));
        assert_eq!(password.as_ref().map(|it| (it.id[0], mechanisms(it))), expected, "change {new_id}");
    }
}

/// A backup cannot bring in a password that is slow to check or malformed.
#[test]
fn imported_passwords_are_validated() {
    let valid = serde_json::to_value(Password::new("text", [0; 16])).unwrap();
    for (pointer, value, is_valid) in [
        ("/credentials/1/iterations", json!(4_096), true),
        ("/credentials/1/iterations", json!(16_385), false),
        ("/credentials/1/salt", json!(vec![0; 129]), false),
        ("/credentials/1/stored_key", json!(vec![0; 32]), false),
        ("/credentials/1", valid["credentials"][0].clone(), false),
        ("/credentials", json!([]), false),
    ] {
        let mut changed = valid.clone();
        *changed.pointer_mut(pointer).unwrap() = value;
        assert_eq!(serde_json::from_value::<Password>(changed).unwrap().is_valid(), is_valid, "{pointer}");
    }
}
