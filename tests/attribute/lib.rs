//! `#[test]` for the harness of the crate `tests`. With `#[macro_use]`, it replaces the built-in attribute in all modules.

use proc_macro::{TokenStream, TokenTree};

/// Adds a function without arguments to `tests::registered`.
#[proc_macro_attribute]
pub fn test(_arguments: TokenStream, mut function: TokenStream) -> TokenStream {
    let is_fn = |token: &TokenTree| matches!(token, TokenTree::Ident(word) if word.to_string() == "fn");
    let name = function.clone().into_iter().skip_while(|token| !is_fn(token)).nth(1).expect("a function");
    let test = format!("::tests::Test {{ path: concat!(module_path!(), \"::{name}\"), body: {name} }}");
    function.extend(format!("::tests::submit! {{ {test} }}").parse::<TokenStream>());
    function
}
