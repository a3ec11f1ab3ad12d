//! Codecs for the protocols of three other systems, so that their unchanged programs can communicate with a cluster.
//!
//! This crate is frozen: it gets fixes, and no new features.
//!
//! | module | peers | transport |
//! |---|---|---|
//! | [`swim_protocol`] | members that run Python's `swim-protocol` 0.6.3 | UDP, and TCP for long packets |
//! | [`cbor`] | clients and services of CBOR-RPC (`runtime.remote`) | UDP |
//! | [`yoton`] | contexts of Yoton, the messaging library of Pyzo | TCP |
//!
//! This crate does no IO. Decoded values borrow from the input, and a peer's message needs at most a small multiple of
//! its length in memory. The program `swim` has a bridge for each protocol:
//! `swim bridge --help`.
//!
//! # Features
//!
//! `swim-protocol`, `cbor` and `yoton` enable the module of that name. All are on by default. Only the first has
//! dependencies.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

#[cfg(feature = "cbor")]
pub mod cbor;
#[cfg(feature = "swim-protocol")]
pub mod swim_protocol;
#[cfg(feature = "yoton")]
pub mod yoton;
