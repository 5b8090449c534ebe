//! Tests of templates, and of the length and form of chat messages.

use super::*;

#[test]
#[ignore = "needs a server: make test-services"]
fn templates_give_what_go_gives() {
    let file = std::env::var("CRONCLAVE_TEST_TEMPLATES").expect("make test-services names it");
    // The run of tests/services/templates.go.
    let start = Wall::from_micros(1_770_131_045_120_300);
    let (started, at) = (Some(start), start + Duration::from_micros(33_723_504_200));
    let notice = Arc::new(Notice { started, at, ..failed().first().clone() });
    let output = "a <b> & \"c\" 'd'=e/f+~*\\\t\x1b[0m \u{e4}\u{20ac}\u{1f600}\n";
    let mut message = Message::new("s1", &[notice], output.to_owned());
    message.style = Style::Dkron;
    let lines = std::fs::read_to_string(file).unwrap();
    let differences = lines.lines().filter_map(|line| {
        let (template, right): (String, Option<String>) = serde_json::from_str(line).unwrap();
        let found = check_template(&template).and_then(|()| message.fill(&template));
        (found.clone().ok() != right).then(|| format!("{template}\n  {found:?}\n{right:?}\n"))
    });
    let differences: String = differences.collect();
    assert!(!lines.is_empty() && differences.is_empty(), "{differences}");
}

#[test]
fn a_template_is_checked_in_all_branches_and_has_limits() {
    let nested = |depth| format!("{}1{}", "(print ".repeat(depth), ")".repeat(depth));
    let endless = format!("{{{{define `a`}}}}{{{{{}}}}}", nested(39));
    for (template, error) in [
        ("{{if false}}\n{{.Jobname}}{{end}}", "line 2: there is no field or method Jobname"),
        ("{{if eq .Success `true`}}{{.Output.Unix}}{{end}}", "Unix does not fit"),
        (&format!("{{{{if 1}}}}{}", "{{else if 1}}".repeat(101)), "more than 100 times else"),
        (&format!("{{{{if 1}}}}{}{{{{end}}}}", "{{else if 1}}".repeat(100)), "nested more"),
        (&format!("{{{{printf `{}`}}}}", "%d".repeat(101)), "more than 100 verbs"),
        ("{{range 1000000}}{{end}}", "budget"),
        ("{{range 9000}}{{1}}{{2}}{{end}}", "more than 10000 steps"),
        ("{{$a := `a`}}{{range 25}}{{$a = print $a $a}}{{end}}", "longer than 1024 KiB"),
        ("{{range 20}}{{printf `%60000d` 1}}{{end}}", "longer than 1024 KiB"),
        (&(endless + "{{template `a`}}{{end}}{{template `a`}}"), "recursion"),
        (&format!("{{{{{}}}}}", nested(41)), "nested more than 40"),
        (&format!("{{{{.Due{}}}}}", ".UTC".repeat(8)), "more than 8 names"),
    ] {
        let found = check_template(template).unwrap_err();
        assert!(found.contains(error), "{template}: {found}");
    }
    let template = "{{.FinishedAt.Sub .StartTime}} {{json .Due}} {{slice .JobName 4 500}}";
    assert_eq!(check_template(template), Ok(()));
    assert_eq!(failed().fill(template).unwrap(), "9s \"1970-01-01T00:01:00Z\" up");
}

#[test]
fn a_chat_message_keeps_the_last_lines_and_links_to_the_run() {
    let output = format!("{}disk full\n", "<\u{e4}>\n".repeat(2_000));
    let mut message = Message::new("s1", &[notice("backup", Occasion::Failure, "")], output);
    message.page = Some("https://cron.example/".to_owned());
    let link = "https://cron.example/jobs/backup/runs/7-1";
    let sent = |channel, body| {
        let call = channel::call(channel, &settings(&[("body", body)]), &message).unwrap();
        serde_json::from_str::<Value>(&call.body).unwrap()
    };
    for (channel, body, key, most) in [
        ("discord", "", "content", 2_000),
        ("discord", "{{.Link}} ```{{.Output}}```", "content", 2_000),
        ("slack", "", "text", 4_000),
    ] {
        let text = sent(channel, body)[key].as_str().unwrap().to_owned();
        assert!((most / 2..=most).contains(&text.len()), "{channel}: {}", text.len());
        assert!(text.ends_with("disk full\n```") && text.contains(link), "{text}");
    }
    let card = &sent("teams", "")["attachments"][0]["content"];
    let line = |at: usize| card["body"][at]["inlines"][0]["text"].as_str().unwrap_or_default();
    assert!(line(1).starts_with("backup failed on n2") && card.to_string().len() < 28_000);
    assert_eq!([2, 100, 101].map(line), ["...", "disk full", ""]);
    assert_eq!(card["actions"][0]["url"], link);
}

#[tokio::test]
async fn result_names_the_messages_that_were_sent_beside_one_that_failed() {
    let (url, got) = serve().await;
    let ((calls, _), (answers, mut heard)) = (mpsc::channel(1), mpsc::channel(4));
    let (server, node) = (NodeName::new("s1").unwrap(), Client::new(calls));
    let notifier =
        Notifier::of_server(server, None, None, node, answers, Handle::current()).unwrap();
    let rule = Arc::new(Notify {
        on: Vec::new(),
        jobs: Vec::new(),
        labels: Vec::new(),
        channel: "cronitor".to_owned(),
        settings: settings(&[("url", &url)]).into(),
        gap: Duration::ZERO,
        after_failures: None,
    });
    let late = notice("b", Occasion::Late, "");
    let all = vec![notice("no", Occasion::Failure, ""), Arc::clone(&late)];
    notifier.tell(OutgoingMessage::new(&State::default(), "ops", &rule, all));
    let Some(Input::Delivery(result)) = heard.recv().await else { panic!() };
    assert!(result.error.contains("403"), "{result:?}");
    assert_eq!(result.sent, [SentMessage::new(&[late], Vec::new())]);
    let count = |path| got.lock().unwrap().iter().filter(|it| it.0.starts_with(path)).count();
    assert_eq!(["/b?", "/no?"].map(count), [1, 1]);
}

#[test]
fn message_has_no_control_codes() {
    let output = "\x1b[31mred\x1b[0m\ta\r\n10%\r99%\n\x1b]0;no end\n\u{9b}b\x00\x07 \u{e4}\n";
    let notice = notice("a", Occasion::Failure, "\x1b[1mno\nspace");
    let message = Message::plain("s1", &[notice], output);
    assert_eq!(message.output, "red\ta\n99%\n\nb \u{e4}\n");
    assert_eq!(message.title(), "a failed: no space");
}

#[test]
fn reason_of_a_workflow_is_one_sentence() {
    let stored = "step a has failed: run 6-1 of job load: failed: step b has failed: exit code 3";
    let paused = "the job is paused, since a run has failed (pause_after_failures): ";
    for head in ["", "3 failures in a row: ", paused] {
        let notice = notice("a", Occasion::Failure, &format!("{head}{stored}"));
        let title = format!("a failed: {head}step b of job load has failed: exit code 3");
        assert_eq!(Message::plain("s1", &[notice], "").title(), title);
    }
}

/// Returns the JSON for a channel about a run whose reason and output are `text`.
fn sent(channel: &str, template: &str, text: &str) -> Value {
    let message = Message::plain("s1", &[notice("_a_", Occasion::Failure, text)], text);
    let of = settings(&[("url", "http://a"), ("body", template)]);
    serde_json::from_str(&channel::call(channel, &of, &message).unwrap().body).unwrap()
}

#[test]
fn texts_of_a_job_are_code_in_chats_and_escaped_for_pagers() {
    for (channel, key, title) in [
        ("slack", "text", "*_a_ failed*: `''' @all &lt;!here&gt;`"),
        ("mattermost", "text", "**\\_a\\_ failed**: `''' @all <!here>`"),
        ("discord", "content", "**\\_a\\_ failed**: `''' @all <!here>`"),
    ] {
        let text = sent(channel, "", "``` @all <!here>")[key].as_str().unwrap().to_owned();
        assert_eq!((text.lines().next(), text.matches("```").count()), (Some(title), 2));
    }
    let card = sent("teams", "", "[a](b) {{{DATE(c)}}").to_string();
    assert!(card.contains("[a](b)") && !card.contains("\"TextBlock\"") && !card.contains("{{"));
    let alert = sent("opsgenie", "", "<a href=b>").to_string();
    assert_eq!((alert.matches("&lt;a href=b&gt;").count(), alert.contains('<')), (3, false));
}

#[test]
fn template_is_markup_but_its_fields_are_not() {
    let template = "@ops [log](c) {{.Title}} {{.Reason}} {{.Report}} {{.Output}}";
    let text = "``` @all <!here> <http://a|b> [a](b) [a]: b ada@example.com";
    for (channel, markup) in [
        ("slack", &["`", "<"][..]),
        ("mattermost", &["`", "<", "@all", "[a](", "[a]:"]),
        ("discord", &["`", "<!", "<http", "@all", "[a](", "[a]:"]),
        ("teams", &["`", "<!", "[a](", "[a]:"]),
    ] {
        let sent = sent(channel, template, text);
        let block = &sent["attachments"][0]["content"]["body"][1];
        let found = if channel == "teams" { block } else { &sent }.to_string();
        assert!(found.contains("@ops [log](c)") && found.contains("ada@example.com"), "{found}");
        assert!(!markup.iter().any(|it| found.contains(it)), "{channel}: {found}");
    }
}
