//! A guided search: keeps the plans that have reached something new, and proposes variants of them.
//!
//! What a run has reached is a set of abstract states (`Report::states`). A plan is chosen the
//! more often the rarer its states are and the less it costs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use cronclave_sim_engine::plan::{Plan, mutate};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

/// The most plans that are kept. The least promising one makes room for a new one.
const PLANS_MAX: usize = 2_000;

/// The first line of a stored plan begins with this. Its cost and its states follow.
const HEADER: &str = "# reached:";

/// A plan that has reached something new.
#[derive(Debug)]
struct Entry {
    plan: Plan,
    states: BTreeSet<u64>,
    /// Number of events in its run.
    cost: u64,
    /// Number of variants that were proposed.
    variants: u32,
}

/// The state of a search. See the [module](self).
#[derive(Debug, Default)]
pub struct Search {
    /// Where the plans are kept between searches, if they are.
    directory: Option<PathBuf>,
    /// The plans, by their seeds.
    entries: BTreeMap<u64, Entry>,
    /// Number of runs that have reached each state.
    hits: BTreeMap<u64, u32>,
}

impl Search {
    /// Continues the search that is kept in `directory`, or begins one there. Returns it with the
    /// files that this version cannot read.
    ///
    /// # Errors
    /// If the directory cannot be created or listed.
    pub fn open(directory: &Path) -> io::Result<(Self, Vec<PathBuf>)> {
        fs::create_dir_all(directory)?;
        let (mut search, mut unread) = (Self::default(), Vec::new());
        for file in fs::read_dir(directory)? {
            let path = file?.path();
            match fs::read_to_string(&path).ok().and_then(|text| Entry::parse(&text)) {
                Some(entry) => {
                    search.count(&entry.states);
                    search.entries.insert(entry.plan.options.seed, entry);
                }
                None => unread.push(path),
            }
        }
        search.directory = Some(directory.to_owned());
        Ok((search, unread))
    }

    /// Returns the number of plans that are kept, and of the states that were reached.
    pub fn size(&self) -> (usize, usize) {
        (self.entries.len(), self.hits.len())
    }

    /// Returns a variant of a promising plan with this seed, or `None` if there is no plan yet.
    pub fn propose(&mut self, seed: u64) -> Option<Plan> {
        let weights: Vec<(u64, f64)> = self.weights().collect();
        let (key, _) = weights.choose_weighted(&mut StdRng::seed_from_u64(seed), |it| it.1).ok()?;
        let entry = self.entries.get_mut(key)?;
        entry.variants += 1;
        Some(mutate(&entry.plan, seed))
    }

    /// Takes note of a run with `cost` events, and keeps its plan if it has reached a new state.
    ///
    /// # Errors
    /// If the directory of the search cannot be written.
    pub fn add(&mut self, plan: &Plan, states: &BTreeSet<u64>, cost: u64) -> io::Result<()> {
        if self.count(states) == 0 {
            return Ok(());
        }
        let is_full = self.entries.len() >= PLANS_MAX;
        let least = is_full.then(|| self.weights().min_by(|a, b| a.1.total_cmp(&b.1))).flatten();
        if let Some((seed, _)) = least {
            self.entries.remove(&seed);
            match self.path_of(seed).map_or(Ok(()), fs::remove_file) {
                // Another hunt in this directory has made the same choice.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed?,
            }
        }
        let entry = Entry { plan: plan.clone(), states: states.clone(), cost, variants: 0 };
        self.path_of(plan.options.seed).map_or(Ok(()), |path| fs::write(path, entry.text()))?;
        self.entries.insert(plan.options.seed, entry);
        Ok(())
    }

    /// Counts the states of a run, and returns the number of new ones.
    fn count(&mut self, states: &BTreeSet<u64>) -> usize {
        let before = self.hits.len();
        states.iter().for_each(|state| *self.hits.entry(*state).or_default() += 1);
        self.hits.len() - before
    }

    fn weights(&self) -> impl Iterator<Item = (u64, f64)> {
        self.entries.iter().map(|(seed, entry)| {
            let hits = entry.states.iter().map(|state| f64::from(self.hits[state]));
            let rarity: f64 = hits.map(|hits| hits.powi(-2)).sum();
            (*seed, rarity / f64::from(entry.variants + 1) / entry.cost.max(1) as f64)
        })
    }

    fn path_of(&self, seed: u64) -> Option<PathBuf> {
        self.directory.as_ref().map(|directory| directory.join(format!("{seed}.plan")))
    }
}

impl Entry {
    fn text(&self) -> String {
        let mut text = format!("{HEADER} {:x}", self.cost);
        self.states.iter().for_each(|state| write!(text, " {state:x}").expect("it is a string"));
        format!("{text}\n{}", self.plan)
    }

    fn parse(text: &str) -> Option<Self> {
        let words = text.lines().next()?.strip_prefix(HEADER)?.split_whitespace();
        let mut numbers = words.map(|word| u64::from_str_radix(word, 16).ok());
        let (cost, states) = (numbers.next()??, numbers.collect::<Option<_>>()?);
        Some(Self { plan: text.parse().ok()?, states, cost, variants: 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(seed: u64, servers: usize) -> Plan {
        format!("plan 1\nseed {seed}\nservers {servers}\nt=30.000 end").parse().unwrap()
    }

    #[test]
    fn plan_with_a_rare_state_is_proposed_most() {
        let mut search = Search::default();
        assert_eq!(search.propose(1), None);
        (1..=30).for_each(|seed| search.add(&plan(seed, 3), &[1, 2].into(), 100).unwrap());
        search.add(&plan(31, 5), &[1, 3].into(), 100).unwrap();
        assert_eq!(search.size(), (2, 3));
        let servers = (100..120).map(|seed| search.propose(seed).unwrap().options.servers);
        assert!(servers.filter(|servers| *servers == 5).count() >= 16);
    }

    #[test]
    fn two_full_searches_share_a_directory() {
        let (directory, full) = (tempfile::tempdir().unwrap(), PLANS_MAX as u64);
        let (mut one, _) = Search::open(directory.path()).unwrap();
        (0..full).for_each(|seed| one.add(&plan(seed, 3), &[seed].into(), 100).unwrap());
        let (other, _) = Search::open(directory.path()).unwrap();
        for (seed, mut search) in (full..).zip([one, other]) {
            search.add(&plan(seed, 3), &[seed].into(), 100).unwrap();
            assert_eq!(search.size(), (PLANS_MAX, PLANS_MAX + 1));
        }
    }

    #[test]
    fn search_continues_from_its_directory() {
        let directory = tempfile::tempdir().unwrap();
        let (mut search, _) = Search::open(directory.path()).unwrap();
        search.add(&plan(7, 5), &[1, u64::MAX].into(), 100).unwrap();
        let damaged = directory.path().join("8.plan");
        fs::write(&damaged, "# reached: 1 2\nplan 1\nservers many").unwrap();
        let (mut search, unread) = Search::open(directory.path()).unwrap();
        assert_eq!((search.size(), unread), ((1, 2), vec![damaged]));
        search.add(&plan(9, 3), &[u64::MAX].into(), 100).unwrap();
        assert_eq!(search.propose(10).map(|plan| plan.options.servers), Some(5));
    }
}
