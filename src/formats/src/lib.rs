//! The files and texts that people write and read: YAML, JSON, jobs, time zone rules.
//!
//! | module | contents |
//! |---|---|
//! | [`cluster_file`] | the format of files with the jobs and settings of a cluster |
//! | [`channels`] | the channels of notification rules, and their settings |
//! | [`job_definition`] | converts a job of the API to the form in which users write it |
//! | [`job_source`] | the YAML text of a job: short forms, and the text of its author |
//! | [`job_excerpts`] | finds the text of each job in a file with several |
//! | [`job_merge`] | merges two edits of the text of a job |
//! | [`job_errors`] | finds all errors of a job, not only the first |
//! | [`failure_cause`] | reads the cause out of the reason of a failed workflow |
//! | [`job_parts`] | finds the steps and parameters of a job |
//! | [`job_remarks`] | finds the line that an error of a job is about |
//! | [`job_warnings`] | finds the parts of a job that have no effect, or another than it seems |
//! | [`job_schema`], [`value_schemas`] | JSON Schemas for editors |
//! | [`yaml_outline`] | the positions of values and comments in YAML |
//! | [`yaml_edit`] | changes of a YAML text that keep its comments |
//! | [`yaml`] | reads YAML, and keeps values as they are written |
//! | [`json`] | finds repeated keys in JSON |
//! | [`report_csv`] | writes the report of a period for spreadsheets |
//! | [`zoneinfo`] | reads time zone rules from a folder |
//! | [`secret_mask`] | finds and hides the values of secrets in outputs and other texts |
//! | [`setting_values`] | the error for an unknown value of a setting, and the mask for secrets |
//! | [`wording`] | singular and plural, and other wording that crates share |

pub mod channels;
pub mod cluster_file;
pub mod failure_cause;
pub mod job_definition;
pub mod job_errors;
pub mod job_excerpts;
pub mod job_merge;
pub mod job_parts;
pub mod job_remarks;
pub mod job_schema;
pub mod job_source;
pub mod job_warnings;
pub mod json;
pub mod report_csv;
pub mod secret_mask;
pub mod setting_values;
pub mod value_schemas;
pub mod wording;
pub mod yaml;
pub mod yaml_edit;
pub mod yaml_outline;
pub mod zoneinfo;
