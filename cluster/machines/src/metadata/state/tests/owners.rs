//! Tests the ownership of producer names.

use super::*;

fn cluster() -> MetadataState {
    after(&[init(), Command::ClaimProducerIds { first: 0, count: 20_000 }])
}

fn is_done(state: &mut MetadataState, command: &Command) -> bool {
    matches!(state.apply(1, command).outcome, CommandResult::Done { .. })
}

fn bind(state: &mut MetadataState, prefix: &str, number: i64) -> bool {
    let name = format!("{prefix}n{number}");
    let epoch = state.image().producers.next_epoch(&name);
    is_done(state, &Command::BindProducer { name, producer_id: number << CHECK_BITS, epoch })
}

/// One user cannot bind all producer names. An already bound name can start its next epoch even at the limit.
#[test]
fn names_have_a_per_user_limit() {
    for (prefix, expected) in [("User:CN=a b ", 7_500), ("", 10_000)] {
        let mut state = cluster();
        assert_eq!((1..=10_001).filter(|number| bind(&mut state, prefix, *number)).count(), expected, "{prefix}");

        assert!(bind(&mut state, prefix, 1));
        assert_eq!(bind(&mut state, "User:CN=a ", 11_000), expected < 10_000);
        assert!(MetadataState::from_snapshot(&MetadataState::snapshot_of(state.image())).unwrap() == state);
    }
}

/// A user's producer names are deleted with the user. Their epochs are never reused.
#[test]
fn names_end_with_their_user() {
    let user = Principal::user("a").unwrap();
    let put =
        AccountChange::PutUser { principal: user.clone(), groups: None, password: None, now: Timestamp::default() };
    let delete = Command::Accounts(AccountChange::DeleteUser(user).into());
    let unbind: Command = serde_json::from_str(r#"{"unbind_producers":{"owner":"User:a"}}"#).unwrap();

    for command in [&delete, &unbind] {
        let mut state = cluster();
        assert!(is_done(&mut state, &Command::Accounts(put.clone().into())));
        assert!(bind(&mut state, "User:a ", 1) && bind(&mut state, "User:a b ", 2) && bind(&mut state, "User:a", 3));

        assert!(is_done(&mut state, command));
        assert_eq!(state.image().producers.iter().count(), 2);
        assert_eq!(state.image().producers.next_epoch("User:a n1"), FIRST_ASSIGNED_EPOCH + 1);
    }
}
