//! The owners of producer names.

use super::*;
use crate::metadata::version::{EVIDENCE, OWNERS};

fn cluster(version: u8) -> MetadataState {
    let mut state = MetadataState::default();
    for command in [init(), Command::FinalizeVersion { version }, Command::ClaimProducerIds { first: 0, count: 20_000 }]
    {
        assert!(is_done(&mut state, &command));
    }
    state
}

fn is_done(state: &mut MetadataState, command: &Command) -> bool {
    matches!(state.apply(1, command).outcome, CommandResult::Done { .. })
}

fn bind(state: &mut MetadataState, prefix: &str, number: i64) -> bool {
    let name = format!("{prefix}n{number}");
    let epoch = state.image().producers.next_epoch(&name);
    is_done(state, &Command::BindProducer { name, producer_id: number << CHECK_BITS, epoch })
}

/// From version 6 on a user leaves names for others. A name that is bound begins its next epoch, whatever the limit is.
#[test]
fn a_user_gets_a_share_of_the_names() {
    for (version, prefix, expected) in
        [(OWNERS, "User:CN=a b ", 7_500), (OWNERS, "", 10_000), (EVIDENCE, "User:a ", 10_000)]
    {
        let mut state = cluster(version);
        assert_eq!(
            (1..=10_001).filter(|number| bind(&mut state, prefix, *number)).count(),
            expected,
            "{version} {prefix}"
        );

        assert!(is_done(&mut state, &Command::FinalizeVersion { version: OWNERS }));
        assert!(bind(&mut state, prefix, 1));
        assert_eq!(bind(&mut state, "User:CN=a ", 11_000), expected < 10_000);
        assert!(MetadataState::from_snapshot(&MetadataState::snapshot_of(state.image())).unwrap() == state);
    }
}

/// Names end with their user only from version 6 on, because an older node would keep them. Their epochs are not
/// assigned again.
#[test]
fn names_end_with_their_user() {
    let user = Principal::user("a").unwrap();
    let put =
        AccountChange::PutUser { principal: user.clone(), groups: None, password: None, now: Timestamp::default() };
    let delete = Command::Accounts(AccountChange::DeleteUser(user).into());
    let unbind: Command = serde_json::from_str(r#"{"unbind_producers":{"owner":"User:a"}}"#).unwrap();
    assert_eq!(unbind.cluster_version(), OWNERS);

    for (version, command, left) in [(EVIDENCE, &delete, 3), (OWNERS, &delete, 2), (OWNERS, &unbind, 2)] {
        let mut state = cluster(version);
        assert!(is_done(&mut state, &Command::Accounts(put.clone().into())));
        assert!(bind(&mut state, "User:a ", 1) && bind(&mut state, "User:a b ", 2) && bind(&mut state, "User:a", 3));

        assert!(is_done(&mut state, command));
        assert_eq!(state.image().producers.iter().count(), left);
        assert_eq!(state.image().producers.next_epoch("User:a n1"), FIRST_ASSIGNED_EPOCH + 1);
    }
}
