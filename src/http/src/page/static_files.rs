//! The static files of the web UI: scripts, styles and the icon. They are a part of the binary.

use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

macro_rules! files {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../../ui/static/", $name)))),*]
    };
}

/// The files: name and content.
const FILES: &[(&str, &str)] = files![
    "alerts.js",
    "api.js",
    "bulk.js",
    "codemirror.min.js",
    "completion.js",
    "dom.js",
    "draft.js",
    "drain.js",
    "edit.js",
    "elements.js",
    "explorer.js",
    "fresh.js",
    "graph.js",
    "icon.svg",
    "job-form.js",
    "jobs.js",
    "manual.css",
    "mark-done.js",
    "matches.js",
    "morph.js",
    "output.js",
    "page.css",
    "page.js",
    "pause.js",
    "plan.js",
    "run-dialog.js",
    "run.js",
    "schedule.js",
    "sign-in.js",
    "steady.js",
    "steps.js",
    "streams.js",
    "terminal.js",
    "test-run.js",
    "timeline.js",
    "times.js",
    "tokens.js",
    "workflow-run.js",
    "yaml-editor.js",
];

/// Returns a static file. Its URL contains the version of the program, so browsers can cache it for
/// a year. The version is a part of the path, so that it also applies to files that a script
/// imports.
pub(super) async fn file(Path((_version, name)): Path<(String, String)>) -> Response {
    let Some((_, text)) = FILES.iter().find(|(known, ..)| *known == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let kind = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    let headers = [(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "max-age=31536000")];
    (headers, *text).into_response()
}
