//! Applies the commands that add events to the audit outbox and remove them.

use tidegate_model::metadata::command::CommandRejection;
use tidegate_model::security::outbox::WaitingEvent;
use tidegate_model::security::{AccountChange, AuditEvent, AuditKind};
use tidegate_storage::kv::MetadataKey;

use super::{Changes, MetadataState};

impl MetadataState {
    pub(super) fn change_audited(
        &mut self,
        version: u64,
        change: &AccountChange,
        event: &AuditEvent,
        changes: &mut Changes,
    ) -> Result<(), CommandRejection> {
        if !self.image.audit_outbox.has_room_for(event) {
            return Err(CommandRejection::AuditOutboxFull);
        }
        self.change_accounts(change, changes)?;

        let waiting = WaitingEvent { version, event: event.clone() };
        changes.add(MetadataKey::Account(waiting.key()));
        self.image_mut().audit_outbox.insert(waiting);
        Ok(())
    }

    pub(super) fn remove_written(&mut self, kind: AuditKind, through: u64, changes: &mut Changes) {
        let removed = self.image_mut().audit_outbox.remove_through(kind, through);
        changes.keys.extend(removed.into_iter().map(MetadataKey::Account));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate_model::metadata::command::{Command, CommandResult};
    use tidegate_model::security::Rate;
    use tidegate_model::security::principal::Principal;

    const EVENT: &str = r#"{"id":"00000000-0000-0000-0000-000000000001","kind":"token","owner":"User:a","json":"{}"}"#;

    fn command(json: &str) -> Command {
        let command: Command = serde_json::from_str(json).unwrap();
        assert_eq!(serde_json::to_string(&command).unwrap(), json);
        command
    }

    /// An event is stored only together with its change, and stays in records and snapshots until it is in the audit
    /// topic. Its encoding is stable.
    #[test]
    fn events_are_stored_until_they_are_written() {
        let audited =
            |change: &str| command(&format!(r#"{{"audited_accounts":{{"change":{change},"event":{EVENT}}}}}"#));
        let mut state = MetadataState::default();
        assert_eq!(state.apply(1, &audited(r#"{"delete_user":"User:a"}"#)).changed, []);
        assert_eq!(state, MetadataState::default());

        let quota = audited(r#"{"set_quota":["User:a",{"in_flight":4}]}"#);
        let key = MetadataKey::Account(vec![b'e', 2, 0, 0, 0, 0, 0, 0, 0, 7]);
        assert!(state.apply(7, &quota).changed.contains(&key));
        assert_eq!(state.record(&key).unwrap()[1..], *format!(r#"{{"version":7,"event":{EVENT}}}"#).as_bytes());
        let _ = state.apply(8, &quota);

        let records = Vec::from_iter(state.keys().into_iter().map(|key| (key.clone(), state.record(&key).unwrap())));
        assert_eq!(MetadataState::from_records(&records).unwrap(), state);
        assert_eq!(MetadataState::from_snapshot(&MetadataState::snapshot_of(state.image())).unwrap(), state);

        assert_eq!(state.apply(9, &command(r#"{"audit_written":{"kind":"change","through":8}}"#)).changed, []);
        assert_eq!(state.apply(10, &command(r#"{"audit_written":{"kind":"token","through":7}}"#)).changed, [key]);
        assert_eq!(state.image().audit_outbox.count(AuditKind::Token), 1);
    }

    /// The outbox has a limit for each principal, and a separate limit for each kind of event.
    #[test]
    fn the_outbox_is_bounded() {
        let mut state = MetadataState::default();
        let mut version = 0;
        let mut fill = |state: &mut MetadataState, kind, owner: u8| {
            let owner = Principal::user(&owner.to_string()).unwrap();
            let change = Box::new(AccountChange::SetQuota(owner.clone(), Rate::default()));
            let event = AuditEvent { id: uuid::Uuid::nil(), kind, owner, json: "x".repeat(1_000_000) };
            let command = Command::AuditedAccounts { change, event };
            (0..20).position(|_| {
                version += 1;
                state.apply(version, &command).outcome == CommandResult::Refused(CommandRejection::AuditOutboxFull)
            })
        };
        let taken = Vec::from_iter((0..10).filter_map(|owner| fill(&mut state, AuditKind::Token, owner)));
        assert_eq!(taken, [8, 8, 8, 8, 8, 8, 8, 8, 3, 0]);
        assert_eq!(fill(&mut state, AuditKind::Change, 0), Some(8));

        let _ = state.apply(1_000, &Command::AuditWritten { kind: AuditKind::Token, through: 5 });
        assert_eq!(fill(&mut state, AuditKind::Token, 0), Some(5));
    }
}
