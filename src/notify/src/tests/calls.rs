//! Tests of the errors of called jobs in the notifications of their callers.

use cronclave_jobs::model::json::parse_job;

use super::*;

const REASON: &str = "step s has failed: run 6-1 of job pay: failed: no bonus";

fn rule(channel: &str, jobs: &str, of: &[(&str, &str)]) -> Notify {
    Notify {
        on: Vec::new(),
        jobs: vec![jobs.to_owned()],
        labels: Vec::new(),
        channel: channel.to_owned(),
        settings: settings(of).into(),
        gap: Duration::ZERO,
        after_failures: None,
    }
}

#[test]
fn error_of_a_called_job_goes_only_to_the_recipients_of_that_job() {
    let job = br#"{"name":"pay","command":"pay","owner_email":"hr@example.com"}"#;
    let spec = Arc::new(parse_job(job, &|_| Ok(())).unwrap());
    for (rule, caller, is_shown) in [
        (rule("slack", "*", &[]), "web", true),
        (rule("slack", "web*", &[]), "web", false),
        (rule("mail", "*", &[("to", "ops@example.com")]), "web", true),
        (rule("mail", "*", &[]), "web", false),
        (rule("mail", "*", &[]), "hr", true),
    ] {
        let mut notices = [notice(caller, Occasion::Failure, REASON)];
        called_jobs::hide(&rule, &|_| Some(Arc::clone(&spec)), &mut notices, &mut None);
        let right = if is_shown { REASON } else { REASON.trim_end_matches(": no bonus") };
        assert_eq!(notices[0].reason, right, "{rule:?} for {caller}");
    }
}

#[tokio::test]
async fn message_names_a_called_job_that_it_does_not_know_without_its_error() {
    let (url, got) = serve().await;
    let ((calls, _), (answers, _)) = (mpsc::channel(1), mpsc::channel(1));
    let (server, node) = (NodeName::new("s1").unwrap(), Client::new(calls));
    let notifier = Notifier::of_server(server, None, None, node, answers, Handle::current());
    let rule = Arc::new(rule("webhook", "*", &[("url", &format!("{url}/yes"))]));
    let notices = vec![notice("web", Occasion::Failure, REASON)];
    let outgoing = OutgoingMessage::new(&State::default(), "ops", &rule, notices);
    notifier.unwrap().send(&outgoing).await.unwrap();
    let body = got.lock().unwrap()[0].2.clone();
    assert!(body.contains("job pay") && !body.contains("bonus"), "{body}");
}
