//! Query parameters of API calls: flags, filters, order and page.
//!
//! As in Dkron, an empty value counts as missing. Invalid values are rejected with 400, never
//! guessed, and no query can cause an internal error.

use std::cmp::Ordering;
use std::ops::Range;
use std::time::Duration;

use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use cronclave_base::time::Wall;
use cronclave_core::node::request::Consistency;
use cronclave_schedule::Zone;
use cronclave_schedule::format_go_duration;
use cronclave_schedule::values;

use super::error::ApiError;

/// Maximum number of parameters in a query.
const PARAMS_LEN_MAX: usize = 64;

/// The decoded parameters of a query, in their original order.
#[derive(Clone, Debug, Default)]
pub(super) struct Params(Vec<(String, String)>);

/// The layout of a JSON answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// On one line.
    Compact,
    /// Indented by four spaces, as in Dkron.
    Pretty,
}

/// The sort order of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// Smallest value first.
    Ascending,
    /// Largest value first.
    Descending,
}

impl Order {
    /// Returns `ordering`, or its reverse for a descending list.
    pub(super) fn apply(self, ordering: Ordering) -> Ordering {
        match self {
            Self::Ascending => ordering,
            Self::Descending => ordering.reverse(),
        }
    }
}

/// The requested part of a list: `[start, end)`, counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Page {
    start: usize,
    end: Option<usize>,
}

impl Page {
    /// Returns a page with `len` items from `start` on.
    pub(super) fn of(start: usize, len: usize) -> Self {
        Self { start, end: Some(start.saturating_add(len)) }
    }

    /// Returns the range of the page in a list of `len` items. It is empty if the page begins after
    /// the end.
    pub(super) fn range(self, len: usize) -> Range<usize> {
        let end = self.end.unwrap_or(len).min(len);
        self.start.min(end)..end
    }

    /// Returns the number of items to skip, and the maximum number of items after them.
    pub(super) fn window(self, most: usize) -> (usize, usize) {
        let len = self.end.map_or(most, |end| end.saturating_sub(self.start));
        (self.start, len.min(most))
    }
}

impl<S: Sync> FromRequestParts<S> for Params {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, ApiError> {
        let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri)
            .map_err(|error| ApiError::BadRequest(error.body_text()))?;
        if pairs.len() > PARAMS_LEN_MAX {
            let text = format!(
                "the query has {} parameters, but at most {PARAMS_LEN_MAX} are allowed",
                pairs.len()
            );
            return Err(ApiError::BadRequest(text));
        }
        Ok(Self(pairs))
    }
}

impl Params {
    /// Returns the first value of the parameter `key` that is not empty.
    pub(super) fn value(&self, key: &str) -> Option<&str> {
        let found = self.0.iter().find(|(k, v)| k == key && !v.is_empty());
        found.map(|(_, value)| value.as_str())
    }

    /// Returns all values of the parameter `key` that are not empty.
    pub(super) fn values<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        let found = self.0.iter().filter(move |(k, v)| k == key && !v.is_empty());
        found.map(|(_, value)| value.as_str())
    }

    /// Returns the names of all parameters, also of empty and repeated ones.
    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(key, _)| key.as_str())
    }

    /// Whether the parameter `key` exists and is no word for false.
    pub(super) fn flag(&self, key: &str) -> bool {
        self.0.iter().any(|(k, value)| k == key && values::boolean(value) != Ok(false))
    }

    /// Returns the layout of the answer, from `pretty`.
    pub(super) fn layout(&self) -> Layout {
        if self.flag("pretty") { Layout::Pretty } else { Layout::Compact }
    }

    /// Returns the consistency of a read, from `stale`.
    pub(super) fn consistency(&self) -> Consistency {
        if self.flag("stale") { Consistency::Stale } else { Consistency::Linearizable }
    }

    /// Returns the sort order, from `_order` or else `default`.
    ///
    /// # Errors
    /// If the value is neither `ASC` nor `DESC`, in upper or lower case.
    pub(super) fn order(&self, default: Order) -> Result<Order, ApiError> {
        let Some(text) = self.value("_order") else { return Ok(default) };
        if text.eq_ignore_ascii_case("asc") {
            Ok(Order::Ascending)
        } else if text.eq_ignore_ascii_case("desc") {
            Ok(Order::Descending)
        } else {
            Err(invalid("_order", text, "ASC or DESC"))
        }
    }

    /// Returns the requested part of a list, from `_start` (default 0) and `_end` (default: the end
    /// of the list).
    ///
    /// # Errors
    /// If a value is not a whole number, or the end is before the start.
    pub(super) fn page(&self) -> Result<Page, ApiError> {
        let start = self.number("_start")?.unwrap_or(0);
        let end = self.number("_end")?;
        if let Some(end) = end
            && end < start
        {
            let text = format!("_end {end} is before _start {start}");
            return Err(ApiError::BadRequest(text));
        }
        Ok(Page { start, end })
    }

    /// Returns the parameter `key` as a number. Values that are too large are replaced by the
    /// largest possible one.
    ///
    /// # Errors
    /// If the value is not a whole number from 0.
    pub(super) fn number(&self, key: &str) -> Result<Option<usize>, ApiError> {
        let Some(text) = self.value(key) else { return Ok(None) };
        if !text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(invalid(key, text, "a whole number, at least 0"));
        }
        Ok(Some(text.parse().unwrap_or(usize::MAX)))
    }

    /// Returns the parameter `key` as a duration. A number alone is seconds.
    ///
    /// # Errors
    /// If the value is not a duration, or is longer than `max`.
    pub(super) fn duration(&self, key: &str, max: Duration) -> Result<Option<Duration>, ApiError> {
        let Some(text) = self.value(key) else { return Ok(None) };
        let duration = values::duration(text).ok().filter(|it| *it <= max);
        let right = format!("a duration up to {}, such as 30s", format_go_duration(max));
        duration.map(Some).ok_or_else(|| invalid(key, text, &right))
    }

    /// Returns the parameter `key` as a time, which may count from `now`, or be local in `zone`.
    ///
    /// # Errors
    /// If the value is not a time.
    pub(super) fn time(&self, key: &str, now: Wall, zone: &Zone) -> Result<Option<Wall>, ApiError> {
        let Some(text) = self.value(key) else { return Ok(None) };
        let time = values::time_from_in(text, now, zone).or_else(|error| {
            // The `+` of an offset is decoded as a space unless the client has escaped it.
            let (time, offset) = text.trim().rsplit_once(' ').ok_or(error)?;
            values::time(&format!("{time}+{offset}"), None).map_err(|_| error)
        });
        time.map(Some).map_err(|error| invalid(key, text, error.expected()))
    }

    /// Returns the parameter `key` as `true` or `false`.
    ///
    /// # Errors
    /// If the value is anything else.
    pub(super) fn choice(&self, key: &str) -> Result<Option<bool>, ApiError> {
        let Some(text) = self.value(key) else { return Ok(None) };
        values::boolean(text).map(Some).map_err(|error| invalid(key, text, error.expected()))
    }

    /// Returns the filters `metadata[key]=value`, which must all match. As in Dkron, `metadata`
    /// without a key is ignored.
    ///
    /// # Errors
    /// If a filter has another form.
    pub(super) fn metadata(&self) -> Result<Vec<(&str, &str)>, ApiError> {
        let mut filters = Vec::new();
        for (key, value) in self.0.iter().filter(|(key, _)| key.starts_with("metadata[")) {
            let name = key.strip_prefix("metadata[").and_then(|rest| rest.strip_suffix(']'));
            let Some(name) = name.filter(|name| !name.is_empty()) else {
                return Err(invalid("filter", key, "metadata[key]=value"));
            };
            filters.push((name, value.as_str()));
        }
        Ok(filters)
    }
}

/// Returns the error for an invalid parameter. `right` says what would be valid.
pub(super) fn invalid(key: &str, value: &str, right: &str) -> ApiError {
    ApiError::BadRequest(format!("invalid {key} {value:?}: must be {right}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn params(pairs: &[(&str, &str)]) -> Params {
        Params(pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect())
    }

    #[test]
    fn a_page_never_reaches_outside_the_list() {
        let page = |pairs: &[(&str, &str)]| params(pairs).page().unwrap().range(5);
        assert_eq!(page(&[]), 0..5);
        assert_eq!(page(&[("_start", "1"), ("_end", "3")]), 1..3);
        assert_eq!(page(&[("_start", "4"), ("_end", "900")]), 4..5);
        assert_eq!(page(&[("_start", "7")]), 5..5);
        assert_eq!(page(&[("_end", "0")]), 0..0);
        let huge = "9".repeat(40);
        assert_eq!(page(&[("_start", huge.as_str()), ("_end", huge.as_str())]), 5..5);
    }

    #[test]
    fn a_window_is_never_longer_than_it_may_be() {
        let window = |pairs: &[(&str, &str)]| params(pairs).page().unwrap().window(5);
        assert_eq!(window(&[]), (0, 5));
        assert_eq!(window(&[("_start", "7")]), (7, 5));
        assert_eq!(window(&[("_start", "1"), ("_end", "3")]), (1, 2));
        assert_eq!(window(&[("_start", "1"), ("_end", "9")]), (1, 5));
        assert_eq!(window(&[("_start", "3"), ("_end", "3")]), (3, 0));
    }

    #[test]
    fn a_page_that_cannot_be_meant_is_refused() {
        for pairs in [
            [("_start", "-1"), ("_end", "3")],
            [("_start", "3"), ("_end", "2")],
            [("_start", "0"), ("_end", "x")],
            [("_start", "+1"), ("_end", "3")],
        ] {
            assert!(params(&pairs).page().is_err(), "{pairs:?}");
        }
    }

    #[test]
    fn a_flag_counts_by_its_presence_unless_it_says_no() {
        assert!(params(&[("stale", "")]).flag("stale"));
        assert!(params(&[("stale", "true")]).flag("stale"));
        assert!(!params(&[("stale", "false")]).flag("stale"));
        assert!(!params(&[]).flag("stale"));
    }

    #[test]
    fn metadata_filters_are_read_in_full() {
        let some = params(&[("metadata[team]", "ops"), ("metadata[a]", ""), ("q", "x")]);
        assert_eq!(some.metadata().unwrap(), [("team", "ops"), ("a", "")]);
        assert!(params(&[("metadata[team", "ops")]).metadata().is_err());
        assert_eq!(params(&[("metadata", "ops")]).metadata().unwrap(), []);
    }
}
