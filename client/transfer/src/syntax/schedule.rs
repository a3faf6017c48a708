//! Defines the flags that tell queues when to deliver a record.

use tidegate_client::NewRecord;
use tidegate_types::Clock as _;
use tidegate_types::record::schedule::PRIORITY_MAX;
use tidegate_types::time::SystemClock;

use super::time::parse_long_duration;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::Args)]
pub struct Schedule {
    /// Delay each record's delivery by this long, counted on this machine's clock from when the record is read from the
    /// input
    #[arg(long, value_name = "DURATION", value_parser = parse_long_duration, help_heading = "For queues")]
    delay: Option<u64>,
    /// Time to live, counted from the end of any --delay. Queues do not deliver a record after it expires
    #[arg(long, value_name = "DURATION", value_parser = parse_long_duration, help_heading = "For queues")]
    ttl: Option<u64>,
    /// Priority in queues that are ordered by priority, from 0 (lowest) to 9 (highest) [default: 4]
    #[arg(long, value_name = "N", help_heading = "For queues")]
    #[arg(value_parser = clap::value_parser!(u8).range(..=i64::from(PRIORITY_MAX)))]
    priority: Option<u8>,
}

impl Schedule {
    pub fn apply(self, mut record: NewRecord) -> NewRecord {
        if self.delay.or(self.ttl).is_some() {
            let due = SystemClock::new().wall().millis().saturating_add_unsigned(self.delay.unwrap_or(0));
            if self.delay.is_some() {
                record = record.deliver_at(due);
            }
            if let Some(ttl) = self.ttl {
                record = record.expires_at(due.saturating_add_unsigned(ttl));
            }
        }
        self.priority.into_iter().fold(record, NewRecord::priority)
    }
}
