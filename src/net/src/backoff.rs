//! Pauses between the attempts of a call to a busy server: [`Backoff`].

use std::time::Duration;

use chrono::{DateTime, Utc};
use reqwest::header::{HeaderMap, RETRY_AFTER};
use tokio::time::{Instant, sleep};

/// The first and the longest pause. It doubles with each attempt.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(20);

/// Exponential backoff with jitter, so that runs that started together do not retry together.
pub struct Backoff {
    pause: Duration,
    deadline: Instant,
}

impl Backoff {
    /// Returns a backoff that allows attempts for the time `total`.
    pub fn new(total: Duration) -> Self {
        Self { pause: PAUSE_MIN, deadline: Instant::now() + total }
    }

    /// Waits for the next attempt, at least for the time `least`. Returns false at once if that
    /// attempt would be too late.
    pub async fn wait(&mut self, least: Duration) -> bool {
        let pause = least.saturating_add(self.pause.mul_f64(rand::random_range(0.5..1.0)));
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        let is_in_time = pause < self.deadline.saturating_duration_since(Instant::now());
        if is_in_time {
            sleep(pause).await;
        }
        is_in_time
    }
}

/// Returns the pause that the header `Retry-After` asks for, in seconds or as a date.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    text.parse().map(Duration::from_secs).ok().or_else(|| {
        let at = DateTime::parse_from_rfc2822(text).ok()?;
        Some((at.to_utc() - Utc::now()).to_std().unwrap_or_default())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pauses_grow_and_end_before_the_deadline() {
        let (begin, total) = (Instant::now(), Duration::from_secs(60));
        let (mut backoff, mut attempts) = (Backoff::new(total), 0);
        while backoff.wait(Duration::ZERO).await {
            attempts += 1;
        }
        assert!((8..=11).contains(&attempts) && begin.elapsed() <= total, "{attempts}");
        assert!(!Backoff::new(total).wait(Duration::MAX).await);
    }

    #[test]
    fn retry_after_is_a_number_or_a_date() {
        let secs = |text: &str| {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, text.parse().unwrap())]);
            retry_after(&headers).map(|pause| pause.as_secs())
        };
        assert_eq!((secs("7"), secs("soon")), (Some(7), None));
        assert_eq!(secs("Thu, 01 Jan 1970 00:00:00 GMT"), Some(0));
        assert!(secs("Fri, 01 Jan 2100 00:00:00 GMT") > Some(86_400));
    }
}
