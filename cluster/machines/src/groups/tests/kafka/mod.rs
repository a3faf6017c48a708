//! Test helpers that simulate a coordinator whose members are Kafka clients.

mod model;
mod scenarios;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tidegate_model::error::Error;
use tidegate_types::{MemberId, PartitionIndex, TopicName};

use super::{Act, Simulation, id};
use crate::coordinator::StateMachine as _;
use crate::coordinator::wire::Writer;
use crate::groups::barrier::consumer_protocol::ConsumerAssignment;
use crate::groups::kafka_calls::*;
use crate::groups::state::Group;

type Held = BTreeSet<PartitionIndex>;

const REBALANCE_TIMEOUT: Duration = Duration::from_secs(600);

fn assignment(held: &Held) -> Bytes {
    let name = TopicName::new("orders").unwrap();
    ConsumerAssignment::encode(&[AssignedTopic { id: id(), name, partitions: held.clone() }])
}

fn classic_join(named: &KafkaMember, held: &Held) -> ClassicJoin {
    let mut metadata = Writer::new(1);
    metadata.count(1);
    metadata.string("orders");
    metadata.bytes(&[]);
    metadata.count(1);
    metadata.string("orders");
    metadata.count(held.len());
    held.iter().for_each(|partition| metadata.i32(partition.get().cast_signed()));

    let member = ClassicMember {
        instance_id: named.instance_id.clone(),
        client_id: "client".to_owned(),
        client_host: "/host".to_owned(),
        rebalance_timeout_ms: REBALANCE_TIMEOUT.as_millis().try_into().unwrap(),
        session_timeout_ms: 45_000,
        protocols: vec![ClassicProtocol { name: "own".to_owned(), metadata: metadata.finish().into() }],
    };
    let member_id = named.member_id.clone();
    ClassicJoin { member_id, protocol_type: CONSUMER.to_owned(), member, takes_offer: false, can_skip_assignment: true }
}

fn full_heartbeat(named: &KafkaMember, held: &Held) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        member: named.clone(),
        rebalance_timeout_ms: REBALANCE_TIMEOUT.as_millis().try_into().ok(),
        topics: Some([TopicName::new("orders").unwrap()].into()),
        owned: Some(BTreeMap::from([(id(), held.clone())])),
        ..ConsumerHeartbeat::default()
    }
}

fn joining(join: ClassicJoin, new_id: &str) -> KafkaCall {
    KafkaCall::Join { join, new_id: MemberId::new(new_id).unwrap() }
}

impl Simulation {
    fn ask(&mut self, call: KafkaCall) -> KafkaResult {
        let group = self.group.clone();
        self.in_batch(|coordinator, batch| coordinator.decide_kafka(batch, &group, call, None)).map_err(|error| {
            match error {
                Error::Member(error) => error,
                other => panic!("{other}"),
            }
        })
    }

    /// The reply of a request that may have waited. It stays [`KafkaReply::Later`] if there is none yet.
    fn resolve(&mut self, mut reply: KafkaResult) -> KafkaResult {
        self.coordinator.take_effects();
        if let Ok(KafkaReply::Later(later)) = &mut reply {
            return later.try_recv().unwrap_or(reply);
        }
        reply
    }

    fn state(&self) -> Group {
        self.coordinator.groups.get(&self.group).cloned().unwrap_or_default()
    }

    fn pass(&mut self, seconds: u64) {
        self.act(Act::Pass { seconds });
    }
}
