//! Reads `calls.txt`, the calls that the team `web` makes: [`lines`].

use cronclave_core::jobs::access::Rank;

/// A call, with placeholders.
#[derive(Clone, Copy, Debug)]
pub(super) struct Line {
    pub(super) expect: Expect,
    pub(super) method: &'static str,
    pub(super) target: &'static str,
    pub(super) body: &'static str,
}

/// The answer to a call with the team's own names and ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expect {
    /// A success from this rank on, and an error below it.
    From(Rank),
    /// 403 for every rank.
    Forbidden,
    /// An error for every rank.
    Error,
}

/// Returns the calls in their order.
pub(super) fn lines() -> impl Iterator<Item = Line> {
    let lines = include_str!("calls.txt").lines();
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(|line| {
        let mut words = line.splitn(4, ' ');
        let mut word = || words.next().unwrap_or_default();
        let expect = match word() {
            "nobody" => Expect::Forbidden,
            "error" => Expect::Error,
            rank => Expect::From(Rank::of(rank).expect("a line begins with a rank")),
        };
        Line { expect, method: word(), target: word(), body: word() }
    })
}

impl Line {
    /// Returns whether the call or its body contains a text.
    pub(super) fn has(&self, text: &str) -> bool {
        self.target.contains(text) || self.body.contains(text)
    }

    /// Returns whether the call goes to a route such as `/v1/jobs/{job}`.
    pub(super) fn has_route(&self, route: &str) -> bool {
        let path = self.target.split('?').next().unwrap_or_default();
        let is_like = |(own, its): (&str, &str)| own == its || its.starts_with('{');
        path.split('/').count() == route.split('/').count()
            && path.split('/').zip(route.split('/')).all(is_like)
    }
}
