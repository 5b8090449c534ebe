//! Tests of URLs, proxies, limits, and the texts for what goes wrong.

use tokio::net::TcpListener;

use super::proxy::Proxy;
use super::*;

#[test]
fn urls_are_read_as_people_type_them() {
    for (typed, meant) in [
        (" cron.example.com ", "https://cron.example.com"),
        ("10.0.0.1:8080", "http://10.0.0.1:8080"),
        ("HTTPS://Cron.example:443/a/b/", "https://cron.example/a/b"),
        ("wss://c.example/cron/v1/connect", "https://c.example/cron"),
        ("ws://[::1]:81/v1/", "http://[::1]:81"),
    ] {
        assert_eq!(typed.parse::<ServerUrl>().unwrap().to_string(), meant);
    }
    for wrong in ["ftp://a", "https:/a", "https://", "a:0", "0.0.0.0", "https://u:p@a", "a b"] {
        assert!(wrong.parse::<ServerUrl>().is_err(), "{wrong}");
    }
}

#[test]
fn proxy_is_chosen_by_scheme_and_exceptions() {
    let chosen = |url: &str, set: &[(&str, &str)]| {
        let read = |name: &str| set.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
        let proxy = Proxy::of(&url.parse().unwrap(), &read);
        proxy.map(|proxy| proxy.map(|it| it.url.addr()).unwrap_or_default())
    };
    let all = [("HTTPS_PROXY", "s:1"), ("http_proxy", "http://u:p@h:2/"), ("ALL_PROXY", "a:3")];
    assert_eq!(chosen("https://c.example", &all).unwrap(), "s:1");
    assert_eq!(chosen("http://c.example", &all).unwrap(), "h:2");
    assert_eq!(chosen("http://c.example", &all[2..]).unwrap(), "a:3");
    for (url, list) in [("c.example", "x, .example"), ("10.1.1.1", "10.0.0.0/8"), ("10.1.1.1", "*")]
    {
        assert_eq!(chosen(url, &[all[0], ("NO_PROXY", list)]).unwrap(), "", "{list}");
    }
    let error = chosen("c.example", &[("ALL_PROXY", "socks5://u:secret@h:1")]).unwrap_err();
    assert!(error.contains("ALL_PROXY") && !error.contains("secret"), "{error}");
}

#[tokio::test]
async fn server_reads_little_before_a_proof() {
    let (near, far) = tokio::io::duplex(1 << 16);
    let (server, _streams) = Tunnel::of_server(Box::new(far)).await;
    let agent = Tunnel::of_agent(Box::new(near)).await;
    let mut stream = agent.open().await.unwrap();
    let _ = stream.write_all(&vec![0; UNPROVEN_LEN_MAX]).await;
    server.ended().await;
    assert!(server.explain(String::new()).contains("too much"));
}

#[tokio::test]
async fn refusals_say_what_is_wrong() {
    for (scheme, status, body, text) in [
        ("http", "302 Found\r\nlocation: /login", "", "redirects to /login"),
        ("http", "404 Not Found", r#"{"error":"x","code":"not_found"}"#, "older than version"),
        ("http", "502 Bad Gateway", "", "the proxy reaches no server"),
        ("http", "400 Bad", r#"{"error":"pass\nUpgrade","code":"c"}"#, "pass?Upgrade"),
        ("https", "400 Bad", "", "begin the address with http://"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("{scheme}://{}", listener.local_addr().unwrap()).parse().unwrap();
        let dialer = Dialer::with_variables(vec![url], None, &|_| None).unwrap();
        let answers = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_u8().await.unwrap();
            let answer =
                format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(answer.as_bytes()).await.unwrap();
            stream
        };
        let (reached, _stream) = tokio::join!(dialer.reach(|_| async { Ok(()) }), answers);
        let reasons = reached.unwrap_err();
        assert!(reasons[0].text.contains(text), "{reasons:?}");
    }
}
