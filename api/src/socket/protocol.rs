//! The WebSocket protocol's state, without I/O: the allowed order of frames, the request ids and subscription numbers
//! in use, and each subscription's credit.

use std::collections::{HashSet, VecDeque};

use tidegate_types::{ErrorCode, Offset};

use super::requests::{LiveCredit, Request, invalid_frame};
use crate::error::ApiError;
use crate::live::chunk::Credit;

pub(super) const SUBSCRIPTIONS_MAX: usize = 100;
pub(super) const IN_FLIGHT_MAX: usize = 256;
const CREDIT_DEFAULT: Credit = Credit { records: 256, bytes: 256 << 10 };
/// The largest integer that every JSON reader can represent.
const NUMBER_MAX: u64 = Offset::MAX.get();

/// Why a request is not carried out.
#[derive(Debug)]
pub(super) enum Refusal {
    /// The client breaks the protocol. The socket closes.
    Violation(ApiError),
    /// Only this request fails.
    Failure(ApiError),
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Self {
        Self::Failure(error)
    }
}

fn violation<T>(detail: &str) -> Result<T, Refusal> {
    Err(Refusal::Violation(invalid_frame(detail)))
}

/// The flow control of a subscription.
#[derive(Debug, Default)]
pub(super) struct Flow {
    left: Credit,
    is_paused: bool,
    /// The bytes of flow control credit that the client must have before the next record can be sent.
    needed: u64,
    /// The most bytes of flow control credit that the subscription has ever had at once.
    peak: u64,
}

impl Flow {
    pub(super) fn new(credit: Option<LiveCredit>) -> Result<Self, Refusal> {
        let LiveCredit { records, bytes } = credit.unwrap_or_default();
        let mut flow = Self::default();
        flow.grant(records.unwrap_or(CREDIT_DEFAULT.records), bytes.unwrap_or(CREDIT_DEFAULT.bytes))?;
        Ok(flow)
    }

    fn grant(&mut self, records: u64, bytes: u64) -> Result<(), Refusal> {
        let sum =
            Credit { records: self.left.records.saturating_add(records), bytes: self.left.bytes.saturating_add(bytes) };
        if sum.records.max(sum.bytes) > NUMBER_MAX {
            return violation("a subscription's total flow control credit must stay below 2^53");
        }
        self.left = sum;
        self.peak = self.peak.max(sum.bytes);
        Ok(())
    }

    /// How many records and bytes flow control allows in the next frame.
    pub(super) fn allowed(&self) -> Credit {
        if self.is_paused || self.left.bytes < self.needed.max(1) {
            Credit { records: 0, ..self.left }
        } else {
            self.left
        }
    }

    /// Deducts a frame's records and bytes from the flow control credit. They must be within [`Flow::allowed`].
    pub(super) fn spend(&mut self, cost: Credit) {
        self.left = Credit { records: self.left.records - cost.records, bytes: self.left.bytes - cost.bytes };
        self.needed = 0;
    }

    /// Suspends delivery until the subscription has `bytes` of flow control credit. Returns true if the subscription
    /// has never had that much credit at one time, in which case the client must be asked to grant more.
    pub(super) fn wait_for(&mut self, bytes: u64) -> bool {
        self.needed = bytes;
        bytes > self.peak
    }
}

#[derive(Debug)]
pub(super) struct SocketSubscription<F> {
    pub(super) number: u32,
    pub(super) flow: Flow,
    pub(super) feed: F,
}

/// The state of a socket. `F` produces the frames of a subscription.
#[derive(Debug)]
pub(super) struct ProtocolState<F> {
    pub(super) is_greeted: bool,
    /// The subscriptions in round-robin order. The first sends next.
    pub(super) subscriptions: VecDeque<SocketSubscription<F>>,
    /// The ids of the requests that await a response.
    pub(super) in_flight: HashSet<u64>,
}

impl<F> ProtocolState<F> {
    pub(super) fn new() -> Self {
        Self { is_greeted: false, subscriptions: VecDeque::new(), in_flight: HashSet::new() }
    }

    /// Checks a client frame against the protocol's rules and updates flow control. The caller then executes the frame.
    pub(super) fn admit(&mut self, request: &Request) -> Result<(), Refusal> {
        if std::mem::replace(&mut self.is_greeted, true) == matches!(request, Request::Hello(_)) {
            return violation("hello must be the first frame, and must be sent only once");
        }
        if request.id().is_some_and(|id| id > NUMBER_MAX || self.in_flight.contains(&id)) {
            return violation("a request id must be below 2^53, and must not be reused before its response");
        }
        match request {
            Request::Hello(hello) if hello.subs.as_ref().is_some_and(|subs| subs.len() > SUBSCRIPTIONS_MAX) => {
                violation("the hello frame lists more subscriptions in `subs` than one socket can have")
            }
            Request::Subscribe(frame) => self.admit_subscription(frame.sub),
            Request::Join(frame) => self.admit_subscription(frame.sub),
            // The node may have ended the subscription while this credit frame was in transit.
            Request::Credit(frame) => self
                .get(frame.sub)
                .map_or(Ok(()), |it| it.flow.grant(frame.records.unwrap_or(0), frame.bytes.unwrap_or(0))),
            Request::Pause(frame) | Request::Resume(frame) => {
                self.get(frame.sub)?.flow.is_paused = matches!(request, Request::Pause(_));
                Ok(())
            }
            Request::Produce(..)
            | Request::Ack(_)
            | Request::Transaction(_)
            | Request::Receive(_)
            | Request::Settle(_)
                if request.id().is_some() && self.in_flight.len() >= IN_FLIGHT_MAX =>
            {
                Err(ApiError::new(ErrorCode::TooManyInFlight, "too many requests in flight; wait for a response")
                    .into())
            }
            _ => Ok(()),
        }
    }

    fn admit_subscription(&mut self, number: u32) -> Result<(), Refusal> {
        if self.get(number).is_ok() {
            return violation("this subscription number is already in use on the socket; choose another `sub`");
        }
        if self.subscriptions.len() >= SUBSCRIPTIONS_MAX {
            return Err(ApiError::invalid(
                "/sub",
                "too-many-subscriptions",
                format!("a socket can have at most {SUBSCRIPTIONS_MAX} subscriptions"),
            )
            .into());
        }
        Ok(())
    }

    /// Looks up a subscription by the number that the client gave it.
    ///
    /// # Errors
    /// 422 `validation-failed`.
    pub(super) fn get(&mut self, number: u32) -> Result<&mut SocketSubscription<F>, ApiError> {
        let found = self.subscriptions.iter_mut().find(|it| it.number == number);
        found.ok_or_else(|| ApiError::invalid("/sub", "not-subscribed", "the socket has no such subscription"))
    }

    pub(super) fn remove(&mut self, number: u32) -> Option<F> {
        Some(self.subscriptions.remove(self.subscriptions.iter().position(|it| it.number == number)?)?.feed)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn admit(protocol: &mut ProtocolState<()>, frame: &Value) -> Result<(), Refusal> {
        protocol.admit(&Request::parse(&frame.to_string().into(), false).unwrap())
    }

    fn subscribed() -> ProtocolState<()> {
        let mut protocol = ProtocolState::new();
        admit(&mut protocol, &json!({"op": "hello"})).unwrap();
        protocol.subscriptions.extend((0..2).map(|number| SocketSubscription {
            number,
            flow: Flow::default(),
            feed: (),
        }));
        protocol
    }

    /// Reusing a pending request's id closes the socket. Exceeding the in-flight limit fails only the excess request.
    #[test]
    fn requests_in_flight_are_limited() {
        let mut protocol = subscribed();
        let produce = |id: usize| json!({"op": "produce", "id": id, "topic": "t"});
        for id in 0..IN_FLIGHT_MAX {
            admit(&mut protocol, &produce(id)).unwrap();
            protocol.in_flight.insert(id as u64);
        }
        assert!(matches!(admit(&mut protocol, &produce(IN_FLIGHT_MAX)), Err(Refusal::Failure(_))));
        let begin = json!({"op": "begin", "id": IN_FLIGHT_MAX});
        assert!(matches!(admit(&mut protocol, &begin), Err(Refusal::Failure(_))));
        assert!(matches!(admit(&mut protocol, &produce(0)), Err(Refusal::Violation(_))));
    }

    proptest! {
        /// A subscription may send exactly its unused flow control credit, and no record while it is paused.
        #[test]
        fn credit_is_never_exceeded(steps in prop::collection::vec((0..5_u8, 0..2_u8, 0..9_u64, 0..900_u64), 0..80)) {
            let mut protocol = subscribed();
            let mut clients = [(Credit::default(), false); 2];
            for (kind, sub, records, bytes) in steps {
                let (owed, is_paused) = &mut clients[usize::from(sub)];
                if kind == 0 {
                    *is_paused = records < 3;
                    admit(&mut protocol, &json!({"op": if *is_paused { "pause" } else { "resume" }, "sub": sub})).unwrap();
                } else if kind < 3 {
                    *owed = Credit { records: owed.records + records, bytes: owed.bytes + bytes };
                    admit(&mut protocol, &json!({"op": "credit", "sub": sub, "records": records, "bytes": bytes})).unwrap();
                } else {
                    let flow = &mut protocol.get(sub.into()).unwrap().flow;
                    let allowed = flow.allowed();
                    let is_blocked = *is_paused || owed.bytes == 0;
                    prop_assert_eq!(allowed, if is_blocked { Credit { records: 0, ..*owed } } else { *owed });
                    let cost = Credit { records: records.min(allowed.records), bytes: bytes.min(allowed.bytes) };
                    flow.spend(cost);
                    *owed = Credit { records: owed.records - cost.records, bytes: owed.bytes - cost.bytes };
                }
            }
        }
    }
}
