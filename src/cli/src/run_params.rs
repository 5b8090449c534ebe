//! The flag `--param`, which gives values to the parameters of a job: [`RunParams`].

use clap::Args;
use cronclave_process::exit::ExitError;
use serde_json::{Map, Value};

/// The values of a job's parameters on the command line.
#[derive(Clone, Debug, Args)]
pub(crate) struct RunParams {
    /// Value of a parameter of the job; a list has commas or is JSON; repeatable
    #[arg(long = "param", short = 'p', value_name = "NAME=VALUE")]
    params: Vec<String>,
}

impl RunParams {
    /// Returns the field `params` of a request, or `None` without any values.
    ///
    /// # Errors
    /// If a value has no name, or a name is given twice.
    pub(super) fn field(&self) -> Result<Option<Value>, ExitError> {
        let mut all = Map::new();
        for text in &self.params {
            let wrong = |why| ExitError::Usage(format!("--param {text:?} is not valid: {why}"));
            let (name, value) = text.split_once('=').ok_or_else(|| wrong("expected NAME=VALUE"))?;
            if all.insert(name.to_owned(), value.into()).is_some() {
                return Err(wrong("this parameter is given twice; write a list with commas"));
            }
        }
        Ok((!all.is_empty()).then_some(Value::Object(all)))
    }
}

/// Reads the values of `--result`.
pub(super) fn results(result: &[String]) -> Result<Value, ExitError> {
    let wrong = |it| ExitError::Usage(format!("--result {it:?} is not valid: write NAME=VALUE"));
    let results = result.iter().map(|it| it.split_once('=').ok_or_else(|| wrong(it)));
    results.collect()
}
