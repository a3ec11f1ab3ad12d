//! Serves requests over Unix or UDP datagrams.
//!
//! A server calls a handler for each client: an `async fn` that receives and sends datagrams, and returns when it is
//! done with the client.
//!
//! ```
//! use std::error::Error;
//! use std::time::Duration;
//!
//! use adapter_smol::Addr;
//! use adapter_smol::server::{Client, Json, Options, Peer, serve};
//!
//! /// Adds the numbers that a client sends, until it has sent nothing for a minute.
//! async fn sum(mut peer: Peer) -> Result<(), Box<dyn Error + Send + Sync>> {
//!     let mut sum = 0;
//!     while let Ok(Json(number)) = peer.recv_within::<Json<i64>>(Duration::from_secs(60)).await {
//!         sum += number;
//!         peer.send(Json(sum))?;
//!     }
//!     Ok(())
//! }
//!
//! # fn main() -> Result<(), Box<dyn Error>> {
//! # smol::block_on(async {
//! # let path = std::env::temp_dir().join(format!("swim-doc-smol-{}", std::process::id()));
//! # let path = path.to_str().ok_or("a path")?.to_owned();
//! let addr = Addr::unix_path(path.as_bytes())?;
//! let server = serve(addr.clone(), sum)?;
//!
//! // On Linux and over UDP, `Client::connect(addr)` lets the system choose the client's address.
//! let local = Addr::unix_path(format!("{path}.client").as_bytes())?;
//! let mut client = Client::connect_with(addr, Some(&local), Options::default())?;
//! client.send(Json(40))?;
//! client.send(Json(2))?;
//! assert_eq!(client.recv::<Json<i64>>().await?.0, 40);
//! assert_eq!(client.recv::<Json<i64>>().await?.0, 42);
//!
//! server.shutdown().await;
//! # Ok(())
//! # })
//! # }
//! ```
//!
//! [`swim_driver::server`] describes handlers, bodies and limits.

use std::error::Error;
use std::future::Future;

use swim_core::Addr;
pub use swim_driver::server::{
    Credentials, Datagram, Decode, Encode, Json, Options, OptionsError, Peer, Postcard, RecvError, SendError,
    Sender, Server, Stats, Unnamed,
};

use crate::error::BindError;
use crate::runtime::Smol;

/// A socket that receives only from one server.
pub type Client = swim_driver::server::Client<Smol>;

/// Serves at `addr` with the default [`Options`].
///
/// The path of a Unix socket should be absolute. A file that a dead process left there is replaced, and the file is
/// removed when the server ends.
///
/// Over UDP, use the address that clients send to. A server at `0.0.0.0` or `[::]` responds from the address that the
/// system chooses, and clients ignore responses from another address.
///
/// # Errors
///
/// [`BindError`] if the socket cannot be bound.
pub fn serve<F, Fut, E>(addr: impl Into<Addr>, handler: F) -> Result<Server, BindError>
where
    F: Fn(Peer) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<(), E>> + Send + 'static,
    E: Into<Box<dyn Error + Send + Sync>> + 'static,
{
    serve_with(addr, Options::default(), handler)
}

/// Like [`serve`], with other [`Options`].
///
/// # Errors
///
/// See [`serve`]. Also [`BindError::Options`] if an option is out of range.
pub fn serve_with<F, Fut, E>(addr: impl Into<Addr>, options: Options, handler: F) -> Result<Server, BindError>
where
    F: Fn(Peer) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<(), E>> + Send + 'static,
    E: Into<Box<dyn Error + Send + Sync>> + 'static,
{
    swim_driver::server::serve::<Smol, _, _, _>(addr.into(), options, handler)
}
