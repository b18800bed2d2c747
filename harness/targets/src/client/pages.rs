//! Follows a listing from page to page.
//!
//! A response names its next page in a `Link` header (RFC 8288), or where the request's `next` points.
//! For example, with `{ GET: "/scan?from={cursor}", next: /next }`, the response `{"next":"k7"}` is
//! followed by `GET /scan?from=k7`.

use std::collections::HashSet;

use reqwest::Url;
use reqwest::header::LINK;
use serde_json::Value as Json;
use splitbrain_history::operation::{Outcome, Reason};

use super::answer::malformed;
use super::body::too_large;
use crate::description::{Request, Response};
use crate::template;

/// The most elements in a listing that has pages: twice the largest set.
const ELEMENTS_MAX: usize = 2_000_000;

/// The most empty pages in a row. A few are normal, because some stores filter a page after they cut it.
const EMPTY_PAGES_MAX: usize = 100;

/// Which page of a listing to request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Page {
    #[default]
    First,
    /// The value of `{cursor}`.
    Cursor(Json),
    /// A URL.
    Link(String),
}

impl Page {
    /// Returns the page that follows a response, or `None` if it is the last one.
    pub(super) fn after(request: &Request, response: &Response) -> Option<Page> {
        let linked = |link: String| {
            let absolute = response.url.as_ref().and_then(|url| url.join(&link).ok());
            Page::Link(absolute.map_or(link, String::from))
        };
        let Some(pointer) = &request.next else {
            let mut links = response.headers.get_all(LINK).into_iter();
            return links.find_map(|links| next_link(links.to_str().ok()?)).map(linked);
        };

        let next = response.find(pointer);
        let text = template::plain(&next);
        if ["", "0", "false"].contains(&text.as_str()) {
            return None;
        }
        Some(if request.names().contains(&"cursor") { Page::Cursor(next) } else { linked(text) })
    }

    /// Turns `url`, which was built from `request`, into this page's URL.
    pub(super) fn adjust(&self, url: &mut Url, request: &Request) {
        match self {
            Page::First if request.next.is_some() => remove_cursor(url, request),
            Page::First | Page::Cursor(_) => {}
            // We keep the server: the link's own would bypass the proxies, or get our login.
            Page::Link(link) => {
                if let Ok(linked) = url.join(link) {
                    url.set_path(linked.path());
                    url.set_query(linked.query());
                }
            }
        }
    }
}

/// Returns the URL with the relation `next` in a header such as `</a?p=2>; rel="next", </a>; rel=first`.
fn next_link(header: &str) -> Option<String> {
    let is_next = |parameter: &str| {
        let (name, value) = parameter.split_once('=').unwrap_or_default();
        let mut relations = value.split(['"', ',', ' ']);
        name.trim().eq_ignore_ascii_case("rel")
            && relations.any(|relation| relation.eq_ignore_ascii_case("next"))
    };

    let mut links = header.split('<').filter_map(|link| link.split_once('>'));
    let (url, _) = links.find(|(_, parameters)| parameters.split(';').any(is_next))?;
    Some(url.to_string())
}

/// Removes the query parameter for `{cursor}`, because many stores reject an empty one.
fn remove_cursor(url: &mut Url, request: &Request) {
    let Some((_, path)) = request.line() else { return };
    let mut parameters = path.split(['?', '&']).filter_map(|parameter| parameter.split_once('='));
    let Some((name, _)) = parameters.find(|(_, value)| template::names(value) == ["cursor"]) else {
        return;
    };

    let empty = format!("{name}=");
    let query = url.query().unwrap_or_default();
    let others = query.split('&').filter(|parameter| *parameter != empty).collect::<Vec<_>>();
    let query = others.join("&");
    url.set_query(if query.is_empty() { None } else { Some(&query) });
}

/// The pages of one listing so far.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) values: Vec<Json>,
    /// How many values came before the last page that had any.
    before_last_page: usize,
    requested: HashSet<Page>,
    empty_pages: usize,
}

impl Listing {
    /// Adds a page's values, and returns the page to request next. The error is the listing's outcome.
    pub(super) fn add(
        &mut self,
        values: Json,
        next: Option<Page>,
    ) -> Result<Option<Page>, Outcome> {
        let values = match values {
            Json::Array(values) => values,
            Json::Null => Vec::new(),
            Json::String(text) => serde_json::from_str(&text).map_err(|_| malformed(&text))?,
            other => return Err(malformed(&other.to_string())),
        };
        if values.is_empty() {
            self.empty_pages += 1;
        } else {
            self.empty_pages = 0;
            self.before_last_page = self.values.len();
        }
        self.values.extend(values);
        if self.values.len() > ELEMENTS_MAX {
            return Err(too_large());
        }

        let Some(next) = next else { return Ok(None) };
        let is_new = self.requested.insert(next.clone());
        if is_new && self.empty_pages <= EMPTY_PAGES_MAX {
            return Ok(Some(next));
        }

        // Some stores end a listing with an empty page that repeats its cursor.
        if !is_new && self.empty_pages > 0 {
            return Ok(None);
        }
        Err(Outcome::Info(Reason::new("endless-pages")))
    }

    /// Returns whether the values came from more than one page.
    pub(super) fn has_several_pages(&self) -> bool {
        self.before_last_page > 0
    }

    /// Returns whether a `later` listing proves that this one is a snapshot. A set only grows, so if
    /// nothing changed before the last page's first value, we have the set as that page saw it.
    pub(super) fn is_confirmed_by(&self, later: &Listing) -> bool {
        let earlier_pages = self.values.len().min(self.before_last_page + 1);
        later.values.starts_with(&self.values[..earlier_pages])
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn adjusted(page: &Page, path: &str, url: &str) -> String {
        let request =
            Request { get: Some(path.into()), next: Some("/n".into()), ..Request::default() };
        let mut url = Url::parse(url).unwrap();
        page.adjust(&mut url, &request);
        url.to_string()
    }

    #[test]
    fn only_the_link_to_the_next_page_is_followed() {
        let header = r#"</a?p=1>; rel="prev", </a?p=3;x,y>; title="next"; REL="last next""#;

        assert_eq!(next_link(header).as_deref(), Some("/a?p=3;x,y"));
        assert_eq!(next_link("</a?p=3>;rel=next, </a>;rel=first").as_deref(), Some("/a?p=3"));
        assert_eq!(next_link(r#"</a>; rel="first"; title="next""#), None);
    }

    #[test]
    fn a_link_is_relative_to_the_page_that_has_it() {
        let url = Url::parse("http://node/pages/2/").ok();
        let mut response = Response { url, ..Response::default() };
        response.headers.insert(LINK, "<../3/>; rel=next".parse().unwrap());

        let next = Page::after(&Request::default(), &response).unwrap();
        assert_eq!(adjusted(&next, "/all", "http://node/all"), "http://node/pages/3/");
    }

    #[test]
    fn a_link_never_leads_to_another_server() {
        let page = Page::Link("https://elsewhere.example/list?p=2".into());
        assert_eq!(adjusted(&page, "/all", "http://node/all"), "http://node/list?p=2");
    }

    #[test]
    fn the_first_page_has_no_cursor() {
        let first = |path, url| adjusted(&Page::First, path, url);

        assert_eq!(first("/?at={cursor}&k={key}", "http://n/?at=&k=s%2F"), "http://n/?k=s%2F");
        assert_eq!(first("/?at={cursor}", "http://n/?at="), "http://n/");
    }

    #[test]
    fn a_listing_is_a_snapshot_only_if_nothing_was_added_before_its_last_page() {
        let listing = |first: Json, second: Json| {
            let mut listing = Listing::default();
            listing.add(first, Some(Page::Cursor(json!(1)))).unwrap();
            listing.add(second, None).unwrap();
            listing
        };
        let first = listing(json!([1, 3]), json!([5]));

        assert!(first.is_confirmed_by(&listing(json!([1, 3]), json!([5, 6]))));
        assert!(!first.is_confirmed_by(&listing(json!([1, 2]), json!([3, 5]))));
        assert!(!first.is_confirmed_by(&listing(json!([1, 3]), json!([4, 5]))));
    }

    #[test]
    fn a_repeated_cursor_ends_a_listing_only_after_an_empty_page() {
        let cursor = || Some(Page::Cursor(json!("a")));
        let mut listing = Listing::default();

        assert_eq!(listing.add(json!([1]), cursor()), Ok(cursor()));
        assert_eq!(listing.add(json!([]), cursor()), Ok(None));
        assert!(matches!(listing.add(json!([1]), cursor()), Err(Outcome::Info(_))));
    }
}
