//! Runs a program with planted faults under limits of time and memory: [`Program`].

use std::ffi::OsString;
use std::io::Read as _;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use super::build::failed_at;
use super::{RunSummary, Subject};

/// The environment variable that names the planted fault for a program that reads no plan.
pub(crate) const VARIABLE: &str = "CRONCLAVE_FAULT";

/// The environment variable that names the planted fault in openraft.
pub(super) const OPENRAFT_VARIABLE: &str = "CRONCLAVE_OPENRAFT_FAULT";

/// A run that takes longer than this hangs, and is ended.
const RUN_MAX: Duration = Duration::from_secs(300);

/// How often a run is looked at whether it is over.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// Stands in for a checker when a run crashes before any checker can report something.
pub const CRASH: &str = "crash";

/// Stands in for a checker when a run does not end.
pub const HANG: &str = "hang";

/// A simulator, test program or fuzz target that runs as a process of its own.
#[derive(Clone, Debug)]
pub struct Program {
    path: PathBuf,
    /// The arguments that come before those of each run.
    arguments: Vec<OsString>,
    /// Variables of its environment, with their values.
    variables: Vec<(&'static str, String)>,
    /// A run that takes longer hangs, and is ended.
    run_max: Duration,
    /// How much address space a run may take, in KiB.
    memory_kb: Option<u64>,
}

impl Program {
    /// The program in this file.
    pub fn new(path: PathBuf) -> Self {
        Self {
            path,
            arguments: Vec::new(),
            variables: Vec::new(),
            run_max: RUN_MAX,
            memory_kb: None,
        }
    }

    /// Returns the running program.
    pub(super) fn current() -> Result<Self, String> {
        std::env::current_exe().map(Self::new).map_err(|error| error.to_string())
    }

    /// Runs it with this variable in its environment.
    #[must_use]
    pub fn with_variable(mut self, name: &'static str, value: String) -> Self {
        self.variables.push((name, value));
        self
    }

    /// Names this fault in its environment.
    pub(crate) fn with_fault(self, fault: Subject) -> Self {
        match fault {
            Subject::Control => self,
            Subject::Mutant(_) => self.with_variable(VARIABLE, fault.name().to_owned()),
            Subject::Openraft(_) => self.with_variable(OPENRAFT_VARIABLE, fault.name().to_owned()),
        }
    }

    /// Passes these arguments before those of each run.
    pub(super) fn with_arguments<'a>(self, arguments: impl IntoIterator<Item = &'a str>) -> Self {
        Self { arguments: arguments.into_iter().map(OsString::from).collect(), ..self }
    }

    /// Ends runs that take longer than `run_max`.
    pub(super) fn with_time_limit(self, run_max: Duration) -> Self {
        Self { run_max, ..self }
    }

    /// Ends runs that take longer than `run_max`, or more than `memory_kb` of address space.
    #[must_use]
    pub fn with_limits(self, run_max: Duration, memory_kb: u64) -> Self {
        Self { run_max, memory_kb: Some(memory_kb), ..self }
    }

    /// Runs a seed.
    ///
    /// # Errors
    /// If it cannot be run at all.
    pub fn run(&self, seed: u64) -> Result<RunSummary, String> {
        self.run_with(&[OsString::from("run"), OsString::from(seed.to_string())])
    }

    /// Replays a plan.
    ///
    /// # Errors
    /// If it cannot be run at all.
    pub fn replay(&self, plan: PathBuf) -> Result<RunSummary, String> {
        self.run_with(&[OsString::from("replay"), plan.into_os_string()])
    }

    /// Runs it with these arguments, and judges its exit code and what it prints.
    ///
    /// # Errors
    /// If it cannot be run at all.
    pub fn run_with(&self, arguments: &[OsString]) -> Result<RunSummary, String> {
        let (status, said) = self.output(arguments)?;
        judge(status, &said)
    }

    /// Runs it with these arguments. Returns how it has ended, and both of its output streams.
    pub(super) fn output(&self, arguments: &[OsString]) -> Result<(Exit, String), String> {
        let failed = &failed_at(&self.path);
        let mut command = match self.memory_kb {
            None => Command::new(&self.path),
            // Limits are inherited, and only a shell can set them without unsafe code.
            Some(kb) => {
                let mut shell = Command::new("sh");
                let limited = format!("ulimit -v {kb}; ulimit -c 0; exec \"$0\" \"$@\"");
                shell.args(["-c", &limited]).arg(&self.path);
                shell
            }
        };
        let (mut output, writer) = std::io::pipe().map_err(failed)?;
        let mut child = command
            .args(&self.arguments)
            .args(arguments)
            .envs(self.variables.clone())
            .stdin(Stdio::null())
            .stdout(writer.try_clone().map_err(failed)?)
            .stderr(writer)
            .spawn()
            .map_err(failed)?;
        // The command holds the pipe open, so the reader would never reach its end.
        drop(command);
        // Read beside the waiting: a full pipe would stop it.
        let reader = thread::spawn(move || {
            let mut said = Vec::new();
            let read = output.read_to_end(&mut said);
            read.map(|_| said)
        });
        let status = wait(&mut child, self.run_max).map_err(failed)?;
        let said = reader.join().map_err(|_| "its output could not be read".to_owned())?;
        let said = String::from_utf8_lossy(&said.map_err(failed)?).into_owned();
        Ok((status.map(|status| status.code()), said))
    }
}

/// The exit code of a run. It is `Some(None)` after a signal, and `None` if the run hung.
type Exit = Option<Option<i32>>;

/// Waits for the end of a run, and ends it when it takes too long: `None`.
fn wait(child: &mut Child, run_max: Duration) -> std::io::Result<Option<ExitStatus>> {
    let until = Instant::now() + run_max;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        if Instant::now() >= until {
            child.kill()?;
            child.wait()?;
            return Ok(None);
        }
        thread::sleep(LOOK_EVERY);
    }
}

/// What a run came to, by its exit code and what it printed. The codes: 0 green, 127 a crash, 128
/// no progress, 129 a violation.
fn judge(code: Exit, said: &str) -> Result<RunSummary, String> {
    let mut violated: Vec<String> = said
        .lines()
        .filter_map(|line| line.strip_prefix("violated ")?.split_once(": "))
        .map(|(checker, _)| checker.to_owned())
        .collect();
    violated.sort();
    violated.dedup();
    match code {
        Some(Some(0)) if violated.is_empty() => {}
        Some(Some(0)) => return Err("it exits with 0 and says that something is violated".into()),
        Some(Some(128 | 129)) if violated.is_empty() => {
            return Err("it exits with a violation and does not say which".to_owned());
        }
        Some(Some(128 | 129)) => {}
        Some(Some(127) | None) => violated.push(CRASH.to_owned()),
        // A panic that nobody took for a crash of the simulated node.
        Some(Some(101)) => violated.push(CRASH.to_owned()),
        Some(Some(other)) => {
            let last = said.lines().last().unwrap_or_default();
            return Err(format!("it exits with {other}: {last}"));
        }
        None => violated.push(HANG.to_owned()),
    }
    let counts = said.lines().filter_map(|line| {
        let (count, situation) = line.trim_start().split_once(" times: ")?;
        Some((situation.to_owned(), count.parse().ok()?))
    });
    Ok(RunSummary { violated, counts: counts.collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violated(code: Exit, said: &str) -> Vec<String> {
        judge(code, said).unwrap().violated
    }

    #[test]
    fn a_run_is_judged_by_its_exit_code_and_its_last_lines() {
        assert_eq!(violated(Some(Some(0)), "all is well\n"), [""; 0]);
        let said = "t=1\nviolated log matching: a: b\nviolated durability: c\nreplay: run 7\n";
        assert_eq!(violated(Some(Some(129)), said), ["durability", "log matching"]);
        assert_eq!(violated(Some(Some(128)), "violated liveness: no leader"), ["liveness"]);
        assert_eq!(violated(Some(Some(127)), "violated no halt: n1"), ["no halt", CRASH]);
        assert_eq!(violated(Some(None), ""), [CRASH]);
        assert_eq!(violated(None, ""), [HANG]);
        let counts = judge(Some(Some(0)), "   2 comparisons by a\n  17 times: run late\n");
        assert_eq!(counts.unwrap().counts, [("run late".to_owned(), 17)].into());
    }

    #[test]
    fn a_run_that_contradicts_itself_proves_nothing() {
        assert!(judge(Some(Some(0)), "violated durability: c").is_err());
        assert!(judge(Some(Some(129)), "no line of that kind").is_err());
        assert!(judge(Some(Some(2)), "usage").is_err());
    }

    #[test]
    fn a_program_is_run_and_read() {
        // `echo` gets the arguments of a run and prints them, which violates nothing.
        let echo = Program::new(PathBuf::from("echo"));
        assert_eq!(echo.run(7).unwrap(), RunSummary::default());
        assert_eq!(echo.replay(PathBuf::from("a.plan")).unwrap(), RunSummary::default());
        assert!(Program::new(PathBuf::from("/no/such/program")).run(1).is_err());
    }

    #[test]
    fn a_run_that_takes_too_long_hangs() {
        let sleep = Program::new(PathBuf::from("sleep"));
        let sleep = sleep.with_limits(Duration::from_millis(50), 1_000_000);
        assert_eq!(sleep.run_with(&["60".into()]).unwrap().violated, [HANG]);
    }

    #[test]
    fn a_variable_reaches_a_run() {
        let shell = Program::new(PathBuf::from("sh")).with_variable("CODE", "127".to_owned());
        let summary = shell.run_with(&["-c".into(), "exit $CODE".into()]).unwrap();
        assert_eq!(summary.violated, [CRASH]);
    }
}
