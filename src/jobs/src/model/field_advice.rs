//! The right form for fields that people know from Dagu, Kestra, GitHub Actions and Kubernetes.

/// Unknown fields in lower case and without `_` and `-`, with what to write instead.
const FOR_NAMES: &[(&str, &str)] = &[
    ("active enable enabled pause paused suspend suspended", "to stop a job, write disabled: true"),
    ("user runas runasuser username", "write user beside command, or su in executor_config"),
    ("tz timezone zone", "write timezone"),
    ("args arguments", "write the arguments in command"),
    ("cmd commands exec run script", "write command"),
    ("cron crontab interval on schedules trigger triggers", "write schedule, or hook"),
    (
        "attempts backofflimit maxattempts maxretries retry retrypolicy",
        "write retries: 3 and retry_backoff: 1m",
    ),
    ("activedeadlineseconds timeoutminutes timeoutsec timeoutseconds", "write timeout: 30m"),
    ("catchup catchupwindow startingdeadlineseconds", "write misfire and misfire_grace"),
    (
        "concurrencypolicy maxactiveruns overlappolicy",
        "write concurrency: forbid, queue or replace",
    ),
    ("maxactivesteps parallelism", "write at_once for items and nodes, or set a limit for a label"),
    ("dir directory workdir workingdir workingdirectory", "write cwd"),
    ("environment variables vars", "write env"),
    ("dotenv envfile", "write env, or read the file in command"),
    ("after depends dependson needs", "write parents"),
    ("dependentjobs", "write parents in the jobs that run after this one"),
    (
        "host hosts node nodes nodeselector runson workerselector",
        "select nodes with tags, and their number with nodes: 1 or nodes: all",
    ),
    ("inputs parameters", "write params"),
    ("outputs", "write results in a step"),
    ("jobs tasks", "write steps"),
    ("allowfailure continueon continueonerror mayfail", "it belongs in a step, as may_fail: true"),
    ("foreach matrix parallel strategy", "write for_each in a step"),
    ("if precondition preconditions runif when", "write if in a step"),
    ("errors finally handleron", "write a step with run_on: failure or always"),
    ("email mailon mailto notifications notify", "write owner_email, or use cronclave notify"),
    ("apiversion jobtemplate", "a CronJob needs cronclave import kubernetes"),
    ("next status", "only the cluster sets it"),
];

/// Known fields, with the form of their values.
const FOR_VALUES: [(&str, &str); 8] = [
    ("command", "write the program and its arguments as one text"),
    ("concurrency", "write allow, forbid, queue or replace"),
    ("env", "write env: { NAME: value }"),
    ("headers", "write headers: { Name: value }"),
    ("if", "write if: { result: STEP.NAME, is: VALUE }"),
    ("params", "write params: { name: default }"),
    ("schedule", "write a text such as \"30 2 * * *\", or a list of them"),
    ("tags", "tags: { role: web } selects nodes, and labels: { team: ops } groups jobs"),
];

/// Returns what to write instead of an unknown field.
pub fn for_name(field: &str) -> Option<&'static str> {
    let field = field.to_lowercase().replace(['_', '-'], "");
    FOR_NAMES.iter().find(|(names, _)| names.split(' ').any(|it| it == field)).map(|it| it.1)
}

/// Returns the right form of a field whose value has another type.
pub(super) fn for_value(field: &str) -> Option<&'static str> {
    let field = field.strip_prefix("executor_config.").unwrap_or(field);
    FOR_VALUES.iter().find(|(name, _)| *name == field).map(|it| it.1)
}
