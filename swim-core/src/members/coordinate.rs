//! Network coordinates: estimates of the round-trip time between any two members.
//!
//! In Vivaldi (Dabek et al., SIGCOMM 2004), every node is a point in a space in which distance is time. Each round trip
//! acts as a spring that pulls the node towards the other one or pushes it away. The spring is stronger if the other
//! coordinate is certain and the node's own is not. The height models the last mile (§5.4). Ledlie et al. (NSDI 2007)
//! add the median of a few round trips (§4.1) and gravity against drift (§4.2). The adjustment corrects what no point
//! in such a space can express (Lee et al. 2006).
//!
//! Times are `f64` seconds. Only `libm` and basic arithmetic are used, so equal inputs give equal bits on every
//! machine.

use core::time::Duration;

use swim_codec::{Coordinate, DIMENSIONS, MemberId};

use crate::machine::nanos;

/// Maximum and initial error.
const ERROR_MAX: f64 = 1.5;
/// Weights of one round trip for the error (`c_e`) and the position (`c_c`).
const ERROR_GAIN: f64 = 0.25;
const PLACE_GAIN: f64 = 0.25;
/// Number of round trips averaged by the adjustment.
const WINDOW: usize = 20;
/// Minimum height.
const HEIGHT_MIN: f64 = 10e-6;
/// Distances below this count as zero.
const ZERO: f64 = 1e-6;
/// Distance at which gravity pulls by one second. The pull grows with the square of the distance.
const GRAVITY_RHO: f64 = 150.0;
/// Maximum distance in a received coordinate.
const DISTANCE_MAX: f64 = 10.0;
/// Maximum round trip. Longer ones are ignored.
pub(crate) const RTT_MAX: Duration = Duration::from_secs(10);

type Vector = [f64; DIMENSIONS];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Point {
    vector: Vector,
    height: f64,
    adjustment: f64,
    error: f64,
}

/// Initial position of every node.
const ORIGIN: Point =
    Point { vector: [0.0; DIMENSIONS], height: HEIGHT_MIN, adjustment: 0.0, error: ERROR_MAX };

impl Point {
    /// Returns `None` for values that are not finite or out of range.
    pub(crate) fn from_coordinate(from: &Coordinate) -> Option<Self> {
        let point = Self {
            vector: from.vector.map(f64::from),
            height: from.height.into(),
            adjustment: from.adjustment.into(),
            error: from.error.into(),
        };
        point.is_plausible().then_some(point)
    }

    fn is_plausible(&self) -> bool {
        // NaN fails every comparison.
        norm(&self.vector) <= DISTANCE_MAX
            && (0.0..=DISTANCE_MAX).contains(&self.height)
            && (-DISTANCE_MAX..=DISTANCE_MAX).contains(&self.adjustment)
            && (0.0..=ERROR_MAX).contains(&self.error)
    }

    #[allow(clippy::cast_possible_truncation, reason = "seconds with 24 bits are exact enough for others")]
    fn to_coordinate(self) -> Coordinate {
        Coordinate {
            vector: self.vector.map(|component| component as f32),
            height: self.height as f32,
            adjustment: self.adjustment as f32,
            error: self.error as f32,
        }
    }

    fn raw_distance(&self, other: &Self) -> f64 {
        norm(&difference(&self.vector, &other.vector)) + self.height + other.height
    }

    fn distance(&self, other: &Self) -> f64 {
        let raw = self.raw_distance(other);
        let adjusted = raw + self.adjustment + other.adjustment;
        if adjusted > 0.0 { adjusted } else { raw }
    }

    /// Moves by `force` seconds away from `other`, or towards it if `force` is negative. If both are at the same point,
    /// `apart` returns the direction.
    fn push(&mut self, force: f64, other: &Self, apart: impl FnOnce() -> Vector) {
        let away = difference(&self.vector, &other.vector);
        let length = norm(&away);
        if length > ZERO {
            self.shift(&away, force / length);
            let height = (self.height + other.height) * force / length + self.height;
            self.height = height.max(HEIGHT_MIN);
        } else {
            self.shift(&apart(), force);
        }
    }

    fn shift(&mut self, along: &Vector, by: f64) {
        for (component, along) in self.vector.iter_mut().zip(along) {
            *component += along * by;
        }
    }
}

fn difference(a: &Vector, b: &Vector) -> Vector {
    core::array::from_fn(|axis| a[axis] - b[axis])
}

fn norm(vector: &Vector) -> f64 {
    libm::sqrt(vector.iter().map(|component| component * component).sum())
}

/// Returns the direction from one member to another while both are at the same point. It has length one, is opposite
/// for the two, and practically random, because ids are hashes.
pub(crate) fn apart(from: MemberId, to: MemberId) -> Vector {
    let (from, to) = (from.as_bytes().map(f64::from), to.as_bytes().map(f64::from));
    let direction = difference(&to, &from);
    let length = norm(&direction).max(1.0);
    direction.map(|component| component / length)
}

/// The coordinate of this node.
pub(crate) struct Position {
    here: Point,
    /// Ring of the differences between the last round trips and their estimates.
    residuals: [f64; WINDOW],
    next: usize,
}

impl Default for Position {
    fn default() -> Self {
        Self { here: ORIGIN, residuals: [0.0; WINDOW], next: 0 }
    }
}

impl Position {
    #[inline]
    pub(crate) fn coordinate(&self) -> Coordinate {
        self.here.to_coordinate()
    }

    /// Adjusts the coordinate after a round trip of `rtt` seconds to `there`.
    pub(crate) fn observe(&mut self, there: &Point, rtt: f64, apart: impl FnOnce() -> Vector) {
        let rtt = rtt.max(ZERO);
        // The spring (Vivaldi, figure 3).
        let distance = self.here.distance(there);
        let sample_error = libm::fabs(distance - rtt) / rtt;
        let weight = self.here.error / (self.here.error + there.error).max(ZERO);
        let gain = ERROR_GAIN * weight;
        self.here.error = (sample_error * gain + self.here.error * (1.0 - gain)).min(ERROR_MAX);
        self.here.push(PLACE_GAIN * weight * (rtt - distance), there, apart);
        self.adjust(there, rtt);
        self.apply_gravity();
        if !self.here.is_plausible() {
            *self = Self::default();
        }
    }

    fn adjust(&mut self, there: &Point, rtt: f64) {
        self.residuals[self.next] = rtt - self.here.raw_distance(there);
        self.next = (self.next + 1) % WINDOW;
        let mean = self.residuals.iter().sum::<f64>() / WINDOW as f64;
        self.here.adjustment = mean / 2.0;
    }

    /// Pulls towards the origin.
    fn apply_gravity(&mut self) {
        let pull = self.here.distance(&ORIGIN) / GRAVITY_RHO;
        self.here.push(-pull * pull, &ORIGIN, || [0.0; DIMENSIONS]);
    }
}

/// Measurements of another member.
pub(crate) struct Neighbour {
    pub(crate) coordinate: Coordinate,
    pub(crate) round_trips: RoundTrips,
}

/// Returns the estimated round-trip time between two coordinates, or `None` if one is out of range.
pub(crate) fn estimate(a: &Coordinate, b: &Coordinate) -> Option<Duration> {
    let (a, b) = (Point::from_coordinate(a)?, Point::from_coordinate(b)?);
    Duration::try_from_secs_f64(a.distance(&b)).ok()
}

/// Statistics of the round trips to one member, in 12 bytes.
pub(crate) struct RoundTrips {
    /// The last two round trips, in seconds.
    latest: [f32; 2],
    mean: Ticks,
    /// Mean deviation from the mean.
    deviation: Ticks,
}

/// A duration in quarters of a millisecond, up to 16 s.
#[derive(Clone, Copy)]
struct Ticks(u16);

const TICK: Duration = Duration::from_micros(250);

impl Ticks {
    fn of(time: Duration) -> Self {
        Self(u16::try_from(nanos(time) / nanos(TICK)).unwrap_or(u16::MAX))
    }

    fn time(self) -> Duration {
        TICK * u32::from(self.0)
    }

    fn distance(self, other: Self) -> Self {
        Self(self.0.abs_diff(other.0))
    }

    /// Moves towards a new measurement by a fraction of the difference.
    fn approach(&mut self, new: Self, part: u16) {
        let step = self.distance(new).0.div_ceil(part);
        self.0 = if new.0 > self.0 { self.0 + step } else { self.0 - step };
    }
}

impl RoundTrips {
    /// Starts with a first measurement, and half of it as the deviation (RFC 6298).
    pub(crate) fn new(first: Duration) -> Self {
        Self { latest: [first.as_secs_f32(); 2], mean: Ticks::of(first), deviation: Ticks::of(first / 2) }
    }

    /// Adds a measurement, and returns the median of the last three in seconds. So a single late packet does not change
    /// the distance.
    pub(crate) fn add(&mut self, time: Duration) -> f64 {
        let new = Ticks::of(time);
        self.deviation.approach(self.mean.distance(new), 4);
        self.mean.approach(new, 8);
        let ([before, last], new) = (self.latest, time.as_secs_f32());
        self.latest = [last, new];
        let (less, more) = (before.min(last), before.max(last));
        new.clamp(less, more).into()
    }

    pub(crate) fn mean(&self) -> Duration {
        self.mean.time()
    }

    /// Time after which an ack is late: the mean and four times the deviation (RFC 6298 §2).
    pub(crate) fn late(&self) -> Duration {
        self.mean.time() + self.deviation.time() * 4
    }
}

#[cfg(test)]
mod tests {
    extern crate std;

    use alloc::vec::Vec;
    use std::println;

    use swim_codec::Name;

    use super::*;
    use crate::rng::Rng;

    const MILLI: f64 = 1e-3;

    fn id(at: usize) -> MemberId {
        Name::new(&alloc::format!("node-{at}")).expect("a valid name").id()
    }

    fn close(a: f64, b: f64) -> bool {
        libm::fabs(a - b) < 1e-9
    }

    fn point(x: f64, height: f64) -> Point {
        let mut vector = [0.0; DIMENSIONS];
        vector[0] = x;
        Point { vector, height, adjustment: 0.0, error: 1.0 }
    }

    fn point_of(coordinate: &Coordinate) -> Point {
        Point::from_coordinate(coordinate).expect("a plausible coordinate")
    }

    /// Returns the relative errors of all estimates in ascending order, after a number of round trips for each node. A
    /// round trip takes up to the fraction `jitter` longer than the truth.
    fn errors(nodes: usize, rounds: usize, jitter: f64, truth: impl Fn(usize, usize) -> f64) -> Vec<f64> {
        let mut rng = Rng::new([9; 32]);
        let mut places: Vec<_> = (0..nodes).map(|_| Position::default()).collect();
        for (round, near) in (0..rounds).flat_map(|round| (0..nodes).map(move |near| (round, near))) {
            let far = (near + 1 + round % (nodes - 1)) % nodes;
            let late = rng.below(1_000) as f64 / 1_000.0 * jitter;
            let there = point_of(&places[far].coordinate());
            places[near].observe(&there, truth(near, far) * (1.0 + late), || apart(id(far), id(near)));
        }
        let pairs = (0..nodes).flat_map(|a| (0..a).map(move |b| (a, b)));
        let mut errors: Vec<_> = pairs
            .map(|(a, b)| {
                let estimate = estimate(&places[a].coordinate(), &places[b].coordinate()).expect("plausible");
                libm::fabs(estimate.as_secs_f64() - truth(a, b)) / truth(a, b)
            })
            .collect();
        errors.sort_unstable_by(f64::total_cmp);
        errors
    }

    fn report(name: &str, errors: &[f64]) -> f64 {
        let at = |share: usize| errors[errors.len() * share / 100];
        println!("{name}: relative error p50 {:.3}, p90 {:.3}, p99 {:.3}", at(50), at(90), at(99));
        at(50)
    }

    /// Points scattered over a square of 100 ms by 100 ms, each with a last mile of up to 10 ms.
    fn scattered(a: usize, b: usize) -> f64 {
        let at = |node: usize| {
            let bytes = *id(node).as_bytes();
            let [x, y, mile] = [bytes[0], bytes[1], bytes[2]].map(|byte| f64::from(byte) / 255.0);
            (x * 100.0 * MILLI, y * 100.0 * MILLI, mile * 10.0 * MILLI)
        };
        let ((ax, ay, am), (bx, by, bm)) = (at(a), at(b));
        libm::hypot(ax - bx, ay - by) + am + bm
    }

    /// Three data centres with 30 to 90 ms between them, and half a millisecond inside.
    fn data_centres(a: usize, b: usize) -> f64 {
        match (a % 3, b % 3) {
            (a, b) if a == b => 0.5 * MILLI,
            (0, 1) | (1, 0) => 30.0 * MILLI,
            (0, 2) | (2, 0) => 70.0 * MILLI,
            _ => 90.0 * MILLI,
        }
    }

    #[test]
    fn coordinates_converge_on_a_map() {
        assert!(report("map, exact", &errors(64, 500, 0.0, scattered)) < 0.03);
        assert!(report("map, 20 % jitter", &errors(64, 500, 0.2, scattered)) < 0.12);
    }

    #[test]
    fn coordinates_converge_for_data_centres() {
        let errors = errors(63, 500, 0.1, data_centres);
        assert!(report("data centres, 10 % jitter", &errors) < 0.12);
    }

    #[test]
    fn two_nodes_converge_to_their_round_trip() {
        assert!(report("two", &errors(2, 200, 0.0, |_, _| 50.0 * MILLI)) < 0.01);
    }

    #[test]
    fn a_distance_includes_both_heights_and_adjustments() {
        let (mut a, b) = (point(3.0, 0.1), point(-1.0, 0.2));
        assert!(close(a.distance(&b), 4.3) && close(b.distance(&a), 4.3));
        a.adjustment = -0.3;
        assert!(close(a.distance(&b), 4.0));
        a.adjustment = -9.0;
        assert!(close(a.distance(&b), 4.3), "no distance is negative");
    }

    #[test]
    fn a_push_moves_along_the_line_and_scales_the_height() {
        let mut near = point(2.0, 0.1);
        near.push(1.0, &point(0.0, 0.3), || [0.0; DIMENSIONS]);
        assert!(close(near.vector[0], 3.0) && close(near.height, 0.1 + 0.4 / 2.0));
        near.push(-9.0, &point(0.0, 0.3), || [0.0; DIMENSIONS]);
        assert!(close(near.vector[0], -6.0) && close(near.height, HEIGHT_MIN));
    }

    #[test]
    fn two_nodes_at_one_point_move_in_opposite_directions() {
        let (there, back) = (apart(id(1), id(2)), apart(id(2), id(1)));
        assert!(close(norm(&there), 1.0) && close(norm(&difference(&there, &back)), 2.0));
        let mut moved = ORIGIN;
        moved.push(0.5, &ORIGIN, || there);
        assert!(close(norm(&moved.vector), 0.5));
        assert_eq!(apart(id(1), id(1)), [0.0; DIMENSIONS]);
    }

    #[test]
    fn gravity_grows_with_the_square_of_the_distance_and_stops_at_the_origin() {
        let pulled_from = |x: f64| {
            let mut place = Position { here: point(x, HEIGHT_MIN), ..Position::default() };
            place.apply_gravity();
            x - place.here.vector[0]
        };
        assert!((pulled_from(3.0) / pulled_from(1.5) - 4.0).abs() < 1e-3);
        assert!(libm::fabs(pulled_from(1.5) - 1e-4) < 1e-6, "(1.5 s / 150)²");
        assert!(close(pulled_from(0.0), 0.0));
    }

    #[test]
    fn drifted_coordinates_return_to_the_origin() {
        let mut places = [9.0, 9.1].map(|x| Position { here: point(x, HEIGHT_MIN), ..Position::default() });
        for _ in 0..50_000 {
            for (near, far) in [(0, 1), (1, 0)] {
                let there = point_of(&places[far].coordinate());
                places[near].observe(&there, 0.1, || apart(id(far), id(near)));
            }
        }
        assert!(places.iter().all(|place| norm(&place.here.vector) < 1.0));
    }

    #[test]
    fn the_adjustment_is_half_the_mean_residual_of_the_last_20_round_trips() {
        let mut place = Position { here: point(0.0, HEIGHT_MIN), ..Position::default() };
        let there = point(0.1, HEIGHT_MIN);
        let raw = place.here.raw_distance(&there);
        for taken in 1..=WINDOW {
            place.adjust(&there, raw + 0.04);
            assert!(close(place.here.adjustment, 0.02 * taken as f64 / WINDOW as f64));
        }
        place.adjust(&there, raw + 0.04);
        assert!(close(place.here.adjustment, 0.02));
    }

    #[test]
    fn the_error_falls_as_round_trips_agree_and_has_a_maximum() {
        let mut place = Position::default();
        let there = point_of(&point(0.05, HEIGHT_MIN).to_coordinate());
        for _ in 0..500 {
            place.observe(&there, 0.05, || apart(id(1), id(2)));
        }
        assert!(place.here.error < 0.1, "{}", place.here.error);
        for rtt in [10.0, 1e-6].into_iter().cycle().take(500) {
            place.observe(&there, rtt, || apart(id(1), id(2)));
            assert!(place.here.error <= ERROR_MAX && place.here.is_plausible());
        }
    }

    #[test]
    fn coordinates_that_are_out_of_range_or_not_numbers_are_rejected() {
        let is_plausible = |coordinate: &Coordinate| Point::from_coordinate(coordinate).is_some();
        let valid = Coordinate { vector: [0.0; DIMENSIONS], height: 0.0, adjustment: 0.0, error: 1.5 };
        assert!(is_plausible(&valid) && is_plausible(&Position::default().coordinate()));
        for bad in [f32::NAN, f32::INFINITY, f32::NEG_INFINITY, f32::MAX, 10.1, -10.1] {
            let mut vector = [0.0; DIMENSIONS];
            vector[7] = bad;
            assert!(!is_plausible(&Coordinate { vector, ..valid }), "{bad}");
            assert!(!is_plausible(&Coordinate { height: bad, ..valid }), "{bad}");
            assert!(!is_plausible(&Coordinate { adjustment: bad, ..valid }), "{bad}");
            assert!(!is_plausible(&Coordinate { error: bad, ..valid }), "{bad}");
        }
        assert!(
            !is_plausible(&Coordinate { error: 1.51, ..valid })
                && !is_plausible(&Coordinate { error: -0.1, ..valid })
        );
        assert!(
            !is_plausible(&Coordinate { vector: [9.0; DIMENSIONS], ..valid }),
            "the norm is out of range"
        );
        assert_eq!(estimate(&valid, &Coordinate { height: -1.0, ..valid }), None);
    }

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn one_late_packet_is_filtered_out() {
        let mut trips = RoundTrips::new(5 * MS);
        let mut filtered = |ms| libm::round(trips.add(ms * MS) * 1e3);
        assert_eq!([5, 900, 5, 6, 900, 5].map(&mut filtered), [5.0, 5.0, 5.0, 6.0, 6.0, 6.0]);
    }

    #[test]
    fn after_steady_round_trips_an_ack_is_late_soon() {
        let mut trips = RoundTrips::new(40 * MS);
        assert_eq!(trips.late(), 120 * MS);
        for _ in 0..40 {
            trips.add(40 * MS);
        }
        assert!(trips.late() <= 42 * MS, "{:?}", trips.late());
    }

    #[test]
    fn after_varying_round_trips_an_ack_has_more_time() {
        let mut trips = RoundTrips::new(40 * MS);
        for at in 0..100 {
            trips.add(if at % 2 == 0 { 20 * MS } else { 60 * MS });
        }
        assert!((100 * MS..140 * MS).contains(&trips.late()), "{:?}", trips.late());
    }

    #[test]
    fn a_member_that_becomes_slow_has_enough_time_after_one_ack() {
        let mut trips = RoundTrips::new(MS);
        for _ in 0..40 {
            trips.add(MS);
        }
        trips.add(300 * MS);
        assert!(trips.late() >= 300 * MS, "{:?}", trips.late());
    }

    #[test]
    fn the_longest_duration_can_be_added() {
        let mut trips = RoundTrips::new(Duration::MAX);
        trips.add(Duration::ZERO);
        trips.add(Duration::MAX);
        assert!(trips.late() > Duration::from_secs(10));
        assert_eq!(size_of::<RoundTrips>(), 12);
    }
}
