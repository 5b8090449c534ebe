//! Compresses pages and static files for browsers that accept gzip.

use std::io::Write;

use axum::body::{Body, to_bytes};
use axum::extract::Request as Call;
use axum::http::{HeaderValue, header};
use axum::middleware::Next;
use axum::response::Response;
use flate2::Compression;
use flate2::write::GzEncoder;

/// Shorter answers fit into one packet as they are.
const LEN_MIN: usize = 1_024;

/// Middleware that compresses the answer.
pub(super) async fn around(call: Call, next: Next) -> Response {
    let headers = call.headers();
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let accepts = text("accept-encoding").unwrap_or_default().split(',');
    let accepts = accepts.map(str::trim).any(|coding| coding == "gzip");
    // From the compressed lengths of pages that it requests, another site could guess their content
    // (BREACH).
    let is_foreign = matches!(text("sec-fetch-site"), Some("cross-site" | "same-site"));
    let (mut parts, body) = next.run(call).await.into_parts();
    parts.headers.append(header::VARY, HeaderValue::from_static("accept-encoding"));
    // Pictures are compressed already.
    let kind = parts.headers.get(header::CONTENT_TYPE);
    if !accepts || is_foreign || kind.is_some_and(|kind| kind.as_bytes().starts_with(b"image/")) {
        return Response::from_parts(parts, body);
    }
    // All pages are in memory already.
    let plain = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let Some(Ok(packed)) = (plain.len() >= LEN_MIN).then(|| gzip(&plain)) else {
        return Response::from_parts(parts, Body::from(plain));
    };
    parts.headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    parts.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(parts, Body::from(packed))
}

fn gzip(plain: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::new(3));
    encoder.write_all(plain)?;
    encoder.finish()
}
