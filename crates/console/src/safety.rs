//! The rules that protect the console from other web sites. All are pure.

use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;

use crate::urls::{self, Url};

/// Pages load only the console's own assets, and no other page can embed them.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";
const HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", POLICY),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    // With `no-referrer`, browsers would send `Origin: null` with the console's own forms.
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-robots-tag", "noindex"),
];

/// Adds the headers of every response. Only assets may be stored.
pub(crate) fn protect(mut response: Response) -> Response {
    let headers = response.headers_mut();
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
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

/// Whether a page of another origin loads the address as an image, a frame or data. It could start searches and measure their time.
pub(crate) fn is_embedded(headers: &HeaderMap) -> bool {
    is_foreign_site(headers) && header_text(headers, "sec-fetch-dest").is_some_and(|target| target != "document")
}

fn is_foreign_site(headers: &HeaderMap) -> bool {
    header_text(headers, "sec-fetch-site").is_some_and(|site| !["same-origin", "none"].contains(&site))
}

/// Whether a browser sent the request for a page of another origin. Programs such as curl send neither header.
pub(crate) fn is_cross_origin(headers: &HeaderMap) -> bool {
    // A foreign page cannot add `X-Forwarded-Host`: that needs a preflight request, which the console never permits.
    let hosts = ["host", "x-forwarded-host"].into_iter().filter_map(|name| header_text(headers, name));
    let mut hosts = hosts.flat_map(|hosts| hosts.split(',')).map(str::trim);
    let is_foreign_origin = header_text(headers, "origin").is_some_and(|origin| {
        origin.split_once("://").is_none_or(|(_, origin)| !hosts.any(|host| host.eq_ignore_ascii_case(origin)))
    });
    is_foreign_site(headers) || is_foreign_origin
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
    if is_plain && path.starts_with('/') && !path.contains("//") {
        Url::of_request(path, query)
    } else {
        urls::overview()
    }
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
    fn the_cookies_of_other_programs_do_not_matter() {
        let headers = headers(&[("cookie", "x=한; theme2=a; theme=dark"), ("cookie", "theme=light")]);
        assert_eq!(cookies(&headers, "theme").collect::<Vec<_>>(), ["dark", "light"]);
    }
}
