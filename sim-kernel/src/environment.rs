//! Environment variables. libc has one list for the process, which is exchanged together with the statics.

use std::ffi::{CStr, CString, c_char};

unsafe extern "C" {
    static mut environ: *mut *mut c_char;
}

/// A list as `environ(7)` describes it. libc never frees the entries, and changes the list in place.
pub(crate) struct Environment(*mut *mut c_char);

impl Environment {
    /// The list is leaked: a stopped thread may still be reading it.
    fn new(mut entries: Vec<*mut c_char>) -> Self {
        entries.push(std::ptr::null_mut());
        Self(entries.leak().as_mut_ptr())
    }

    /// Returns a list of the current variables. Not libc's own, which the next `setenv` of any host would reallocate.
    pub(crate) fn current() -> Self {
        // SAFETY: only the thread whose turn it is uses the environment.
        Self::new(Self(unsafe { environ }).entries())
    }

    pub(crate) fn is_installed(&self) -> bool {
        // SAFETY: as above.
        self.0 == unsafe { environ }
    }

    pub(crate) fn install(&self) {
        // SAFETY: as above, and the list is valid for ever.
        unsafe { environ = self.0 }
    }

    fn entries(&self) -> Vec<*mut c_char> {
        if self.0.is_null() {
            return Vec::new();
        }
        // SAFETY: the list ends with null.
        (0..).map(|index| unsafe { *self.0.add(index) }).take_while(|entry| !entry.is_null()).collect()
    }

    /// Returns a copy in which these variables are set.
    pub(crate) fn with(&self, variables: &[(String, String)]) -> Self {
        let mut entries = self.entries();
        for (name, value) in variables {
            let prefix = format!("{name}=");
            // SAFETY: each entry ends with a zero byte.
            entries
                .retain(|entry| !unsafe { CStr::from_ptr(*entry) }.to_bytes().starts_with(prefix.as_bytes()));
            entries.extend(CString::new(prefix + value).map(CString::into_raw));
        }
        Self::new(entries)
    }
}
