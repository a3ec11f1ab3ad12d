//! Attributes for tests.

use proc_macro::{TokenStream, TokenTree};

/// Adds a function without arguments to `tests::registered`. With `#[macro_use]`, it replaces the built-in attribute in all
/// modules.
#[proc_macro_attribute]
pub fn test(_arguments: TokenStream, mut function: TokenStream) -> TokenStream {
    let is_fn = |token: &TokenTree| matches!(token, TokenTree::Ident(word) if word.to_string() == "fn");
    let name = function.clone().into_iter().skip_while(|token| !is_fn(token)).nth(1).expect("a function");
    let test = format!("::tests::Test {{ path: concat!(module_path!(), \"::{name}\"), body: {name} }}");
    function.extend(format!("::tests::submit! {{ {test} }}").parse::<TokenStream>());
    function
}

/// `depth::large_test` in an unoptimised build: the function is type-checked, and no code is generated for it.
#[proc_macro_attribute]
pub fn type_checked(_arguments: TokenStream, function: TokenStream) -> TokenStream {
    let mut item: TokenStream = "#[allow(dead_code)]".parse().expect("an attribute");
    item.extend(function);
    item
}
