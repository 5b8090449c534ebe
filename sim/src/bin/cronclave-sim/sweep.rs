//! Runs the cases of [`cronclave_sim::sweep`] on several threads.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU8, Ordering};
use std::{fs, thread};

use cronclave_sim::shrink::{complaint, complaint_of};
use cronclave_sim::sweep;
use cronclave_sim_engine::plan::Plan;
use cronclave_sim_engine::run::{Class, Series, World};

use crate::one::SELF;
use crate::refuse;

/// The world of all plans of a sweep. It is needed before they exist, to count the events.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum SweepWorld {
    /// A plain event heap, which is fast.
    Heap,
    /// madsim.
    Madsim,
}

impl From<SweepWorld> for World {
    fn from(name: SweepWorld) -> Self {
        match name {
            SweepWorld::Heap => Self::Heap,
            SweepWorld::Madsim => Self::Madsim,
        }
    }
}

#[derive(clap::Args, Debug)]
pub(crate) struct Sweep {
    /// Only the scripts whose names begin with this.
    #[arg(long, default_value = "")]
    only: String,
    /// The seed; random by default.
    #[arg(long)]
    seed: Option<u32>,
    /// Number of random pairs of faults for each script.
    #[arg(long, default_value_t = 200)]
    pairs: u32,
    /// Runs only one case in this many.
    #[arg(long, default_value = "1")]
    one_in: std::num::NonZeroUsize,
    /// Number of parallel runs.
    #[arg(long, default_value = "2")]
    jobs: std::num::NonZeroUsize,
    /// The world in which the plans run.
    #[arg(long, value_enum, default_value = "heap")]
    world: SweepWorld,
    /// Keeps the failed plans here.
    #[arg(long, default_value = "target/sweep")]
    directory: PathBuf,
}

impl Sweep {
    pub(crate) fn run(&self) -> u8 {
        let all = sweep::scripts();
        let scripts: Vec<_> = all.iter().filter(|it| it.name.starts_with(&self.only)).collect();
        if scripts.is_empty() {
            let names: Vec<_> = all.iter().map(|it| it.name).collect();
            return refuse(&format!("no script begins with {:?}: {}", self.only, names.join(", ")));
        }
        let (seed, code) = (u64::from(self.seed.unwrap_or_else(rand::random)), &AtomicU8::new(0));
        let series = &Series::default();
        for script in scripts {
            let pairs = (0..self.pairs.into()).map(|number: u64| script.draw(seed + number, 2));
            let cases = script.cases(seed, self.world.into()).into_iter().chain(pairs);
            let cases: &Vec<_> = &cases.enumerate().step_by(self.one_in.get()).collect();
            println!("{}, seed {seed}: {} cases", script.name, cases.len());
            thread::scope(|scope| {
                for job in 0..self.jobs.get() {
                    scope.spawn(move || {
                        for (number, plan) in cases.iter().skip(job).step_by(self.jobs.get()) {
                            let file = format!("{}-{seed}-{number}.plan", script.name);
                            code.fetch_max(self.judge(series, plan, &file), Ordering::Relaxed);
                        }
                    });
                }
            });
        }
        code.load(Ordering::Relaxed)
    }

    /// Runs a plan, keeps it in `file` if it fails, and returns its exit code.
    fn judge(&self, series: &Series, plan: &Plan, file: &str) -> u8 {
        let found = if World::Heap == self.world.into() {
            complaint_of(|| series.run(plan))
        } else {
            complaint(plan, self.world.into())
        };
        let Some((checker, text)) = found else { return 0 };
        let (path, world) = (self.directory.join(file), format!("{:?}", self.world).to_lowercase());
        println!(
            "violated {checker}: {text}\nreplay: {SELF} replay {} --world {world}",
            path.display()
        );
        match fs::create_dir_all(&self.directory).and_then(|()| fs::write(&path, plan.short_text()))
        {
            Ok(()) => Class::of(&checker).exit_code(),
            Err(error) => refuse(&format!("{}: {error}", path.display())),
        }
    }
}
