//! The set of priority levels that share the server's seats.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use crate::{Bounds, Level, LimitResponse, Metrics, SeatDemand, allocate};

/// The name of the only unlimited level.
pub const EXEMPT: &str = "exempt";

/// The maximum fraction of a level's nominal seats that one request can take.
const MAX_PART: f64 = 0.15;

/// The configuration of a priority level.
#[derive(Clone, Debug, PartialEq)]
pub struct LevelConfig {
    /// The level's name.
    pub name: String,
    /// How requests are handled when no seat is free.
    pub response: LimitResponse,
    /// Its share of the server's seats, relative to other levels.
    pub shares: u32,
    /// The percentage of its seats that other levels may borrow.
    pub lendable_percent: u32,
    /// The borrowing limit as a percentage of its own seats; `None` means unlimited.
    pub borrowing_percent: Option<u32>,
}

/// All priority levels.
pub struct Levels {
    total: u64,
    metrics: Metrics,
    states: Mutex<BTreeMap<String, State>>,
}

struct State {
    level: Arc<Level>,
    config: LevelConfig,
    /// Whether the level is no longer configured and will be removed once idle.
    quiescing: bool,
    nominal: u64,
    min: u64,
    max: u64,
    current: u64,
    demand: SeatDemand,
}

impl Levels {
    /// Creates the levels of a server with `total` seats.
    pub fn new(total: u64, metrics: Metrics) -> Self {
        Levels { total, metrics, states: Mutex::default() }
    }

    /// Returns the metric families.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Returns a level and its maximum seats per request (0 if it has no limit of its own).
    pub fn get(&self, name: &str) -> Option<(Arc<Level>, u64)> {
        let states = self.states.lock();
        let state = states.get(name).filter(|state| !state.quiescing)?;
        Some((state.level.clone(), state.max_request()))
    }

    /// Applies a configuration. Removed levels remain until they are idle.
    pub fn configure(&self, configs: impl IntoIterator<Item = LevelConfig>) {
        let mut states = self.states.lock();
        for state in states.values_mut() {
            state.quiescing = true;
        }
        for config in configs {
            match states.get_mut(&config.name) {
                Some(state) => {
                    state.quiescing = false;
                    state.config = config;
                }
                None => {
                    let level = Level::new(&config.name, config.response, 0, self.metrics.level(&config.name));
                    states.insert(config.name.clone(), State::new(Arc::new(level), config));
                }
            }
        }
        states.retain(|_, state| !state.quiescing || !state.level.is_idle());
        self.divide(&mut states);
        self.borrow(&mut states);
    }

    /// Reallocates seats by the demand since the last call. Call every [`PERIOD`](Self::PERIOD).
    pub fn rebalance(&self) {
        let mut states = self.states.lock();
        let before = states.len();
        states.retain(|_, state| !state.quiescing || !state.level.is_idle());
        if states.len() != before {
            self.divide(&mut states);
        }
        self.borrow(&mut states);
    }

    /// The rebalancing interval.
    pub const PERIOD: std::time::Duration = std::time::Duration::from_secs(10);

    /// Computes nominal seats from shares, and the lending and borrowing bounds.
    fn divide(&self, states: &mut BTreeMap<String, State>) {
        let shares: f64 = states.values().map(|state| f64::from(state.config.shares)).sum();
        let (mut places, mut seats) = (0, 0);
        for (name, state) in states.iter_mut() {
            let part = if shares > 0.0 { f64::from(state.config.shares) / shares } else { 0.0 };
            state.nominal = (self.total as f64 * part).ceil() as u64;
            let percent = |percent: u32| (state.nominal as f64 * f64::from(percent) / 100.0).round() as u64;
            let (lendable, borrowed) =
                (percent(state.config.lendable_percent), state.config.borrowing_percent.map(percent));
            state.min = state.nominal - lendable.min(state.nominal);
            state.max = state.nominal + borrowed.unwrap_or(self.total);
            if state.demand == SeatDemand::default() && state.current == 0 {
                state.current = state.nominal - lendable.min(state.nominal) / 2;
            }
            let labels = [name.as_str()];
            self.metrics.nominal.with_label_values(&labels).set(state.nominal as f64);
            self.metrics.lower.with_label_values(&labels).set(state.min as f64);
            self.metrics.upper.with_label_values(&labels).set(state.max as f64);
            state.level.note_limits(state.nominal.max(1), state.config.places());
            places += state.config.places();
            seats += state.nominal;
        }
        self.metrics.set_totals(places.max(1), seats.max(1));
    }

    /// Allocates all nominal seats by demand, keeping each level within its bounds.
    fn borrow(&self, states: &mut BTreeMap<String, State>) {
        let total: u64 = states.values().map(|state| state.nominal).sum();
        let mut rest = i128::from(total);
        for state in states.values_mut() {
            state.demand.update(state.level.demand());
            if state.is_exempt() {
                state.current = state.min.max(state.demand.high_watermark);
                rest -= i128::from(state.current);
            }
        }
        let limited = |states: &BTreeMap<String, State>| -> (i128, i128) {
            let limited = states.values().filter(|state| !state.is_exempt());
            limited.fold((0, 0), |(min, least), s| (min + i128::from(s.min), least + i128::from(s.least())))
        };
        let (min, least) = limited(states);
        let bounds: Vec<Bounds> = states.values().filter(|s| !s.is_exempt()).map(State::bounds).collect();
        let (parts, fraction) = if rest <= min {
            (states.values().filter(|s| !s.is_exempt()).map(|s| s.min as f64).collect(), 0.0)
        } else if rest <= least {
            let part = (rest - min) as f64 / (least - min) as f64;
            let between = |s: &State| s.min as f64 + (s.least() - s.min) as f64 * part;
            (states.values().filter(|s| !s.is_exempt()).map(between).collect(), 0.0)
        } else {
            let current = || states.values().filter(|s| !s.is_exempt()).map(|s| s.current as f64).collect();
            allocate(total as f64, &bounds).unwrap_or_else(|| (current(), 0.0))
        };
        self.metrics.fair_fraction.set(fraction);
        let parts: Vec<f64> = parts;
        let mut parts = parts.into_iter();
        for (name, state) in states.iter_mut() {
            if !state.is_exempt()
                && let Some(part) = parts.next()
            {
                state.current = part.round() as u64;
            }
            self.note(name, state);
            state.level.configure(state.config.response, state.current);
        }
    }

    fn note(&self, name: &str, state: &State) {
        let labels = [name];
        let gauges = [
            (&self.metrics.current, state.current as f64),
            (&self.metrics.demand_high, state.demand.high_watermark as f64),
            (&self.metrics.demand_average, state.demand.average),
            (&self.metrics.demand_deviation, state.demand.deviation),
            (&self.metrics.demand_smoothed, state.demand.smoothed),
            (&self.metrics.target, state.bounds().target),
        ];
        for (gauge, value) in gauges {
            gauge.with_label_values(&labels).set(value);
        }
    }

    /// Returns all levels in name order, and whether each is quiescing.
    pub(crate) fn all(&self) -> Vec<(Arc<Level>, bool)> {
        self.states.lock().values().map(|state| (state.level.clone(), state.quiescing)).collect()
    }
}

impl LevelConfig {
    /// Returns the total queue capacity.
    fn places(&self) -> u64 {
        match self.response {
            LimitResponse::Queue(queuing) => queuing.queues as u64 * queuing.length_limit as u64,
            LimitResponse::Exempt | LimitResponse::Reject => 0,
        }
    }
}

impl State {
    fn new(level: Arc<Level>, config: LevelConfig) -> Self {
        let demand = SeatDemand::default();
        State { level, config, quiescing: false, nominal: 0, min: 0, max: 0, current: 0, demand }
    }

    fn is_exempt(&self) -> bool {
        self.config.response == LimitResponse::Exempt
    }

    /// Returns the seats the level always keeps: as many of its own as it has used.
    fn least(&self) -> u64 {
        self.min.max(self.nominal.min(self.demand.high_watermark))
    }

    fn bounds(&self) -> Bounds {
        let lower = self.least() as f64;
        Bounds { lower, upper: self.max as f64, target: lower.max(self.demand.smoothed) }
    }

    /// Returns the maximum seats per request. Wide requests must leave room for others, and for multiple flows of the
    /// same level.
    fn max_request(&self) -> u64 {
        let LimitResponse::Queue(queuing) = self.config.response else { return 0 };
        let part = (self.nominal as f64 * MAX_PART).ceil() as u64;
        part.min(self.nominal / queuing.hand_size.max(1) as u64).max(1)
    }
}
