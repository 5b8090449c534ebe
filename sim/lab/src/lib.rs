//! The simulator's side of the lab, a page on which readers break a cluster: [`Lab`] answers the
//! requests of the page in `page/`, and `exports` offers it to browsers.
//!
//! Requests and answers are JSON. Times are microseconds since the start of the run.

#[cfg(target_arch = "wasm32")]
mod exports;

use cronclave_sim_engine::live_run::{LiveRun, Pace};
use cronclave_sim_engine::plan::{Plan, generate};
use serde::Deserialize;
use serde_json::json;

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
    Rehearse(Box<cronclave_rehearse::Options>),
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
                let report = cronclave_rehearse::rehearse(file, &options, progress)?;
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
    json!({ "plan": plan.short_text(), "at": at }).to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn ask(lab: &mut Lab, request: &Value) -> Value {
        let answer = lab.answer(request.to_string().as_bytes(), &[], &mut |_| {});
        serde_json::from_str(&answer).unwrap()
    }

    #[test]
    fn run_takes_a_new_step_and_ends_with_a_verdict() {
        let mut lab = Lab::default();
        let advance = json!({ "advance": { "until": 1_000_000_000, "pace": "skip" } });
        assert_eq!(ask(&mut lab, &advance)["error"], "the run is over: start it again");
        ask(&mut lab, &json!({ "open": { "plan": "plan 1\nservers 3\nagents 0\nt=10 end" } }));
        let plan = ask(&mut lab, &json!({ "act": ["pause n1"] }));
        assert!(plan["plan"].as_str().unwrap().contains("t=0.001 pause n1"), "{plan}");
        let mut verdicts = (0..1_000).map(|_| ask(&mut lab, &advance)["verdict"].take());
        let verdict = verdicts.find(|verdict| !verdict.is_null()).unwrap();
        assert_eq!(verdict["violations"], json!([]));
        assert!(verdict["comparisons"].as_u64() > Some(0), "{verdict}");
    }
}
