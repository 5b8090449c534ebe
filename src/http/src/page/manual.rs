//! `GET /docs`: the manual, with its navigation and its search.
//!
//! The files of `docs/` are a part of the binary; `build.rs` lists them. Nothing here asks the node
//! or looks at the caller, so the manual needs no leader, no token and no script.

mod markdown;
mod search;

use std::sync::LazyLock;

use askama::Template;
use axum::extract::Request as Call;
use axum::http::header;
use axum::response::{IntoResponse, Response};

use self::markdown::Page;
use self::search::Hit;
use super::{aside, base_of, page};
use crate::error::ApiError;
use crate::query::Params;

/// Maximum length of a search, in characters. Everybody can search, so its work is bounded.
const QUERY_LEN_MAX: usize = 100;

/// The file of the front page, whose headings and links are also the navigation.
const FRONT: &str = "README.md";

/// A page or a picture of the manual.
struct File {
    /// Its path below `docs/`.
    name: &'static str,
    /// Its media type.
    kind: &'static str,
    bytes: &'static [u8],
}

const FILES: &[File] = include!(concat!(env!("OUT_DIR"), "/manual_files.rs"));

/// All pages. They are rendered for the first reader.
static MANUAL: LazyLock<Manual> = LazyLock::new(|| Manual::of(FILES));

/// Marks the calls to an address that has the manual, but not the rest of the web UI.
#[derive(Clone, Copy)]
pub(super) struct WithoutUi;

struct Manual {
    pages: Vec<Page>,
    navigation: Vec<Group>,
}

/// A part of the navigation.
struct Group {
    title: String,
    /// The URL and the text of each link.
    links: Vec<(String, String)>,
}

impl Manual {
    fn of(files: &[File]) -> Self {
        let render = |it: &File| Page::render(it.name, &String::from_utf8_lossy(it.bytes));
        let pages: Vec<Page> =
            files.iter().filter(|file| file.name.ends_with(".md")).map(render).collect();
        let front = markdown::url_of(FRONT);
        let mut others: Vec<&Page> = pages.iter().filter(|page| page.url != front).collect();
        let mut navigation = Vec::new();
        let sections = pages.iter().filter(|page| page.url == front).flat_map(|it| &it.sections);
        for section in sections.filter(|section| section.level > 1) {
            let mut links = section.links.clone();
            // Each page is listed once, under the first link to the whole of it.
            links.retain(|(url, _)| others.extract_if(.., |page| page.url == *url).count() > 0);
            navigation.push(Group { title: section.heading.clone(), links });
        }
        let links = others.iter().map(|page| (page.url.clone(), page.title.clone())).collect();
        navigation.push(Group { title: "More pages".to_owned(), links });
        navigation.retain(|group| !group.links.is_empty());
        Self { pages, navigation }
    }
}

#[derive(Template)]
#[template(path = "manual.html")]
struct Screen<'a> {
    base: String,
    /// The URL of this screen, for links to its parts.
    here: String,
    has_ui: bool,
    navigation: &'a [Group],
    /// The page, unless this is a search.
    page: Option<&'a Page>,
    query: &'a str,
    /// The best results, and the number of all.
    hits: Vec<Hit<'a>>,
    found: usize,
}

/// Returns a page or a picture, or with `?q=` the results of a search.
pub(super) async fn show(params: Params, call: Call) -> Result<Response, ApiError> {
    let path = call.uri().path();
    let name = path.strip_prefix("/docs").unwrap_or_default().trim_matches('/');
    if let Some(picture) = FILES.iter().find(|it| it.name == name && !name.ends_with(".md")) {
        let headers =
            [(header::CONTENT_TYPE, picture.kind), (header::CACHE_CONTROL, "max-age=600")];
        return Ok((headers, picture.bytes).into_response());
    }
    let query = params.value("q").unwrap_or_default().trim().to_owned();
    if query.chars().count() > QUERY_LEN_MAX {
        let text = format!("the search has more than {QUERY_LEN_MAX} characters: use fewer words");
        return Err(ApiError::BadRequest(text));
    }
    let (url, base) = (markdown::url_of(name), base_of(path));
    let here = call.uri().path_and_query().map_or("", |it| it.as_str());
    let here = here.trim_start_matches('/').to_owned();
    let has_ui = call.extensions().get::<WithoutUi>().is_none();
    aside(move || {
        let Manual { pages, navigation } = &*MANUAL;
        let Some(named) = pages.iter().find(|page| page.url == url) else {
            return Err(ApiError::NotFound(format!("the manual has no page /{url}")));
        };
        let (hits, found) = search::find(pages, &query);
        let (shown, query) = (query.is_empty().then_some(named), query.as_str());
        page(&Screen { base, here, has_ui, navigation, page: shown, query, hits, found })
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn navigation_follows_the_front_page_and_leaves_out_no_page() {
        let file = |name, text: &'static str| File { name, kind: "", bytes: text.as_bytes() };
        let front = "# Manual\n[x](b.md)\n## Use\n[Bee](b.md), [part](a.md#x)\n## Again\n[B](b.md)";
        let manual =
            Manual::of(&[file(FRONT, front), file("a.md", "# New"), file("b.md", "# Old")]);
        let shown = |group: &Group| format!("{} {:?}", group.title, group.links);
        assert_eq!(
            manual.navigation.iter().map(shown).collect::<Vec<_>>(),
            [r#"Use [("docs/b", "Bee")]"#, r#"More pages [("docs/a", "New")]"#]
        );
    }
}
