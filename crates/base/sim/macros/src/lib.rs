//! The attribute `sim::test`. Rust requires a separate crate for it.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Declares a test that runs in a `sim::Schedule`, with the seed in the variable `SEED`. The test can be `async`.
#[proc_macro_attribute]
pub fn test(_arguments: TokenStream, function: TokenStream) -> TokenStream {
    let mut signature: Vec<TokenTree> = function.into_iter().collect();
    let body = signature.pop();
    let is_async = |token: &mut TokenTree| token.to_string() == "async";
    let is_async = signature.extract_if(.., is_async).count() > 0;
    let work = if is_async { call("::sim::block_on", code("async").chain(body)) } else { Vec::from_iter(body) };
    let run = call("::sim::run_test", code("||").chain(work));
    code("#[test]").chain(signature).chain([group(Delimiter::Brace, run)]).collect()
}

fn code(text: &str) -> impl Iterator<Item = TokenTree> {
    text.parse::<TokenStream>().expect("the text is valid Rust").into_iter()
}

fn call(function: &str, argument: impl IntoIterator<Item = TokenTree>) -> Vec<TokenTree> {
    code(function).chain([group(Delimiter::Parenthesis, argument)]).collect()
}

fn group(delimiter: Delimiter, tokens: impl IntoIterator<Item = TokenTree>) -> TokenTree {
    Group::new(delimiter, tokens.into_iter().collect()).into()
}
