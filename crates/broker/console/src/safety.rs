//! The rules that protect the console from other web sites. All are pure.

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::response::Response;

use crate::urls::{self, Url};

/// Pages load only the console's own assets, and no other page can embed them.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";
static HEADERS: [(HeaderName, HeaderValue); 6] = [
    (header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY)),
    (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    (header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY")),
    // With `no-referrer`, browsers would send `Origin: null` with the console's own forms.
    (header::REFERRER_POLICY, HeaderValue::from_static("same-origin")),
    (HeaderName::from_static("cross-origin-resource-policy"), HeaderValue::from_static("same-origin")),
    (HeaderName::from_static("x-robots-tag"), HeaderValue::from_static("noindex")),
];

/// Adds the headers of every response. Only assets may be stored.
pub(crate) fn protect(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.reserve(HEADERS.len() + 1);
    for (name, value) in &HEADERS {
        headers.insert(name, value.clone());
    }
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}

/// Returns the value of a header. A value that is not ASCII appears empty, so that it matches nothing.
pub(crate) fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    Some(headers.get(name)?.to_str().unwrap_or_default())
}

/// Returns the values of the cookies with this name. The cookies of other programs on the host can contain any bytes.
pub(crate) fn cookies<'a>(headers: &'a HeaderMap, name: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs =
        headers.get_all(header::COOKIE).into_iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    pairs.filter_map(move |pair| str::from_utf8(pair).ok()?.trim().strip_prefix(name)?.strip_prefix('='))
}

/// Whether a page of another origin loads the address as an image, a frame or data.
/// It could start searches and measure their time.
pub(crate) fn is_embedded(headers: &HeaderMap) -> bool {
    is_foreign_site(headers) && header_text(headers, "sec-fetch-dest").is_some_and(|target| target != "document")
}

fn is_foreign_site(headers: &HeaderMap) -> bool {
    header_text(headers, "sec-fetch-site").is_some_and(|site| !["same-origin", "none"].contains(&site))
}

fn is_own_host(headers: &HeaderMap, host: &str) -> bool {
    // A foreign page cannot add `X-Forwarded-Host`: that needs a preflight request, which the console never permits.
    let hosts = ["host", "x-forwarded-host"].into_iter().filter_map(|name| header_text(headers, name));
    hosts.flat_map(|hosts| hosts.split(',')).any(|own| own.trim().eq_ignore_ascii_case(host))
}

/// Whether a browser sent the request for a page of another origin. Programs such as curl send neither header.
pub(crate) fn is_cross_origin(headers: &HeaderMap) -> bool {
    let is_foreign_origin = header_text(headers, "origin")
        .is_some_and(|origin| origin.split_once("://").is_none_or(|(_, host)| !is_own_host(headers, host)));
    is_foreign_site(headers) || is_foreign_origin
}

/// Whether a page of another origin can have caused the request, also by a link or a redirect.
pub(crate) fn may_be_foreign(headers: &HeaderMap) -> bool {
    // Over plain HTTP, browsers send `Sec-Fetch-Site` only to localhost.
    // A foreign page can omit `Referer`, but cannot forge it.
    let is_browser = header_text(headers, "user-agent").is_some_and(|agent| agent.starts_with("Mozilla/"));
    let referrer = header_text(headers, "referer").and_then(|address| address.split('/').nth(2));
    let is_known = headers.contains_key("sec-fetch-site") || referrer.is_some_and(|host| is_own_host(headers, host));
    is_cross_origin(headers) || (is_browser && !is_known)
}

/// Whether the body has this media type.
pub(crate) fn has_media_type(headers: &HeaderMap, expected: &str) -> bool {
    let media_type = header_text(headers, "content-type").and_then(|value| value.split(';').next());
    media_type.is_some_and(|media_type| media_type.trim().eq_ignore_ascii_case(expected))
}

/// Returns the page to open after a login. An address that could lead to another server becomes the overview.
pub(crate) fn local_target(next: &str) -> Url {
    let (path, query) = next.split_once('?').unwrap_or((next, ""));
    let is_plain = path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    // The request after a login has this origin, although a foreign page can have chosen its query.
    if path == "/sql" && !query.is_empty() {
        Url::of_request(path, query).with("run", false)
    } else if is_plain && path.starts_with('/') && !path.contains("//") && (query.is_empty() || !may_run_query(path)) {
        Url::of_request(path, query)
    } else {
        urls::overview()
    }
}

/// A browser removes the segments `.` and `..` from a path, also if they are encoded.
fn may_run_query(path: &str) -> bool {
    let is_dots = |segment: &str| matches!(segment.to_ascii_lowercase().replace("%2e", ".").as_str(), "." | "..");
    path.split('/').any(is_dots) || path.strip_prefix(urls::API).unwrap_or(path).starts_with("/sql")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(lines: &[(&'static str, &str)]) -> HeaderMap {
        let value = |text: &str| HeaderValue::from_bytes(text.as_bytes()).expect("a valid header");
        lines.iter().map(|(name, text)| (header::HeaderName::from_static(name), value(text))).collect()
    }

    #[test]
    fn another_port_of_the_same_host_is_another_origin() {
        let is_cross =
            |line| is_cross_origin(&headers(&[("host", "localhost:9095"), ("x-forwarded-host", "proxy"), line]));
        let own = [
            ("accept", "*/*"),
            ("origin", "http://localhost:9095"),
            ("origin", "https://proxy"),
            ("sec-fetch-site", "same-origin"),
        ];
        let foreign = [
            ("origin", "http://localhost:3000"),
            ("origin", "null"),
            ("origin", "한"),
            ("sec-fetch-site", "same-site"),
        ];
        assert_eq!((own.map(is_cross), foreign.map(is_cross)), ([false; 4], [true; 4]));
    }

    #[test]
    fn a_login_leads_only_to_this_server() {
        for next in ["//example.com", "/\\example.com", "/\t/example.com", "https://example.com", "/.//example.com", ""]
        {
            assert_eq!(local_target(next).to_string(), "/", "{next}");
        }
        assert_eq!(local_target("/groups/a%2Fb?q=x").to_string(), "/groups/a%2Fb?q=x");
    }

    #[test]
    fn a_login_leads_to_no_running_query() {
        assert_eq!(local_target("/sql?q=x&run=true").to_string(), "/sql?q=x&run=false");
        for next in ["/api/v1/sql?q=x", "/api/v1/sql/download?q=x", "/a/%2E./sql?q=x"] {
            assert_eq!(local_target(next).to_string(), "/", "{next}");
        }
    }

    #[test]
    fn the_cookies_of_other_programs_do_not_matter() {
        let headers = headers(&[("cookie", "x=한; theme2=a; theme=dark"), ("cookie", "theme=light")]);
        assert_eq!(cookies(&headers, "theme").collect::<Vec<_>>(), ["dark", "light"]);
    }
}
