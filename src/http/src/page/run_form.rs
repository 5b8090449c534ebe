//! The dialog that runs a job, with parameters or for an earlier day: [`RunForm`].

use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::options::parameters::{Param, ParamType};
use cronclave_jobs::model::run_values::Datum;
use cronclave_schedule::Zone;

use super::formatting::Moment;

pub(super) struct RunForm {
    pub(super) fields: Vec<Field>,
    /// The type of the input for the time that the run is for; `None` for a child job.
    pub(super) time: Option<&'static str>,
    pub(super) zone: String,
}

/// The input for a parameter.
pub(super) struct Field {
    pub(super) name: String,
    pub(super) is_required: bool,
    pub(super) is_list: bool,
    /// The type of the input element; empty for a text of several lines.
    pub(super) kind: &'static str,
    /// The default as text.
    pub(super) value: String,
    /// The values to choose from; empty if any can be typed.
    pub(super) choices: Vec<String>,
    pub(super) help: String,
}

impl RunForm {
    /// Returns the form for a job whose next scheduled times are `next`.
    pub(super) fn new(spec: &JobSpec, zone: &Zone, next: &[Moment]) -> Self {
        let day = |at: &Moment| zone.local(at.0).date_naive();
        let is_daily = next.windows(2).all(|pair| day(&pair[0]) != day(&pair[1]));
        Self {
            fields: spec.rules().params.iter().map(|(name, it)| Field::new(name, it)).collect(),
            time: (!spec.is_child()).then_some(if is_daily { "date" } else { "datetime-local" }),
            zone: zone.to_string(),
        }
    }
}

impl Field {
    fn new(name: &str, param: &Param) -> Self {
        let is_list = param.kind == ParamType::List;
        let value = param.default.as_ref().map(|default| match default.value().as_array() {
            Some(all) => all.iter().map(|it| Datum::from(it).text()).collect::<Vec<_>>().join("\n"),
            None => default.text(),
        });
        let value = value.unwrap_or_default();
        let (kind, unit) = match param.kind {
            ParamType::List => ("", " lines"),
            ParamType::Integer => ("number", ""),
            ParamType::Date => ("date", ""),
            ParamType::Text | ParamType::Boolean | ParamType::Choice | _ => {
                (if value.contains('\n') { "" } else { "text" }, " characters")
            }
        };
        let help = [
            Some(param.description.clone()).filter(|text| !text.is_empty()),
            is_list.then(|| "One per line".to_owned()),
            (is_list && !param.of.is_empty()).then(|| format!("Any of {}", param.of.join(", "))),
            param.min.map(|min| format!("At least {min}{unit}")),
            param.max.map(|max| format!("At most {max}{unit}")),
            (!param.pattern.is_empty()).then(|| format!("Has to match {}", param.pattern)),
        ];
        let help: Vec<&str> = help.iter().flatten().map(|it| it.trim_end_matches('.')).collect();
        Self {
            name: name.to_owned(),
            is_required: param.default.is_none(),
            is_list,
            kind,
            value,
            choices: match param.kind == ParamType::Boolean {
                true => vec!["true".to_owned(), "false".to_owned()],
                false => param.of.iter().filter(|_| !is_list).cloned().collect(),
            },
            help: help.join(". "),
        }
    }
}
