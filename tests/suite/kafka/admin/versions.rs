//! The request versions that a node offers, and what tools conclude from them.

use bytes::{Buf as _, BufMut as _, Bytes};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, CreateDelegationTokenRequest};
use tidegate_tests::kafka::Client;

use super::configs::shown;
use super::scopes::{self, all_rows, batch, mint};
use super::{BROKER, create, start, topic};
use crate::kafka::offsets::connect;

/// Sends a request that the protocol library cannot encode. Returns the response after its correlation id.
fn call_raw(client: &mut Client, key: ApiKey, version: i16, rest: &[u8]) -> anyhow::Result<Bytes> {
    let header = [key as i16, version, 0, 1, -1].map(i16::to_be_bytes).concat();
    client.send_frame(&[&header, rest].concat())?;
    Ok(client.receive_frame()?.split_off(4))
}

/// Sends `records` to partition 0 of the topic `t` in a `Produce` request before version 3.
fn produce_old(client: &mut Client, version: i16, records: &[u8]) -> anyhow::Result<Bytes> {
    let mut body = Vec::new();
    body.put_i16(-1);
    body.put_i32(30_000);
    body.put_slice(&[0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 0, 0, 0, 0]);
    body.put_u32(records.len().try_into()?);
    body.put_slice(records);
    call_raw(client, ApiKey::Produce, version, &body)
}

/// Each version gets a response that can be decoded. The caller has no permissions, so that no request waits for the
/// effects of an earlier one.
#[test]
fn every_offered_version_is_served() {
    let node = scopes::start();
    let caller = mint(&node, "other", false);
    let rows = all_rows();

    for api in connect(&node, &caller).call(0, &ApiVersionsRequest::default()).unwrap().api_keys {
        let key = ApiKey::try_from(api.api_key).unwrap();
        let row = rows.iter().find(|row| row.key == api.api_key).unwrap();
        for version in api.min_version..=api.max_version {
            let client = &mut connect(&node, &caller);
            // The share requests have no header tags, the group `g` and the member `m`. All other fields are zero.
            let share = |zeros, rest: &[u8]| [&[0, 2, b'g', 2, b'm'], &vec![0; zeros][..], rest].concat();
            let served = match (key, version) {
                (ApiKey::Produce, ..3) => produce_old(client, version, &batch()).map(drop),
                (ApiKey::ShareFetch, 2) => call_raw(client, key, version, &share(26, &[1, 1, 0])).map(drop),
                (ApiKey::ShareAcknowledge, 2) => call_raw(client, key, version, &share(5, &[1, 0])).map(drop),
                _ => (row.exchange_in)(client, version),
            };
            assert!(served.is_ok(), "{key:?} v{version}: {served:?}\n{}", node.process.output());
        }
    }
}

/// The oldest versions append record batches, and refuse the formats that came before record batches.
#[test]
fn the_oldest_produce_versions_append_batches() {
    let (_node, mut client) = start();
    assert_eq!(create(&mut client, topic("t")), 0);
    let mut message_set = batch().to_vec();
    message_set[16] = 1;

    for (version, later_bytes) in [(0, 0), (1, 4), (2, 12)] {
        for (records, code, offset) in [(&batch()[..], 0, version.into()), (&message_set[..], 43, -1)] {
            let mut response = produce_old(&mut client, version, records).unwrap().split_off(15);
            assert_eq!((response.get_i16(), response.get_i64(), response.len()), (code, offset, later_bytes));
        }
    }
}

/// kafbat UI looks for the feature or the config. franz-go 1.22.4 (`kversion`) needs the listed requests, among others,
/// to conclude "at least v3.9".
#[test]
fn tools_see_a_recent_release() {
    let (_node, mut client) = start();
    let offer = client.call(4, &ApiVersionsRequest::default()).unwrap();
    let feature = offer.finalized_features.iter().find(|feature| feature.name.as_str() == "metadata.version");
    assert_eq!(feature.map(|feature| feature.max_version_level), Some(25));
    assert_eq!(shown(&mut client, BROKER, "1", "inter.broker.protocol.version"), "4.0-IV3 from 4");

    for (key, version) in [(24, 5), (38, 3), (39, 2), (40, 2), (41, 3), (51, 0)] {
        assert!(offer.api_keys.iter().any(|api| api.api_key == key && api.max_version >= version), "{key}");
    }
    assert_eq!(client.call(3, &CreateDelegationTokenRequest::default()).unwrap().error_code, 61);
}
