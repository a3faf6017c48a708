//! The possible faults of a request, their rates, and the random numbers that choose them.

use std::time::Duration;

/// The rates of all faults, in thousandths of requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Faults {
    /// The connection is closed before the request reaches the node.
    pub dropped: u64,
    /// The connection breaks in the middle of the request's body.
    pub cut_requests: u64,
    /// The node responds, but the response is dropped.
    pub lost_answers: u64,
    /// The connection breaks in the middle of the response.
    pub cut_answers: u64,
    /// The request is sent twice at the same time, over two connections. The client gets one of the responses.
    pub duplicated: u64,
    /// The request is forwarded, and within `late` the node gets another copy, whose response is dropped.
    pub late_copies: u64,
    /// The client's connection breaks at once. Within `late`, after the client has tried again, the node gets the first
    /// request.
    pub late_requests: u64,
    /// The response is delayed by `late`, which is longer than the client waits.
    pub late_answers: u64,
    /// The request waits until up to [`OVERTAKERS`] later ones of other connections have been forwarded, or `hold` is
    /// over.
    pub held_back: u64,
    /// The request is delayed. This can be combined with one of the other faults.
    pub delayed: u64,
    /// The longest delay of a request.
    pub delay: Duration,
    /// The longest delay of late requests, and the delay of late responses.
    pub late: Duration,
    /// The longest time that a request is held back.
    pub hold: Duration,
}

/// The largest number of requests that overtake one that is held back.
pub const OVERTAKERS: u64 = 8;

impl Faults {
    /// Each fault on the request's own connection with this rate.
    pub const fn each(rate: u64) -> Self {
        let zero = Duration::ZERO;
        let delay = Duration::from_millis(20);
        Self {
            dropped: rate,
            cut_requests: rate,
            lost_answers: rate,
            cut_answers: rate,
            duplicated: 0,
            late_copies: 0,
            late_requests: 0,
            late_answers: 0,
            held_back: 0,
            delayed: rate,
            delay,
            late: zero,
            hold: zero,
        }
    }

    /// All faults with this rate, including copies, late messages and reordering.
    pub const fn every(rate: u64, late: Duration) -> Self {
        Self {
            duplicated: rate,
            late_copies: rate,
            late_requests: rate,
            late_answers: rate,
            held_back: rate,
            late,
            hold: Duration::from_millis(50),
            ..Self::each(rate)
        }
    }
}

/// The fault of one request; see [`Faults`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Pass,
    Drop,
    CutRequest,
    LoseResponse,
    CutResponse,
    Duplicate,
    LateCopy,
    LateRequest,
    LateResponse,
    HoldBack,
}

pub(super) fn fate(faults: &Faults, random: &mut Random) -> Fate {
    let mut number = random.below(1_000);
    for (rate, fate) in [
        (faults.dropped, Fate::Drop),
        (faults.cut_requests, Fate::CutRequest),
        (faults.lost_answers, Fate::LoseResponse),
        (faults.cut_answers, Fate::CutResponse),
        (faults.duplicated, Fate::Duplicate),
        (faults.late_copies, Fate::LateCopy),
        (faults.late_requests, Fate::LateRequest),
        (faults.late_answers, Fate::LateResponse),
        (faults.held_back, Fate::HoldBack),
    ] {
        if number < rate {
            return fate;
        }
        number -= rate;
    }
    Fate::Pass
}

/// Random numbers from a seed (splitmix64).
#[derive(Debug)]
pub struct Random(u64);

impl Random {
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// One of many independent sequences from the same seed.
    pub fn stream(seed: u64, number: u64) -> Self {
        // The state grows by a constant. Sequences that begin at multiples of it would overlap.
        Self(Self(seed.wrapping_add(Self(number).draw())).draw())
    }

    /// A random number.
    pub fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below `bound`; 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.draw() % bound.max(1)
    }

    /// True in half of the cases.
    pub fn coin(&mut self) -> bool {
        self.below(2) == 0
    }

    /// A number in `range`; its start if it is empty.
    pub fn within(&mut self, range: std::ops::Range<usize>) -> usize {
        range.start + usize::try_from(self.below(range.len() as u64)).unwrap_or(0)
    }

    /// A duration between `least` and `most` in microseconds.
    pub fn duration(&mut self, least: Duration, most: Duration) -> Duration {
        let more = u64::try_from(most.saturating_sub(least).as_micros()).unwrap_or(u64::MAX - 1);
        least + Duration::from_micros(self.below(more + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two sequences of a seed have no number in common, and each is reproducible.
    #[test]
    fn sequences_are_independent() {
        let draw =
            |number| (0..1_000).scan(Random::stream(7, number), |random, _| Some(random.draw())).collect::<Vec<_>>();
        assert_eq!(draw(3), draw(3));
        let all: std::collections::HashSet<u64> = (0..100).flat_map(draw).collect();
        assert_eq!(all.len(), 100_000);
    }

    /// Faults have their rates and are the same for the same seed. Without faults, everything is forwarded.
    #[test]
    fn faults_have_their_rates() {
        let draw = |faults: Faults, seed| {
            let mut random = Random(seed);
            (0..10_000).map(|_| fate(&faults, &mut random)).collect::<Vec<_>>()
        };
        assert!(draw(Faults::default(), 1).iter().all(|fate| *fate == Fate::Pass));
        let alone = [Fate::Drop, Fate::CutRequest, Fate::LoseResponse, Fate::CutResponse];
        let more = [Fate::Duplicate, Fate::LateCopy, Fate::LateRequest, Fate::LateResponse, Fate::HoldBack];
        let every = Faults::every(50, Duration::from_secs(1));
        for (faults, expected) in [(Faults::each(50), alone.to_vec()), (every, [&alone[..], &more[..]].concat())] {
            let fates = draw(faults, 1);
            assert_eq!(fates, draw(faults, 1));
            for wanted in alone.iter().chain(&more) {
                let count = fates.iter().filter(|fate| *fate == wanted).count();
                let range = if expected.contains(wanted) { 350..650 } else { 0..1 };
                assert!(range.contains(&count), "{wanted:?}: {count}");
            }
        }
    }
}
