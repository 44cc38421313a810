//! The stylesheet, the scripts and the icon. They are part of the program.

use std::sync::LazyLock;

use axum::http::{HeaderMap, StatusCode, header};
use axum::response::Response;
use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};

use crate::responses::{response, with_header};
use crate::safety::header_text;
use crate::urls::Url;

const ICON: &str = include_str!("../assets/icon.svg");
/// The path, the media type and the content of each asset.
const ASSETS: [(&str, &str, &str); 6] = [
    ("/console.css", "text/css; charset=utf-8", include_str!("../assets/console.css")),
    ("/console.js", "text/javascript; charset=utf-8", include_str!("../assets/console.js")),
    ("/shop.js", "text/javascript; charset=utf-8", include_str!("../assets/shop.js")),
    ("/board.js", "text/javascript; charset=utf-8", include_str!("../assets/board.js")),
    ("/icon.svg", "image/svg+xml", ICON),
    // Browsers request this path when they display JSON.
    ("/favicon.ico", "image/svg+xml", ICON),
];

/// Changes with the content of any asset.
static REVISION: LazyLock<String> = LazyLock::new(|| {
    let digest = ASSETS.iter().fold(Sha256::new(), |digest, (_, _, content)| digest.chain_update(content));
    HEXLOWER.encode(&digest.finalize()[..6])
});

/// Returns the address of an asset. It contains the revision, so browsers can keep the asset forever.
pub(crate) fn url(path: &str) -> Url {
    Url::new(path).with("v", &*REVISION)
}

/// Returns the asset at a path.
pub(crate) fn answer(path: &str, query: &str, headers: &HeaderMap) -> Option<Response> {
    let (_, media_type, content) = ASSETS.into_iter().find(|(known, ..)| *known == path)?;

    let tag = format!("\"{}\"", *REVISION);
    let answer = match header_text(headers, "if-none-match") {
        Some(tags) if tags.contains(&tag) => response(StatusCode::NOT_MODIFIED, media_type, ""),
        _ => response(StatusCode::OK, media_type, content),
    };

    let caching = if query == url(path).query() { "public, max-age=31536000, immutable" } else { "no-cache" };
    Some(with_header(with_header(answer, header::ETAG, &tag), header::CACHE_CONTROL, caching))
}
