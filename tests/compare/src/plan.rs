//! An ordinary application and an ordinary day, drawn from a seed. All times are seconds from the start.

use std::ops::Range;

use sim::{Rng, Seed};

/// The members have joined by then, and their voters grant locks.
const START: f64 = 10.0;
/// Time that a leave gives to open requests.
pub const GRACE: f64 = 5.0;

/// Returns the plan for a seed and the number of a run.
pub type Draw = fn(u64, u64) -> Plan;

pub struct Plan {
    pub app: App,
    pub faults: Vec<Fault>,
    /// What each member does, in the order of the times.
    pub steps: Vec<Vec<(f64, Step)>>,
    pub end: f64,
}

#[derive(Debug)]
pub struct App {
    pub members: usize,
    /// The first members call, and the others work.
    pub callers: usize,
    pub slots: usize,
    pub to: To,
    pub keeps_trying: bool,
    /// The mean time of a job.
    pub job: f64,
    pub lengths: Lengths,
    /// Factor by which jobs are quicker in the first half of the day.
    pub slowdown: f64,
    pub timeout: f64,
    /// The offered work, in capacities. Jobs that hang count with their timeout.
    pub load: f64,
    pub batch: usize,
    /// Share of the jobs that hang.
    pub hung: f64,
    /// Share of the arrivals that are a run of requests which any worker refuses.
    pub refused: f64,
    /// Number of handlers that a report occupies for most of the day.
    pub reports: usize,
    /// Whether the last worker fails each job.
    pub has_broken_worker: bool,
    /// What the members do besides.
    pub uses: Vec<Step>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum To {
    Any,
    Owner,
    Name,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Lengths {
    Equal,
    Similar,
    Exponential,
    FewLong,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Step {
    Call { job: Job, timeout: f64 },
    Publish,
    SetChannel,
    SetKey,
    Lock,
    Leave,
}

#[derive(Clone, Copy, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
pub enum Job {
    Takes(f64),
    Hangs,
    NotFound,
}

#[derive(Debug)]
pub struct Fault {
    pub kind: FaultKind,
    pub members: Vec<usize>,
    pub time: Range<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum FaultKind {
    Deployment,
    Kill,
    Pause,
    Outage,
}

fn one_of<T: Copy, const N: usize>(rng: &mut Rng, values: [T; N]) -> T {
    values[rng.index(N)]
}

fn exponential(rng: &mut Rng, mean: f64) -> f64 {
    -mean * (1.0 - rng.unit()).ln()
}

/// Returns the restart of a member that has this position in a rolling deployment.
fn deployment(member: usize, position: usize) -> Fault {
    let at = START + 10.0 + position as f64 * (GRACE + 3.0);
    Fault { kind: FaultKind::Deployment, members: vec![member], time: at..at + GRACE + 1.0 }
}

impl Plan {
    /// The seed decides the application and the faults. Each run of them has other arrivals and lengths of jobs.
    pub fn day(seed: u64, run: u64) -> Self {
        const LENGTH: f64 = 100.0;
        let rng = &mut Rng::new(Seed::from(seed));
        let members = one_of(rng, [2, 2, 2, 3, 3, 4, 5, 5, 6, 8, 12]);
        let mut app = App::queue(rng, members);
        app.to = one_of(rng, [To::Any, To::Any, To::Any, To::Owner, To::Name]);
        app.load = one_of(rng, [0.02, 0.1, 0.1, 0.5, 0.85, 1.2, 3.0]);
        app.keeps_trying = app.load < 1.0 && rng.chance(0.4);
        if app.keeps_trying {
            (app.timeout, app.hung) = (120.0, 0.0);
        }
        app.refused = one_of(rng, [0.0, 0.02, 0.2]);
        let workers = members - app.callers;
        if app.load <= 0.1 {
            app.reports = one_of(rng, [0, workers / 2, workers - 1, workers - 1]) * app.slots;
        }
        app.has_broken_worker = workers > 2 && rng.chance(0.1);
        app.uses = vec![Step::Publish, Step::SetChannel, Step::SetKey, Step::Lock];
        app.uses.retain(|_| rng.chance(0.5));
        let mut faults = app.draw_faults(rng, START + LENGTH);
        // Days that the draws above would seldom or never bring together.
        match rng.index(10) {
            0 => app.slowdown = one_of(rng, [3.0, 10.0]),
            1 if workers > 1 && app.to == To::Any => {
                app.has_broken_worker = true;
                (app.job, app.timeout) = (5.0, one_of(rng, [30.0, 120.0]));
            }
            2 => {
                let time = 30.0..30.0 + one_of(rng, [5.0, 20.0, 60.0]);
                faults = vec![Fault { kind: FaultKind::Outage, members: (0..app.callers).collect(), time }];
            }
            // A rolling deployment under calls that no other worker can take.
            3 => {
                app.to = one_of(rng, [To::Owner, To::Name]);
                app.keeps_trying = false;
                app.load = app.load.min(0.5);
                app.timeout = app.timeout.max(2.0 * GRACE);
                faults =
                    (app.callers..members).map(|worker| deployment(worker, worker - app.callers)).collect();
            }
            _ => {}
        }
        Self::new(Seed::from(seed).child(run), app, faults, LENGTH)
    }

    /// A job queue below its capacity, with about 1 200 jobs and no fault.
    pub fn queue(seed: u64, run: u64) -> Self {
        let rng = &mut Rng::new(Seed::from(seed));
        let members = one_of(rng, [2, 3, 4, 5]);
        let mut app = App::queue(rng, members);
        // Short jobs, because each simulated second costs probes.
        (app.job, app.timeout) = (0.25, 0.25 * app.timeout / app.job);
        let length = 1_200.0 / app.rate();
        Self::new(Seed::from(seed).child(run), app, Vec::new(), length)
    }

    fn new(seed: Seed, app: App, faults: Vec<Fault>, length: f64) -> Self {
        let rng = &mut Rng::new(seed);
        let mut steps = vec![Vec::new(); app.members];
        let report = Step::Call { job: Job::Takes(0.8 * length), timeout: length };
        steps[0].extend(vec![(START, report); app.reports]);
        let mut at = START;
        while at < START + length {
            // Half of the jobs come in batches.
            let size = if rng.index(app.batch) == 0 { app.batch } else { 1 };
            let mean = if at < START + length / 2.0 { app.job / app.slowdown } else { app.job };
            let mut jobs: Vec<Job> = (0..size).map(|_| app.draw_job(rng, mean)).collect();
            if rng.chance(app.refused) {
                jobs = vec![Job::NotFound; one_of(rng, [1, 3])];
            }
            let calls = jobs.into_iter().map(|job| (at, Step::Call { job, timeout: app.timeout }));
            steps[rng.index(app.callers)].extend(calls);
            at += exponential(rng, (2.0 - 1.0 / app.batch as f64) / app.rate());
        }
        for &step in &app.uses {
            for _ in 0..40 {
                steps[rng.index(app.members)].push((START + length * rng.unit(), step));
            }
        }
        for fault in faults.iter().filter(|fault| fault.kind == FaultKind::Deployment) {
            steps[fault.members[0]].push((fault.time.start, Step::Leave));
        }
        for steps in &mut steps {
            steps.sort_by(|a, b| a.0.total_cmp(&b.0));
        }
        let end = faults.iter().map(|fault| fault.time.end).fold(START + length, f64::max);
        Self { end: end + app.timeout.max(30.0) + 1.0, app, faults, steps }
    }
}

impl App {
    fn queue(rng: &mut Rng, members: usize) -> Self {
        let job = one_of(rng, [0.3, 1.0, 1.0, 3.0]);
        Self {
            members,
            callers: one_of(rng, [1, 1, members.div_ceil(2)]),
            slots: one_of(rng, [1, 1, 2, 4]).min(16 / members),
            to: To::Any,
            keeps_trying: false,
            job,
            slowdown: 1.0,
            lengths: one_of(rng, [Lengths::Equal, Lengths::Similar, Lengths::Exponential, Lengths::FewLong]),
            timeout: job * one_of(rng, [5.0, 10.0, 20.0, 60.0]),
            load: one_of(rng, [0.5, 0.7, 0.85, 0.95]),
            batch: one_of(rng, [1, 1, 8, 32]),
            hung: one_of(rng, [0.0, 0.0, 0.005, 0.02]),
            refused: 0.0,
            reports: 0,
            has_broken_worker: false,
            uses: Vec::new(),
        }
    }

    /// Returns the number of jobs in a second.
    fn rate(&self) -> f64 {
        let handlers = (self.members - self.callers) * self.slots;
        self.load * handlers as f64 / (self.job + self.hung * self.timeout)
    }

    fn draw_job(&self, rng: &mut Rng, mean: f64) -> Job {
        let length = match self.lengths {
            Lengths::Equal => 1.0,
            Lengths::Similar => 0.5 + rng.unit(),
            Lengths::Exponential => exponential(rng, 1.0),
            Lengths::FewLong => (if rng.chance(0.05) { 10.0 } else { 1.0 }) / 1.45,
        };
        if rng.chance(self.hung) { Job::Hangs } else { Job::Takes(mean * length) }
    }

    /// Draws faults that follow each other.
    fn draw_faults(&self, rng: &mut Rng, until: f64) -> Vec<Fault> {
        use FaultKind::{Deployment, Kill, Outage, Pause};
        let (mut faults, mut at) = (Vec::new(), START);
        for _ in 0..one_of(rng, [0, 1, 1, 2, 3]) {
            at += 5.0 + 25.0 * rng.unit();
            let mut members: Vec<usize> = (0..self.members).collect();
            rng.shuffle(&mut members);
            let members = match rng.index(3) {
                0 => vec![0],
                1 => vec![self.callers + rng.index(self.members - self.callers)],
                _ => members[..self.members / 2].to_vec(),
            };
            let kind = one_of(rng, [Deployment, Kill, Pause, Outage, Outage]);
            let (groups, length) = match kind {
                Deployment => (members.chunks(1), GRACE + 1.0),
                _ => (members.chunks(members.len()), one_of(rng, [1.0, 5.0, 20.0, 60.0])),
            };
            for members in groups {
                faults.push(Fault { kind, members: members.to_vec(), time: at..at + length });
                at += length + 2.0;
            }
        }
        faults.retain(|fault| fault.time.start < until);
        faults
    }
}
