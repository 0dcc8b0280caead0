//! Congestion control for links that lose packets at random.
//!
//! CUBIC takes every loss for congestion, so 1% of loss limits it to about a dozen packets per round trip. A congested
//! link also has a queue, which lengthens the round trip. Like TCP Veno, this controller hides the losses without that
//! sign from CUBIC, unless they are frequent, as behind a very short queue. It is therefore never slower than CUBIC.
//!
//! The BBR of quinn also tolerates loss, but it overfills the link, so that heartbeats are lost for seconds.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::congestion::{Controller, ControllerFactory, CubicConfig};
use quinn_proto::RttEstimator;

/// A round trip that exceeds the shortest one by this fraction of it indicates a queue.
const QUEUE_DIVISOR: u32 = 4;
/// The shortest round trip is that of the last two periods of this length, because routes change.
const PERIOD: Duration = Duration::from_secs(10);
/// Losses are congestion if they exceed this share of the recent bytes.
const RANDOM_LOSS_PERCENT_MAX: u64 = 3;
/// Older bytes count half after so many.
const RECENT_BYTES: u64 = 2 << 20;
/// A new connection is assumed to have delivered these, so that its first loss is not a high rate.
const INITIAL_BYTES: u64 = 256 << 10;

pub(super) struct LossTolerantConfig;

impl ControllerFactory for LossTolerantConfig {
    fn build(self: Arc<Self>, now: Instant, current_mtu: u16) -> Box<dyn Controller> {
        let cubic = Arc::new(CubicConfig::default()).build(now, current_mtu);
        Box::new(LossTolerant { cubic, signs: Signs::new(now) })
    }
}

struct LossTolerant {
    cubic: Box<dyn Controller>,
    signs: Signs,
}

/// The signs of congestion, apart from a single loss.
#[derive(Clone, Copy)]
struct Signs {
    round_trip: Duration,
    /// Of the previous period and the current one.
    shortest: [Duration; 2],
    period_start: Instant,
    delivered: u64,
    lost: u64,
}

impl Signs {
    fn new(now: Instant) -> Self {
        Self {
            round_trip: Duration::ZERO,
            shortest: [Duration::MAX; 2],
            period_start: now,
            delivered: INITIAL_BYTES,
            lost: 0,
        }
    }

    /// `sample` is the time that this packet took, and `round_trip` the smoothed one.
    fn record_delivery(
        &mut self,
        now: Instant,
        bytes: u64,
        sample: Duration,
        round_trip: Duration,
    ) {
        if now.saturating_duration_since(self.period_start) >= PERIOD {
            (self.period_start, self.shortest) = (now, [self.shortest[1], Duration::MAX]);
        }
        (self.round_trip, self.shortest[1]) = (round_trip, self.shortest[1].min(sample));
        self.delivered += bytes;
        if self.delivered >= RECENT_BYTES {
            (self.delivered, self.lost) = (self.delivered / 2, self.lost / 2);
        }
    }

    /// Returns whether the loss is due to congestion.
    fn record_loss(&mut self, bytes: u64) -> bool {
        self.lost += bytes;
        let shortest = self.shortest[0].min(self.shortest[1]);
        self.round_trip.saturating_sub(shortest) > shortest / QUEUE_DIVISOR
            || self.lost * 100 > (self.delivered + self.lost) * RANDOM_LOSS_PERCENT_MAX
    }
}

impl Controller for LossTolerant {
    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet_number: u64) {
        self.cubic.on_sent(now, bytes, last_packet_number);
    }

    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        app_limited: bool,
        rtt: &RttEstimator,
    ) {
        self.signs.record_delivery(now, bytes, now.saturating_duration_since(sent), rtt.get());
        self.cubic.on_ack(now, sent, bytes, app_limited, rtt);
    }

    fn on_end_acks(
        &mut self,
        now: Instant,
        in_flight: u64,
        app_limited: bool,
        largest_acked: Option<u64>,
    ) {
        self.cubic.on_end_acks(now, in_flight, app_limited, largest_acked);
    }

    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent: Instant,
        is_persistent: bool,
        lost_bytes: u64,
    ) {
        // Without a loss, a router has reported the congestion.
        if self.signs.record_loss(lost_bytes) || is_persistent || lost_bytes == 0 {
            self.cubic.on_congestion_event(now, sent, is_persistent, lost_bytes);
        }
    }

    fn on_mtu_update(&mut self, new_mtu: u16) {
        self.cubic.on_mtu_update(new_mtu);
    }

    fn window(&self) -> u64 {
        self.cubic.window()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self { cubic: self.cubic.clone_box(), signs: self.signs })
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACKET: u64 = 1_400;

    /// Sends a packet every millisecond, and returns whether the last loss was taken for congestion.
    fn is_congested(
        signs: &mut Signs,
        now: &mut Instant,
        seconds: u64,
        round_trip_ms: u64,
        lose_every: u64,
    ) -> bool {
        let (round_trip, mut is_congested) = (Duration::from_millis(round_trip_ms), false);
        for packet in 1..=seconds * 1_000 {
            *now += Duration::from_millis(1);
            if packet % lose_every == 0 {
                is_congested = signs.record_loss(PACKET);
            } else {
                signs.record_delivery(*now, PACKET, round_trip, round_trip);
            }
        }
        is_congested
    }

    #[test]
    fn loss_is_congestion_if_there_is_a_queue_or_it_is_frequent() {
        let now = &mut tokio::time::Instant::now().into_std();
        let signs = &mut Signs::new(*now);
        assert!(!is_congested(signs, now, 2, 150, 100));
        assert!(!is_congested(signs, now, 2, 180, 100), "jitter");
        assert!(is_congested(signs, now, 2, 200, 100), "a queue");
        assert!(is_congested(signs, now, 2, 150, 20), "5% of loss");
        assert!(!is_congested(signs, now, 4, 150, 100), "the loss has subsided");
        assert!(!is_congested(signs, now, 21, 300, 100), "a longer route");
    }
}
