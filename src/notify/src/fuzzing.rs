//! Templates of notifications, for the fuzz target `templates`.

use std::sync::Arc;

use cronclave_base::time::Wall;
use cronclave_jobs::model::notifications::{Notice, Occasion};
use cronclave_schedule::id::{ExecutionId, JobName};

use super::message::{Message, check};

/// Uses `bytes` as a template, and as the output of a run. No template may panic or run for ever,
/// and an output has to stay text, whatever it contains.
pub fn fuzz_template(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let notice = Notice {
        occasion: Occasion::ALL[bytes.len() % Occasion::ALL.len()],
        job: JobName::new("fuzz").expect("fuzz is a valid name"),
        execution: ExecutionId::default(),
        at: Wall::from_secs(70),
        due: Wall::from_secs(60),
        started: Some(Wall::from_secs(61)),
        node: "n2".to_owned(),
        reason: "exit code 3".to_owned(),
        owner_email: String::new(),
        event: None,
    };
    let message = Message::new("n1", &[Arc::new(notice)], text.to_string());
    for error in [check(&text).err(), message.fill(&text).err()].into_iter().flatten() {
        assert!(!error.is_empty(), "a template is rejected without a reason");
    }
    assert_eq!(message.fill("{{.Output}}").as_ref(), Ok(&message.output));
    let json = message.fill("{{json .Output}}").expect("the template is valid");
    assert_eq!(serde_json::from_str::<String>(&json).ok(), Some(message.output));
}
