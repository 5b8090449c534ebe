//! Tests of the executors that send messages. The ignored ones need the servers of `make
//! test-services`.

use cronclave_net::tls::recorder::Recorder;
use futures_util::StreamExt;
use futures_util::future::join_all;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufStream};
use tokio::net::TcpListener;

use super::*;

/// Returns settings with which an executor can connect to the server at `address`.
fn settings(executor: &str, address: &str) -> Vec<(&'static str, String)> {
    let own = |all: &[(&'static str, &str)]| {
        all.iter().map(|&(key, value)| (key, value.to_owned())).collect::<Vec<_>>()
    };
    match executor {
        "grpc" => own(&[("url", &format!("{address}/grpc.health.v1.Health/Check"))]),
        "kafka" => own(&[("brokerAddress", address), ("topic", "orders")]),
        "nats" => own(&[("url", &format!("nats://{address}")), ("subject", "orders")]),
        _ => own(&[("url", &format!("amqp://{address}")), ("queue.name", "orders")]),
    }
}

async fn send(executor: &str, config: &[(&'static str, String)]) -> RunResult {
    let (shared, events) = self::executor();
    let config: Vec<_> = config.iter().map(|(key, value)| (*key, value.as_str())).collect();
    shared.launch(LaunchSpec { executor: executor.to_owned(), ..launch(&config) });
    finished(events).await.0
}

#[tokio::test]
async fn a_server_that_is_not_there_or_says_nothing_is_named_as_such() {
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let rude = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (silent_at, rude_at) = (silent.local_addr().unwrap(), rude.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = rude.accept().await {
            drop(stream);
        }
    });
    let servers = [
        (closed, &["refused"][..]),
        (silent_at, &["timeout: no complete answer within 2s", "timed out"]),
        (rude_at, &["cannot connect", "reset", "EOF", "eof", "early", "closed"]),
    ];
    let all = ["grpc", "kafka", "nats", "rabbitmq"].into_iter().flat_map(|executor| {
        servers.map(|(address, reasons)| async move {
            let mut config = settings(executor, &address.to_string());
            config.push(("timeout", "2".to_owned()));
            let result = send(executor, &config).await;
            assert_eq!(result.outcome, Outcome::Failed, "{executor}");
            let is_named = reasons.iter().any(|reason| result.reason.contains(reason));
            assert!(is_named, "{executor}: {:?} is none of {reasons:?}", result.reason);
        })
    });
    join_all(all).await;
}

#[cfg(feature = "nats")]
/// Starts a NATS server that sends these lines: the first one to a new client, and each further one
/// after a `PING`. After the last line it stays silent, or closes the connection.
async fn speak(lines: &'static [&'static str], stays: bool) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut stream = BufStream::new(stream);
                for (at, line) in lines.iter().enumerate() {
                    let mut heard = String::new();
                    while at > 0 && heard != "PING\r\n" {
                        heard.clear();
                        if stream.read_line(&mut heard).await.unwrap_or(0) == 0 {
                            return;
                        }
                    }
                    stream.write_all(line.as_bytes()).await.unwrap();
                    stream.flush().await.unwrap();
                }
                if stays {
                    // Further data is read and ignored.
                    let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
                }
            });
        }
    });
    address
}

#[cfg(feature = "nats")]
#[tokio::test]
async fn a_message_to_nats_is_sent_when_the_server_has_carried_it_out() {
    const INFO: &str = "INFO {\"max_payload\": 5}\r\n";
    const NO: &str = "-ERR 'Permissions Violation for Publish to \"orders\"'\r\nPONG\r\n";
    for (lines, stays, message, reason) in [
        (&[INFO, "PONG\r\n", "PONG\r\n"][..], true, "new", ""),
        (&[INFO, "PONG\r\n", "INFO {}\r\nPING\r\nPONG\r\n"], true, "new", ""),
        (&[INFO, "PONG\r\n"], true, "new", "timeout: no complete answer within 1s"),
        (&[INFO, "PONG\r\n"], false, "new", "connection "),
        (
            &[INFO, "PONG\r\n", NO],
            true,
            "new",
            "the server returned an error: Permissions Violation for",
        ),
        (&[INFO, "PONG\r\n", "PONG\r\n"], true, "longer", "the message has 6 bytes, but the"),
        (&[INFO, "-ERR 'Authorization Violation'\r\n"], false, "new", "login rejected: "),
        (&["220 mx ESMTP\r\n"], true, "new", "cannot connect: the server is not a"),
    ] {
        let mut config = settings("nats", &speak(lines, stays).await);
        config.extend([("message", message.to_owned()), ("timeout", "1".to_owned())]);
        let result = send("nats", &config).await;
        assert!(result.reason.starts_with(reason), "{lines:?}: {result:?}");
        let right = if reason.is_empty() { Outcome::Succeeded } else { Outcome::Failed };
        assert_eq!(result.outcome, right, "{lines:?}: {result:?}");
    }
}

/// A server without TLS at an address that asks for TLS gets neither user name nor password.
#[tokio::test]
async fn a_login_is_sent_by_tls_alone_where_the_address_asks_for_it() {
    let login = |name, password| [(name, "alice".to_owned()), (password, "hunter2".to_owned())];
    let encrypted = "INFO {\"tls_required\": true, \"max_payload\": 9}\r\n";
    for (executor, greeting) in [
        ("rabbitmq", "AMQP\0\0\x09\x01"),
        ("kafka", "\0\0\0\x04\0\0\0\0"),
        ("grpc", "HTTP/1.1 200 OK\r\n\r\n"),
        ("http", "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n"),
        ("nats", encrypted),
    ] {
        let server = Recorder::start(greeting, greeting).await;
        let mut config = settings(executor, &server.address.to_string());
        let url = |scheme: &str, rest: &str| format!("{scheme}://{}{rest}", server.address);
        match executor {
            "kafka" => {
                config.push(("tlsEnable", "true".to_owned()));
                config.extend(login("saslUsername", "saslPassword"));
            }
            "nats" => {
                config[0].1 = url("tls", "");
                config.extend(login("userName", "password"));
            }
            "rabbitmq" => config[0].1 = format!("amqps://alice:hunter2@{}", server.address),
            "grpc" => config[0].1 = url("https", "/grpc.health.v1.Health/Check"),
            _ => config = vec![("url", url("https", "/"))],
        }
        if ["grpc", "http"].contains(&executor) {
            config.push(("headers", r#"["Authorization: Bearer hunter2"]"#.to_owned()));
        }
        config.push(("timeout", "4".to_owned()));
        let result = send(executor, &config).await;
        assert_eq!(result.outcome, Outcome::Failed, "{executor}");
        assert!(!result.reason.contains("hunter2"), "{result:?}");
        assert!(server.heard_only_tls().await, "{executor}: {result:?}");
    }
    // A NATS server itself announces whether it supports TLS, and so can an attacker in between.
    let server = Recorder::start("INFO {\"max_payload\": 9}\r\n", "PONG\r\n").await;
    let mut config = settings("nats", "");
    config[0].1 = format!("tls://alice:hunter2@{}", server.address);
    let result = send("nats", &config).await;
    assert!(result.reason.contains("does not support TLS"), "{result:?}");
    assert!(server.heard_nothing().await);
}

fn server(name: &str) -> String {
    std::env::var(name).expect("make test-services names the server")
}

#[cfg(feature = "nats")]
#[tokio::test]
#[ignore = "needs a server: make test-services"]
async fn nats_gets_messages() {
    let url = server("CRONCLAVE_TEST_NATS");
    let options =
        async_nats::ConnectOptions::with_user_and_password("alice".into(), "secret".into());
    let client = options.connect(&url).await.unwrap();
    let mut heard = client.subscribe("orders").await.unwrap();
    client.flush().await.unwrap();
    let config = |subject: &str, password: &str| {
        let all = [
            ("url", url.as_str()),
            ("subject", subject),
            ("message", "new\nline"),
            ("userName", "alice"),
            ("password", password),
        ];
        all.map(|(key, value)| (key, value.to_owned()))
    };
    let result = send("nats", &config("orders", "secret")).await;
    assert_eq!((result.outcome, result.output.as_str()), (Outcome::Succeeded, "orders, 8 bytes\n"));
    assert_eq!(&heard.next().await.unwrap().payload[..], b"new\nline");
    let result = send("nats", &config("orders", "wrong")).await;
    assert!(result.reason.starts_with("login rejected"), "{result:?}");
    let result = send("nats", &config("forbidden", "secret")).await;
    assert!(result.reason.starts_with("the server returned an error: "), "{result:?}");
    let result = send("nats", &config("a..b", "secret")).await;
    assert_eq!(result.reason, "the server returned an error: Invalid Publish Subject");

    // The stream confirms the message, or says why it does not store it.
    let mut stored = config("invoices", "secret").to_vec();
    stored.push(("jetStream", "true".to_owned()));
    let result = send("nats", &stored).await;
    assert_eq!(result.reason, "no JetStream stream has the subject invoices");
    let stream = r#"{"name": "BOOKS", "subjects": ["invoices"], "max_msg_size": 8}"#;
    client.request("$JS.API.STREAM.CREATE.BOOKS", stream.into()).await.unwrap();
    let result = send("nats", &stored).await;
    assert_eq!(result.output, "invoices, 8 bytes, stream BOOKS, message 1\n");
    stored[2].1.push('!');
    let result = send("nats", &stored).await;
    assert!(result.reason.starts_with("the stream did not store the message: "), "{result:?}");

    // The CA of this server is in `SSL_CERT_FILE`.
    let mut encrypted = config("orders", "secret");
    encrypted[0].1 = server("CRONCLAVE_TEST_NATS_TLS");
    let result = send("nats", &encrypted).await;
    assert_eq!((result.outcome, result.reason.as_str()), (Outcome::Succeeded, ""));
}

#[cfg(feature = "rabbitmq")]
#[tokio::test]
#[ignore = "needs a server: make test-services"]
async fn rabbitmq_gets_messages() {
    use lapin::options::BasicGetOptions;

    let url = server("CRONCLAVE_TEST_RABBITMQ");
    let mut config = vec![
        ("url", url.clone()),
        ("queue.name", "orders".to_owned()),
        ("message.base64Body", "aGVsbG8=".to_owned()),
        ("message.content_type", "text/html".to_owned()),
    ];
    let result = send("rabbitmq", &config).await;
    assert_eq!(result.reason, "the queue orders does not exist");
    config.push(("queue.create", "true".to_owned()));
    let result = send("rabbitmq", &config).await;
    assert_eq!((result.outcome, result.reason.as_str()), (Outcome::Succeeded, ""));
    assert_eq!(result.output, "queue orders, 5 bytes\n");
    let connection = lapin::Connection::connect(&url, Default::default()).await.unwrap();
    let channel = connection.create_channel().await.unwrap();
    let options = BasicGetOptions { no_ack: true };
    let got = channel.basic_get("orders".into(), options).await.unwrap().expect("it is there");
    assert_eq!(got.delivery.data, b"hello");
    let kind = got.delivery.properties.content_type().as_ref().map(ToString::to_string);
    assert_eq!(kind.as_deref(), Some("text/html"));
    // The queue exists with another type.
    config.push(("queue.durable", "true".to_owned()));
    let result = send("rabbitmq", &config).await;
    assert!(result.reason.contains("PRECONDITION"), "{result:?}");
    // The CA of this server is in `SSL_CERT_FILE`.
    config[0].1 = server("CRONCLAVE_TEST_RABBITMQ_TLS");
    config.pop();
    let result = send("rabbitmq", &config).await;
    assert_eq!((result.outcome, result.reason.as_str()), (Outcome::Succeeded, ""));
    for (vhost, exists) in [("/", true), ("/%2F", true), ("/?heartbeat=9", true), ("/no", false)] {
        config[0].1 = format!("{url}{vhost}");
        let result = send("rabbitmq", &config).await;
        assert_eq!(result.outcome == Outcome::Succeeded, exists, "{vhost}: {result:?}");
    }
    config[0].1 = url.replace("guest:guest", "guest:wrong");
    let result = send("rabbitmq", &config).await;
    assert!(result.reason.starts_with("login rejected"), "{result:?}");
}

#[cfg(feature = "kafka")]
#[tokio::test]
#[ignore = "needs a server: make test-services"]
async fn kafka_gets_messages() {
    use rskafka::client::partition::UnknownTopicHandling;
    use rskafka::client::{ClientBuilder, Credentials, SaslConfig};

    const KEY: &str = "a-little-bit-long-string";

    let address = server("CRONCLAVE_TEST_KAFKA");
    let config = |password: &str| {
        let all = [
            ("brokerAddress", address.as_str()),
            ("topic", "orders"),
            ("message", "new"),
            ("key", KEY),
            ("saslUsername", "alice"),
            ("saslPassword", password),
            ("saslMechanism", "sha256"),
            ("timeout", "20"),
        ];
        all.map(|(key, value)| (key, value.to_owned()))
    };
    // The first message creates the topic.
    let result = send("kafka", &config("secret")).await;
    assert_eq!((result.outcome, result.reason.as_str()), (Outcome::Succeeded, ""));
    let result = send("kafka", &config("secret")).await;
    assert_eq!((result.outcome, result.reason.as_str()), (Outcome::Succeeded, ""));
    // There are three partitions, and the hash of the key modulo 3 is 2.
    assert!(result.output.starts_with("orders, partition 2, offset "), "{result:?}");
    let login = Credentials::new("alice".to_owned(), "secret".to_owned());
    let client =
        ClientBuilder::new(vec![address.clone()]).sasl_config(SaslConfig::ScramSha256(login));
    let client = client.build().await.unwrap();
    let partition =
        client.partition_client("orders", 2, UnknownTopicHandling::Error).await.unwrap();
    let (records, _) = partition.fetch_records(0, 1..1_000_000, 1_000).await.unwrap();
    let record = &records.last().expect("it is there").record;
    assert_eq!(
        (record.key.as_deref(), record.value.as_deref()),
        (Some(KEY.as_bytes()), Some(&b"new"[..]))
    );
    let result = send("kafka", &config("wrong")).await;
    assert!(result.reason.starts_with("login rejected"), "{result:?}");
}

#[cfg(feature = "grpc")]
#[tokio::test]
#[ignore = "needs a server: make test-services"]
async fn grpc_calls_are_answered() {
    let address = server("CRONCLAVE_TEST_GRPC");
    let call = async |method: &str, body: &str, more: &[(&'static str, &str)]| {
        let mut config = vec![
            ("url", format!("{address}/grpc.health.v1.Health/{method}")),
            ("body", body.to_owned()),
            ("headers", r#"["Authorization: Bearer secret"]"#.to_owned()),
        ];
        config.extend(more.iter().map(|&(key, value)| (key, value.to_owned())));
        send("grpc", &config).await
    };
    let orders = r#"{"service": "orders"}"#;
    let result = call("Check", orders, &[]).await;
    assert_eq!((result.outcome, result.reason.as_str()), (Outcome::Succeeded, ""));
    assert_eq!(result.output, "{\"status\":\"SERVING\"}\n");
    let unknown = r#"{"service": "x"}"#;
    for (method, body, more, reason) in [
        ("Check", unknown, ("debug", ""), "status 5 NotFound: ; expected 0"),
        ("Check", r#"{"name": 1}"#, ("debug", ""), "body is not a valid grpc.health.v1.Health"),
        ("Czech", orders, ("debug", ""), "grpc.health.v1.Health has no method \"Czech\", only "),
        ("Check", orders, ("headers", ""), "status 16 Unauthenticated, login rejected: who"),
        ("Watch", orders, ("timeout", "1"), "timeout: no complete answer within 1s"),
    ] {
        let result = call(method, body, &[more]).await;
        assert!(result.reason.starts_with(reason), "{result:?}");
        assert_eq!(result.outcome, Outcome::Failed);
    }
    let result = call("Check", unknown, &[("expectCode", "0, 5")]).await;
    assert_eq!(
        (result.outcome, result.output.as_str()),
        (Outcome::Succeeded, "{}\nstatus 5 NotFound: \n")
    );
    let other = [("url", format!("{address}/shop.Orders/Close"))];
    assert!(send("grpc", &other).await.reason.contains("login rejected"));
}
