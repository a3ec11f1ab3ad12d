//! The exit hook of the C library, for which the standard library has no function. This is the crate's only unsafe code.

#![allow(unsafe_code, reason = "it declares a foreign function")]

// SAFETY: C89 defines this function with this type, and the standard library links the C library on all supported systems. It
// only stores the pointer, and a function stays valid until its program or library is unloaded, which calls it first.
unsafe extern "C" {
    safe fn atexit(hook: extern "C" fn()) -> std::ffi::c_int;
}

/// Calls `hook` when `main` returns or panics, and at `process::exit`, except on Windows. Returns `false` if memory is short.
pub(crate) fn at_exit(hook: extern "C" fn()) -> bool {
    atexit(hook) == 0
}
