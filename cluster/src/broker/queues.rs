//! Connects the queue coordinators to the partitions. A coordinator trims its own log after a checkpoint, and retention
//! asks the coordinators which records the queues still need.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use tidegate_machines::queues::calls::{Call, QueueCall, Reply};
use tidegate_machines::queues::{QUEUES_TOPIC, QueueCoordinator, Trim};
use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::{MetadataImage, Topic};
use tidegate_model::metadata::queue::QueueDefinition;
use tidegate_types::{Limits, Offset, PartitionIndex};
use tokio::time::{sleep, timeout};

use crate::coordinator::Coordinators;
use crate::forward::PartitionCall;
use crate::peer::message::Kind;
use crate::replica_manager::{Holds, PartitionRegistry};
use crate::subscription::FetchContext;

/// After a checkpoint, a queue coordinator tries at most this many times to delete the obsolete records from its log.
/// An open transaction can block the deletion. If all attempts fail, the records stay until the next checkpoint.
const TRIM_ATTEMPTS: usize = 30;
const TRIM_PAUSE: Duration = Duration::from_secs(1);
/// How long retention waits for a queue to report which records it still needs. A queue that does not respond in time
/// is assumed to need all records.
const HOLD_TIMEOUT: Duration = Duration::from_secs(5);

type Queues = Arc<Coordinators<QueueCoordinator>>;

pub(super) fn start(
    partitions: &Arc<PartitionRegistry>,
    context: &Arc<FetchContext>,
    limits: &Limits,
) -> Result<Queues, Error> {
    let own_context = Arc::clone(context);
    let queues = Coordinators::start(Kind::Queue, partitions, context, limits, move |it| {
        trim(Arc::clone(&own_context), it).boxed()
    })?;

    // A weak reference avoids a cycle, because the coordinators hold the partitions.
    let weak = Arc::downgrade(&queues);
    let metadata = context.metadata.clone();
    partitions.ask_before_retention(Box::new(move |topic| {
        holds(weak.upgrade(), Arc::clone(&metadata.borrow().image), topic).boxed()
    }));
    Ok(queues)
}

async fn trim(context: Arc<FetchContext>, Trim { partition, before }: Trim) -> Call {
    let topic = context.metadata.borrow().image.topic(QUEUES_TOPIC).cloned();
    let Some(of) = topic.map(|topic| PartitionRef::new(&topic, partition)) else { return Call::Trimmed };

    for _ in 0..TRIM_ATTEMPTS {
        let call = PartitionCall::Trim { of: of.clone(), before: before.get() };
        if context.leaders.call::<Offset>(&of, call, true).await.is_ok() {
            break;
        }
        sleep(TRIM_PAUSE).await;
    }
    Call::Trimmed
}

/// Asks the queues that read a topic for the first offset that they still need in each partition, so that retention
/// keeps those records. A queue that does not respond is assumed to need all records.
async fn holds(queues: Option<Queues>, image: Arc<MetadataImage>, topic: Arc<Topic>) -> Holds {
    let reads = |queue: &&Arc<QueueDefinition>| {
        queue.settings.topics.contains(&topic.name)
            || queue.settings.dead_letter_topic.as_ref() == Some(&topic.name)
            || queue.earlier_dead_letter_topics.contains(&topic.id)
    };
    let ask = async |queue: &Arc<QueueDefinition>| {
        let at = QueueCoordinator::partition_of(&image, queue)?;
        let call = Call::Queue { id: queue.id, call: Box::new(QueueCall::Needed) };
        timeout(HOLD_TIMEOUT, queues.as_ref()?.call_once(&at, call)).await.ok()?.ok()
    };

    let mut holds = BTreeMap::new();
    for reply in join_all(Vec::from_iter(image.queues.values().filter(reads).map(ask))).await {
        let Some(Reply::Needed(needed)) = reply else {
            return (0..topic.partition_count()).map(|index| (PartitionIndex::new(index), Offset::ZERO)).collect();
        };
        for (of, from) in needed.into_iter().filter(|(of, _)| of.id == topic.id) {
            holds.entry(of.partition).and_modify(|known: &mut Offset| *known = from.min(*known)).or_insert(from);
        }
    }
    holds
}
