//! Writes a queue's whole state as a sequence of events, so that earlier events can be deleted. Checkpoints therefore
//! need no format of their own.

use super::backlog::Backlog;
use super::event::{Event, Events};
use super::state::State;

/// The maximum number of queue records that one checkpoint event lists. Each takes at most 25 bytes.
const EVENT_RECORDS: usize = 16;
/// The maximum number of events in one log record (piece) of a checkpoint. Together with [`EVENT_RECORDS`] and the
/// limits on strings, this keeps the record below 1 MiB.
const PIECE_EVENTS: usize = 2_000;

impl State {
    /// Encodes the whole state as batches of events. Replaying them into an empty state rebuilds this state, although
    /// keys and partitions may then take turns in a different order.
    ///
    /// The caller must record where the checkpoint ends, because an incomplete one looks like a valid state with fewer
    /// records.
    pub fn checkpoint(&self) -> impl Iterator<Item = Events> {
        let mut events = self.as_events();
        std::iter::repeat_with(move || Events(events.by_ref().take(PIECE_EVENTS).collect()))
            .take_while(|piece| !piece.is_empty())
    }

    fn as_events(&self) -> impl Iterator<Item = Event> {
        let sources = self.sources().zip(&self.sources).flat_map(|((source, id), known)| {
            let marks = known.marks.iter();
            let marks = marks.map(move |(at, mark)| Event::Marked { source, offsets: at.clone(), mark: Some(*mark) });
            let rest = [
                Event::ReadIn { source, epoch: known.epoch },
                Event::Unreported { source, loss: known.loss.clone() },
                Event::Trimmed { source, start: known.start },
            ];
            [Event::SourceAdded(id)].into_iter().chain(marks).chain(rest)
        });
        let counts = self.partition_counts.iter();
        let counts = counts.map(|(topic, count)| Event::Partitioned { topic: *topic, partitions: Some(*count) });
        // The rules come before the records, so that they do not reschedule them.
        let rules = self.retry_rules.map(Event::RetryRulesChanged);
        let head = sources.chain(counts).chain(rules).chain([Event::PushesFailing(self.pushes_failing_since)]);
        let totals = self.totals.iter().map(|(end, count)| Event::Counted { end: *end, count: *count });
        let leases = self.leases.iter().map(|(number, lease)| Event::Granted { number: *number, lease: lease.clone() });

        let mut in_flight = Vec::from_iter(&self.in_flight);
        in_flight.sort_unstable_by_key(|(_, in_flight)| in_flight.serial);
        let in_flight = in_flight
            .into_iter()
            .map(|(address, in_flight)| Event::Added { address: *address, in_flight: in_flight.clone() });

        let backlogs = self.fifos.backlogs().flat_map(|(fifo, backlog)| {
            let mut rest = backlog.iter();
            std::iter::repeat_with(move || Backlog::from_iter(rest.by_ref().take(EVENT_RECORDS)))
                .take_while(|records| !records.is_empty())
                .map(move |records| Event::Queued { fifo, records })
        });
        let timers = self.timers.iter().map(Event::Delayed);
        let locks = self.locks.iter().map(|(address, id)| Event::Locked { address: *address, producer_id: Some(*id) });
        let numbers = Event::Numbered { next_lease: self.next_lease, next_serial: self.next_serial };

        head.chain(totals).chain(leases).chain(in_flight).chain(locks).chain(backlogs).chain(timers).chain([numbers])
    }
}
