//! Tests of the result for each recipient of a letter, and of attempts for some of them.

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::*;

/// A notifier with a mail server that rejects `unknown@` and defers `full@`.
struct Bench {
    notifier: Notifier,
    vault: Vault,
    /// The recipients that the mail server was asked for.
    asked: Arc<Mutex<Vec<String>>>,
}

impl Bench {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let asked = Arc::new(Mutex::new(Vec::new()));
        tokio::spawn(serve_mail(listener, Arc::clone(&asked)));
        let [host, from] = ["127.0.0.1", "cron@a.test"].map(str::to_owned);
        let mail = Some(MailConfig { host, port, from, ..MailConfig::default() });
        let ((calls, _), (answers, _)) = (mpsc::channel(1), mpsc::channel(1));
        let (server, node, vault) =
            (NodeName::new("s1").unwrap(), Client::new(calls), Vault::draw());
        let notifier = Notifier::of_server(
            server,
            mail,
            Some(vault.clone()),
            node,
            answers,
            Handle::current(),
        );
        Self { notifier: notifier.unwrap(), vault, asked }
    }

    /// Makes one attempt, for the recipient `only` if there is one. Returns the recipients that the
    /// mail server was asked for, and those that did not get the letter.
    async fn send(&self, channel: &str, to: &str, only: &str) -> (String, Vec<RecipientError>) {
        let rule = Arc::new(Notify {
            on: Vec::new(),
            jobs: Vec::new(),
            labels: Vec::new(),
            channel: channel.to_owned(),
            settings: settings(&[("to", to)]).into(),
            gap: Duration::ZERO,
            after_failures: None,
        });
        let notices = vec![notice("a", Occasion::Failure, "")];
        let mut outgoing = OutgoingMessage::new(&State::default(), "ops", &rule, notices);
        outgoing.secrets.insert("to".to_owned(), self.vault.close("to", "ada@a.test, full@a.test"));
        if !only.is_empty() {
            outgoing.remaining.insert(outgoing.notices[0].id(), vec![only.to_owned()]);
        }
        let mut result = self.notifier.attempt(&outgoing).await;
        assert_eq!((result.error.as_str(), result.sent.len()), ("", 1));
        (std::mem::take(&mut *self.asked.lock().unwrap()).join(" "), result.sent.remove(0).errors)
    }
}

async fn serve_mail(listener: TcpListener, asked: Arc<Mutex<Vec<String>>>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let (read, mut write) = stream.split();
        let (mut lines, mut answer) = (BufReader::new(read).lines(), "220 mx\r\n");
        while write.write_all(answer.as_bytes()).await.is_ok()
            && let Ok(Some(line)) = lines.next_line().await
        {
            let to = line.strip_prefix("RCPT TO:<").and_then(|to| to.split('@').next());
            asked.lock().unwrap().extend(to.map(str::to_owned));
            answer = match (line.split(' ').next().unwrap(), to) {
                (_, Some("unknown")) => "550 no such user\r\n",
                (_, Some("full")) => "452 the mailbox of full is full\r\n",
                ("DATA", _) => "354 go on\r\n",
                ("EHLO" | "MAIL" | "RCPT" | "QUIT" | ".", _) => "250 ok\r\n",
                _ => "",
            };
        }
    }
}

fn names(errors: &[RecipientError]) -> Vec<(&str, bool)> {
    errors.iter().map(|error| (error.recipient.as_str(), error.is_final)).collect()
}

#[tokio::test]
async fn result_names_deferred_and_rejected_recipients_and_a_retry_has_only_its_own() {
    let bench = Bench::start().await;
    let to = "unknown@a.test, no address, full@a.test, Ada <ada@a.test>";
    let (asked, errors) = bench.send("mail", to, "").await;
    assert_eq!(asked, "unknown full ada");
    let right = [("no address", true), ("unknown@a.test", true), ("full@a.test", false)];
    assert_eq!(names(&errors), right);
    let (asked, errors) = bench.send("mail", to, "full@a.test").await;
    assert_eq!((asked.as_str(), names(&errors)), ("full", vec![("full@a.test", false)]));
    assert_eq!(bench.send("mail", to, "ada@a.test").await, ("ada".to_owned(), Vec::new()));
}

#[tokio::test]
async fn deferred_mail_is_given_up_if_its_rule_has_lost_the_recipient() {
    let bench = Bench::start().await;
    for channel in ["mail", "webhook"] {
        let (asked, errors) = bench.send(channel, "ada@a.test", "full@a.test").await;
        assert_eq!((asked.as_str(), names(&errors)), ("", vec![("full@a.test", true)]));
    }
}

#[tokio::test]
async fn address_from_a_secret_is_retried_but_stays_out_of_the_result() {
    let bench = Bench::start().await;
    let (_, errors) = bench.send("mail", "${secret:to}", "").await;
    assert!(!errors[0].to_string().contains("full"), "{errors:?}");
    let again = bench.send("mail", "${secret:to}", &errors[0].recipient).await;
    assert_eq!(again, ("full".to_owned(), errors));
}
