//! The simulator's side of the lab, a page on which readers break a cluster: [`Lab`] answers the
//! requests of the page. `sim/lab` has the page, and exports this module to browsers.
//!
//! Requests and answers are JSON. Times are microseconds since the start of the run.
//!
//! | module | contents |
//! |---|---|
//! | `live_run` | a run that advances piece by piece, and accepts new steps |
//! | `frame` | the result of one piece |

mod frame;
mod live_run;

use std::time::Duration;

use serde::Deserialize;
use serde_json::json;

use self::live_run::{LiveRun, Pace};
use crate::plan::{Plan, generate};
use crate::rehearsal;

/// How long before a violation its link opens.
const LEAD_IN: Duration = Duration::from_secs(2);

/// The most clients of a plan. Plans come from links, and each client takes memory at once.
const CLIENTS_MAX: usize = 1_000;

/// A request of the page.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Request {
    /// Starts a run of the text of a plan, or of a seed. The answer is the plan.
    Open {
        plan: String,
        #[serde(default)]
        traced: bool,
    },
    /// Adds actions as the next steps. The answer is the plan, with their time.
    Act(Vec<String>),
    /// Continues the run. The answer is a frame.
    Advance { until: u64, pace: Pace },
    /// Rehearses the backup in the file of the request. The answer is the report as a page.
    Rehearse(Box<rehearsal::Options>),
}

/// The state of the lab: at most one run.
#[derive(Default)]
pub struct Lab {
    run: Option<LiveRun>,
}

impl Lab {
    /// Carries out a request. If that fails, the answer has a sentence in the field `error`.
    /// Only a rehearsal uses `file`, and reports its `progress` from 0 to 1.
    pub fn answer(&mut self, request: &[u8], file: &[u8], progress: &mut dyn FnMut(f64)) -> String {
        let request = serde_json::from_slice(request).map_err(|error| error.to_string());
        let answer = request.and_then(|request| self.carry_out(request, file, progress));
        answer.unwrap_or_else(|error| json!({ "error": error }).to_string())
    }

    fn carry_out(
        &mut self,
        request: Request,
        file: &[u8],
        progress: &mut dyn FnMut(f64),
    ) -> Result<String, String> {
        const NO_RUN: &str = "the run is over: start it again";
        match request {
            Request::Open { plan, traced } => {
                let plan = read_plan(&plan)?;
                // The old run has to remove its planted fault before the new one plants its own.
                self.run = None;
                Ok(describe(self.run.insert(LiveRun::new(plan, traced)).plan(), 0))
            }
            Request::Act(actions) => {
                let run = self.run.as_mut().ok_or(NO_RUN)?;
                let at = run.add(&actions)?;
                Ok(describe(run.plan(), at))
            }
            Request::Advance { until, pace } => {
                let mut frame = self.run.as_mut().ok_or(NO_RUN)?.advance(until, pace);
                frame.verdict = self.run.take_if(|run| run.is_finished()).map(LiveRun::finish);
                serde_json::to_string(&frame).map_err(|error| error.to_string())
            }
            Request::Rehearse(options) => {
                let report = rehearsal::rehearse(file, &options, progress)?;
                Ok(json!({ "page": report.page() }).to_string())
            }
        }
    }
}

/// Reads the text of a plan, or generates the plan of a seed.
fn read_plan(text: &str) -> Result<Plan, String> {
    let text = text.trim_start_matches('\u{feff}');
    let text = text.trim().parse().map_or(text.to_owned(), |seed| generate(seed).to_string());
    let plan = text.parse::<Plan>().map_err(|error| error.to_string())?;
    match plan.options.clients {
        0..=CLIENTS_MAX => Ok(plan),
        clients => Err(format!("clients {clients}: the lab runs at most {CLIENTS_MAX}")),
    }
}

fn describe(plan: &Plan, at: u64) -> String {
    json!({ "plan": short_text(plan), "at": at }).to_string()
}

/// Returns the text of a plan without the options that have their default.
fn short_text(plan: &Plan) -> String {
    let (text, defaults) = (plan.to_string(), crate::plan::Options::default().to_string());
    let is_needed = |line: &&str| defaults.lines().all(|default| default != *line);
    text.lines().filter(is_needed).collect::<Vec<_>>().join("\n")
}

/// Returns the link that replays a plan in the lab at `url`. It opens shortly before the violation,
/// if there is one.
pub fn link(url: &str, plan: &Plan, violated_at: Option<Duration>) -> String {
    let page = url.split_once('#').map_or(url, |(page, _)| page);
    let plan = short_text(plan).replace(' ', "+").replace('\n', ";");
    let time = violated_at.map(|at| format!("&t={}", at.saturating_sub(LEAD_IN).as_secs()));
    format!("{page}#plan={plan}{}", time.unwrap_or_default())
}
