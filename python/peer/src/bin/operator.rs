//! An operator for the tests of the package, who signs identities and bans.
//!
//! `operator WHO identity|ban NAME TIME` prints the document for a member. `WHO` is a number, another one for each
//! operator, and `TIME` is in milliseconds since 1970.

use std::error::Error;

use adapter_std::{Name, seed};
use swim_core::OperatorKey;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [who, document, name, time] = arguments.as_slice() else {
        return Err("operator WHO identity|ban NAME TIME".into());
    };
    let (key, name, time) = (OperatorKey::new([who.parse()?; 32], 0), Name::new(name)?, time.parse()?);
    match document.as_str() {
        "identity" => print!("{}", *key.identity(name, seed()?, time).to_text()),
        "ban" => print!("{}", key.ban(name, time)),
        other => return Err(format!("unknown document {other:?}").into()),
    }
    Ok(())
}
