//! Decides which redirects are followed, and what a request takes along: [`Redirects`].
//!
//! | request | same host | another host |
//! |---|---|---|
//! | `GET`, `HEAD` | followed | followed, without headers that could be credentials |
//! | others, 307 or 308 | sent there | not followed |
//! | others, 301 | sent there | not followed |
//! | others, 302 or 303 | not followed: it may have been carried out | not followed |
//!
//! No redirect leads from HTTPS to HTTP. The variants of [`Redirects`] name their exceptions.

use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue, TRANSFER_ENCODING};
use reqwest::redirect::Policy;
use reqwest::{Method, Request, StatusCode, Url};

/// Number of redirects that one request follows.
pub(super) const REDIRECTS_MAX: usize = 10;

/// The redirects that a request follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Redirects {
    /// None.
    Never,
    /// Only the redirects that the rules of this module allow. For the API of a service.
    #[default]
    Service,
    /// For a service whose servers pass clients on to each other, as a standby of Vault does:
    /// after 307 another host gets the whole request.
    Cluster,
    /// For a message, which counts as a write whatever its method is.
    Message {
        /// Whether another host may get it after 307 and 308.
        may_leave_host: bool,
    },
    /// For the request of a job. The result of a write is fetched after 303, and a read may leave
    /// TLS, as it may leave its host.
    Job {
        /// Whether another host may get the body after 307 and 308.
        may_leave_host: bool,
    },
}

/// The redirects that a request has met.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Route {
    /// The addresses whose redirects were followed.
    visited: Vec<Url>,
    /// Whether the last answer is that of a `GET` for the result of a write.
    pub is_result: bool,
    /// Whether headers were left out for another host.
    pub has_lost_headers: bool,
    /// The target of the last answer and why it was not followed, if that answer is a redirect.
    pub refused: Option<(Url, &'static str)>,
}

impl Route {
    /// Whether a redirect was followed.
    pub fn has_moved(&self) -> bool {
        !self.visited.is_empty()
    }

    /// Takes the answer to `request`. If that is a redirect to follow, turns `request` into the
    /// next one and returns true.
    pub(super) fn advance(
        &mut self,
        request: &mut Request,
        status: StatusCode,
        location: Option<&HeaderValue>,
        rules: Redirects,
    ) -> bool {
        let Some(location) = location else { return false };
        if !status.is_redirection() || rules == Redirects::Never {
            return false;
        }
        let Ok(mut to) = request.url().join(&String::from_utf8_lossy(location.as_bytes())) else {
            return false;
        };
        to.set_fragment(None);
        let Hop { keeps_body, keeps_headers } = match self.judge(request, status, &to, rules) {
            Ok(hop) => hop,
            Err(why) => {
                self.refused = Some((to, why));
                return false;
            }
        };
        if !keeps_body {
            *request.body_mut() = None;
            for name in [CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING] {
                request.headers_mut().remove(name);
            }
            if !request.method().is_safe() {
                (*request.method_mut(), self.is_result) = (Method::GET, true);
            }
        }
        if !keeps_headers {
            let private = request.headers().keys().filter(|name| !is_public(name));
            for name in private.cloned().collect::<Vec<_>>() {
                self.has_lost_headers |= request.headers_mut().remove(name).is_some();
            }
            let secret = request.headers().iter().filter(|(_, value)| value.is_sensitive());
            for name in secret.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
                self.has_lost_headers |= request.headers_mut().remove(name).is_some();
            }
        }
        self.visited.push(std::mem::replace(request.url_mut(), to));
        true
    }

    fn judge(
        &self,
        request: &Request,
        status: StatusCode,
        to: &Url,
        rules: Redirects,
    ) -> Result<Hop, &'static str> {
        let (from, code) = (request.url(), status.as_u16());
        if !matches!(code, 301..=303 | 307 | 308) || !matches!(to.scheme(), "http" | "https") {
            return Err("such a redirect is not supported");
        }
        let is_job = matches!(rules, Redirects::Job { .. });
        let is_read = request.method().is_safe()
            && request.body().is_none()
            && !matches!(rules, Redirects::Message { .. });
        let only_reads = is_read || is_job && (code == 303 || is_script_result(from, to));
        if from.scheme() == "https" && to.scheme() != "https" && !(is_job && only_reads) {
            return Err("it leads from HTTPS to HTTP");
        }
        let keeps_headers = is_same_host(from, to) || rules == Redirects::Cluster && code == 307;
        if only_reads {
            return Ok(Hop { keeps_body: is_read, keeps_headers });
        }
        let may_leave_host = match rules {
            Redirects::Message { may_leave_host } | Redirects::Job { may_leave_host } => {
                may_leave_host && code >= 307
            }
            Redirects::Never | Redirects::Service | Redirects::Cluster => false,
        };
        if matches!(code, 302 | 303) && !(is_job && request.method().is_safe()) {
            Err("it does not say whether the request was carried out")
        } else if to == from || self.visited.contains(to) {
            Err("the request has been there already")
        } else if keeps_headers || may_leave_host {
            Ok(Hop { keeps_body: true, keeps_headers })
        } else {
            Err("this request is not passed on to another host")
        }
    }
}

/// The parts of a request that go to its next address.
struct Hop {
    keeps_body: bool,
    keeps_headers: bool,
}

/// Whether two addresses have the same origin, or differ only by a change to HTTPS and its port.
fn is_same_host(from: &Url, to: &Url) -> bool {
    let gains_tls = from.scheme() == "http" && to.scheme() == "https";
    from.origin() == to.origin() || gains_tls && from.host() == to.host()
}

/// Whether a header is known to be no credential. Any name can be one: `X-Api-Key`, `X-Sig`.
fn is_public(name: &HeaderName) -> bool {
    let name = name.as_str();
    ["accept", "content-", "if-", "x-cronclave-"].iter().any(|prefix| name.starts_with(prefix))
        || ["cache-control", "idempotency-key", "range", "traceparent", "user-agent"]
            .contains(&name)
}

/// Whether a redirect is that of Google Apps Script, which runs a script and then answers with 302
/// where 303 is meant.
pub fn is_script_result(from: &Url, to: &Url) -> bool {
    from.host_str() == Some("script.google.com")
        && to.host_str() == Some("script.googleusercontent.com")
}

/// Returns the policy for the writes of the command line, which may contain a secret. It follows
/// only the redirects that repeat the request (307 and 308), and only on the same host.
pub fn same_request_only() -> Policy {
    Policy::custom(|attempt| {
        let stays = attempt.previous().last().is_some_and(|from| is_same_host(from, attempt.url()));
        if !matches!(attempt.status().as_u16(), 307 | 308) || !stays {
            attempt.stop()
        } else if attempt.previous().len() > REDIRECTS_MAX {
            attempt.error("too many redirects")
        } else {
            attempt.follow()
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns method, headers and body of the request after a redirect, or `-` if there is none.
    fn next(rules: Redirects, case: &str) -> String {
        let [method, from, status, to] = case.split(' ').collect::<Vec<_>>()[..] else { panic!() };
        let mut request = Request::new(method.parse().unwrap(), from.parse().unwrap());
        *request.body_mut() = (method != "GET").then(|| "text".into());
        for name in ["accept", "key"] {
            request.headers_mut().insert(name, 1.into());
        }
        let (mut route, to) = (Route::default(), to.parse().unwrap());
        if !route.advance(&mut request, status.parse().unwrap(), Some(&to), rules) {
            return "-".to_owned();
        }
        let headers = request.headers().keys().map(HeaderName::as_str);
        let parts = [request.method().as_str()].into_iter().chain(headers);
        parts.chain(request.body().map(|_| "body")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_write_stays_whole_and_credentials_stay_on_their_host() {
        use Redirects::{Cluster, Job, Message, Never, Service};
        let [job, secret_job] = [true, false].map(|may_leave_host| Job { may_leave_host });
        let [message, of_team] = [true, false].map(|may_leave_host| Message { may_leave_host });
        let script = "POST https://script.google.com 302 https://script.googleusercontent.com";
        for (rules, case, right) in [
            (Never, "GET http://a 302 /b", "-"),
            (Service, "GET http://a 302 /b", "GET accept key"),
            (Service, "GET http://a 302 //b", "GET accept"),
            (Service, "GET http://a 302 //a:81", "GET accept"),
            (Service, "GET http://a 304 /b", "-"),
            (Service, "GET https://a 302 http://a", "-"),
            (Service, "POST http://a 301 https://a", "POST accept key body"),
            (Service, "POST http://a 303 /b", "-"),
            (Service, "POST http://a 307 //b", "-"),
            (Cluster, "POST https://a 307 //b", "POST accept key body"),
            (Cluster, "GET https://a 307 http://b", "-"),
            (Cluster, "GET https://a 302 //b", "GET accept"),
            (job, "GET https://a 302 http://a", "GET accept"),
            (job, "GET http://a 302 file:///b", "-"),
            (job, "POST http://a/b 301 /b/", "POST accept key body"),
            (job, "POST http://a/b 301 /b#c", "-"),
            (job, "POST http://a 301 //b", "-"),
            (job, "DELETE http://a 302 /login", "-"),
            (job, "POST http://a 303 /result", "GET accept key"),
            (job, script, "GET accept"),
            (job, "PUT http://a 308 //b", "PUT accept body"),
            (job, "PUT https://a 308 http://a", "-"),
            (secret_job, "PUT http://a 308 //b", "-"),
            (message, "GET http://a 302 /login", "-"),
            (message, "POST http://a 307 //b", "POST accept body"),
            (of_team, "GET http://a 307 //b", "-"),
        ] {
            assert_eq!(next(rules, case), right, "{rules:?} {case}");
        }
    }
}
