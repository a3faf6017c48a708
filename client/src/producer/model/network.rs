//! A simulated network that delays, drops and duplicates requests and responses, and injects node failures.

use super::partition::{BufferedRequest, Message, ProducerEntry, REORDER_TIMEOUT, Response};
use super::*;

impl World<'_> {
    pub(super) fn send(&mut self, sending: ReadyBatch) {
        let ReadyBatch { partition, timeout, mut batch, key, topic } = sending;
        let body = std::mem::replace(&mut batch.body, Body::empty()).encode(Codec::None, batch.producer).unwrap();
        batch.body = Body::Encoded(body.clone());
        let bytes = body.into_bytes();
        let stored = StoredBatches::new(bytes.clone()).next().unwrap().unwrap();
        stored.verify().unwrap();
        let producer = stored.header.producer().expect("every batch has a producer");
        let value = |text: &[u8]| String::from_utf8_lossy(text).parse::<u64>().unwrap();
        let values: Vec<u64> =
            stored.records().unwrap().iter().map(|record| value(record.unwrap().value.unwrap())).collect();
        let partition = partition as usize;
        for (place, value) in (0..).zip(&values) {
            let number = (partition, producer.advanced_by(place));
            assert_eq!(
                *self.sequenced.entry(number).or_insert(*value),
                *value,
                "two records with one sequence: {number:?}"
            );
        }
        let before = self.bytes.entry((partition, producer, values.len())).or_insert_with(|| bytes.to_vec());
        assert_eq!(before, &bytes, "all attempts have the same bytes");
        self.is_an_id_used_up |= producer.epoch == i16::MAX;
        self.counts.raised += u64::from(producer.epoch > 1 && producer.sequence == 0);

        let others = || {
            self.in_flight
                .values()
                .filter(|other| other.partition as usize == partition)
                .map(|other| other.batch.position())
        };
        let is_oldest = others().all(|place| place > batch.position());
        assert!(
            is_oldest || !self.too_early.contains(&(partition, producer)),
            "an early batch waits for those before it"
        );
        assert!(others().count() < self.config.max_in_flight, "too many requests for a partition");
        let request = self.next_request;
        self.next_request += 1;
        self.in_flight
            .insert(request, ReadyBatch { partition: u32::try_from(partition).unwrap(), timeout, batch, key, topic });
        let responds = |result| Event::Responds(request, result);
        self.later(timeout, responds(BatchResult::Retry(Arc::new(Error::Timeout(timeout)), SideEffects::Possible)));
        let out = millis(self.rng.u64(..40));
        let back = millis(self.rng.u64(..40));
        let message = Message { request, partition, producer, values, response_delay: Some(back), is_garbled: false };
        if self.has_fault() {
            self.disturb(message, out);
        } else {
            self.later(out, Event::Arrives(message));
        }
    }

    /// Injects a fault by dropping, delaying, duplicating or rejecting a request. `out` is the request's normal network
    /// delay.
    fn disturb(&mut self, message: Message, out: Duration) {
        let request = message.request;
        let responds = |result| Event::Responds(request, result);
        let soon = millis(self.rng.u64(..300));
        let late = millis(self.rng.u64(..4_000));
        let ghost = Message { response_delay: None, ..message.clone() };
        let lost = || BatchResult::Retry(Arc::new(broken()), SideEffects::Possible);
        match self.rng.u8(..16) {
            // Nothing was sent.
            0 => {
                self.later(soon, responds(BatchResult::Retry(Arc::new(problem("overloaded", 503)), SideEffects::None)))
            }
            1 => self.later(soon, responds(BatchResult::Retry(Arc::new(problem("draining", 503)), SideEffects::None))),
            2 => self.later(soon, responds(lost())),
            // The request is lost, and the producer waits.
            3 => {}
            // The connection breaks, but the request arrives.
            4..7 => {
                self.later(out, Event::Arrives(ghost));
                self.later(soon, responds(lost()));
            }
            7 => self.later(out, Event::Arrives(Message { response_delay: None, ..message })),
            8 | 9 => self.later(late, Event::Arrives(message)),
            10 => {
                self.later(late, Event::Arrives(ghost));
                self.later(soon, responds(lost()));
            }
            // A copy arrives later.
            11 | 12 => {
                self.later(out, Event::Arrives(message));
                self.later(out + late, Event::Arrives(ghost));
            }
            13 => self.later(out, Event::Arrives(Message { response_delay: Some(late), ..message })),
            14 => self.later(out, Event::Arrives(Message { is_garbled: true, ..message })),
            _ => self
                .later(soon, responds(BatchResult::Failed(Arc::new(problem("storage-full", 503)), SideEffects::None))),
        }
    }

    pub(super) fn handle(&mut self, event: Event) {
        match event {
            Event::ProducerId(answer) => self.accumulator.producer_id_received(self.now, answer, 0.5),
            Event::Responds(request, outcome) => {
                if let Some(ReadyBatch { batch, key, partition, .. }) = self.in_flight.remove(&request) {
                    let bytes = batch.body.len();
                    if matches!(outcome, BatchResult::Fenced(_)) {
                        let id = batch.producer.map(|producer| producer.id);
                        assert!(
                            id.is_some_and(|id| self.fenced_ids.contains(&id)),
                            "fenced by the producer's own epoch"
                        );
                    }
                    if matches!(outcome, BatchResult::Gap(..)) {
                        self.too_early.extend(batch.producer.map(|producer| (partition as usize, producer)));
                    }
                    self.accumulator.finished(self.now, key, batch, outcome, bytes, 0.5);
                }
            }
            Event::Releases(place) => {
                while let Some(message) = self.partitions[place].take_due(self.now) {
                    if self.refused.contains(&message.request) {
                        continue;
                    }
                    let response = self.partitions[place].receive(self.now, &message, true).unwrap();
                    self.answer(&message, response);
                    self.release_buffered(place);
                }
            }
            Event::Arrives(message) => {
                let now = self.now;
                let place = message.partition;
                if self.refused.contains(&message.request) {
                    return;
                }
                let is_ghost = !self.in_flight.contains_key(&message.request);
                let partition = &mut self.partitions[place];
                match partition.receive(now, &message, false) {
                    Some(response) => {
                        self.counts.ghosts += u64::from(is_ghost && matches!(response, Response::Written(_)));
                        self.answer(&message, response);
                        self.release_buffered(place);
                    }
                    None => {
                        if let Some((other, response)) = partition.buffer(now, message) {
                            self.answer(&other, response);
                        }
                        self.later(REORDER_TIMEOUT, Event::Releases(place));
                    }
                }
            }
        }
    }

    /// Processes a simulated partition's buffered out-of-order produce requests. Each request is processed once the
    /// batches with the preceding sequence numbers have arrived.
    fn release_buffered(&mut self, place: usize) {
        loop {
            let buffered = std::mem::take(&mut self.partitions[place].buffered);
            let before = buffered.len();
            for BufferedRequest { until, message } in buffered {
                if self.refused.contains(&message.request) {
                    continue;
                }
                match self.partitions[place].receive(self.now, &message, false) {
                    Some(response) => self.answer(&message, response),
                    None => self.partitions[place].buffered.push(BufferedRequest { until, message }),
                }
            }
            if self.partitions[place].buffered.len() == before {
                return;
            }
        }
    }

    fn answer(&mut self, message: &Message, response: Response) {
        let counts = &mut self.counts;
        let is_refusal = !matches!(response, Response::Written(_) | Response::Duplicate(_) | Response::Unknown);
        let count = match response {
            Response::Written(_) | Response::Unknown => &mut 0,
            Response::Duplicate(Some(_)) => &mut counts.duplicates,
            Response::Duplicate(None) => &mut counts.old_duplicates,
            Response::Gap(_) => &mut counts.gaps,
            Response::Fenced => &mut counts.fenced,
            Response::TooLarge => &mut counts.too_large,
            Response::Rejected(_) => &mut counts.refused,
            Response::UnknownId => &mut counts.unknown_ids,
        };
        *count += 1;
        let outcome = match response {
            _ if message.is_garbled => BatchResult::Failed(Arc::new(broken()), SideEffects::Possible),
            Response::Written(offset) => BatchResult::Written(Some(offset)),
            Response::Duplicate(offset) => BatchResult::Written(offset),
            Response::Gap(expected) => BatchResult::Gap(Some(expected), Arc::new(problem("sequence-gap", 409))),
            Response::Fenced => BatchResult::Fenced(Arc::new(problem("producer-fenced", 409))),
            Response::TooLarge => BatchResult::TooLarge(Arc::new(problem("record-too-large", 413))),
            Response::Rejected(refused) => {
                let error = Arc::new(problem("record-rejected", 422));
                BatchResult::Rejected(
                    refused.into_iter().map(|index| RefusedRecord { index, error: Arc::clone(&error) }).collect(),
                    error,
                )
            }
            Response::UnknownId => BatchResult::UnknownId(Arc::new(problem("unknown-producer-id", 422))),
            Response::Unknown => BatchResult::Retry(Arc::new(problem("write-timeout", 504)), SideEffects::Possible),
        };
        if let Some(delay) = message.response_delay {
            if is_refusal {
                self.refused.insert(message.request);
            }
            self.later(delay, Event::Responds(message.request, outcome));
        }
    }

    /// Simulates another producer that fences one of the producer ids by starting a new epoch.
    pub(super) fn fence(&mut self) {
        let place = self.rng.usize(..self.partitions.len());
        let mut ids: Vec<i64> = self.partitions[place].producers.keys().copied().collect();
        ids.sort_unstable();
        let Some(id) = self.rng.choice(&ids) else { return };
        if let Some(known) = self.partitions[place].producers.get_mut(id).filter(|known| known.epoch < i16::MAX) {
            *known = ProducerEntry { epoch: known.epoch + 1, active: self.now, ..ProducerEntry::default() };
            self.fenced_ids.insert(*id);
        }
    }

    /// The node loses power. Requests to it are lost, and one partition loses the end of its log.
    pub(super) fn cut_power(&mut self) {
        let place = self.rng.usize(..self.partitions.len());
        let lost = self.rng.usize(1..6);
        self.partitions[place].lose_end(self.now, lost);
        (0..self.partitions.len())
            .filter(|other| *other != place)
            .for_each(|other| self.partitions[other].buffered.clear());
        self.events.retain(|_, event| !matches!(event, Event::Arrives(_)));
        let mut requests: Vec<(u64, u32)> =
            self.in_flight.iter().map(|(request, sending)| (*request, sending.partition)).collect();
        requests.sort_unstable();
        self.counts.lost_ends += u64::from(requests.iter().any(|(_, partition)| *partition as usize == place));
        for (request, _) in requests {
            let soon = millis(self.rng.u64(..50));
            self.later(soon, Event::Responds(request, BatchResult::Retry(Arc::new(broken()), SideEffects::Possible)));
        }
    }

    /// The node restarts with an empty data directory.
    pub(super) fn replace(&mut self) {
        for partition in &mut self.partitions {
            let log = std::mem::take(&mut partition.log);
            partition.lost.extend((0..).zip(log).map(|(offset, value)| (value, offset)));
            partition.batches.clear();
            partition.producers.clear();
            partition.buffered.clear();
            partition.ids_from = self.next_id + 1;
        }
    }
}
