//! Measures the reservations, queues and indexes that the macro `budgets` lists.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use swim_core::Instant;

/// The sizes other than 0, by the paths of their fields.
pub(crate) type Sizes = BTreeMap<String, u64>;

pub(crate) trait Audit {
    fn audit(&self, path: &str, sizes: &mut Sizes);
}

/// A collection whose elements are measured, and added up.
pub(crate) trait Elements {
    fn audit_each(&self, path: &str, sizes: &mut Sizes);
}

impl Audit for u64 {
    fn audit(&self, path: &str, sizes: &mut Sizes) {
        if *self > 0 {
            *sizes.entry(path.into()).or_default() += self;
        }
    }
}

macro_rules! audit_as_number {
    ($([$($generics:tt)*] $type:ty => $number:expr,)*) => {$(
        impl<$($generics)*> Audit for $type {
            fn audit(&self, path: &str, sizes: &mut Sizes) {
                let number: fn(&Self) -> u64 = $number;
                number(self).audit(path, sizes);
            }
        }
    )*};
}

audit_as_number! {
    [] bool => |flag| u64::from(*flag),
    [] u16 => |number| u64::from(*number),
    [] u32 => |number| u64::from(*number),
    [] usize => |number| *number as u64,
    // A timer that is set.
    [] Instant => |_| 1,
    [T] Vec<T> => |all| all.len() as u64,
    [T] VecDeque<T> => |all| all.len() as u64,
    [T] BTreeSet<T> => |all| all.len() as u64,
    [K, V] BTreeMap<K, V> => |all| all.len() as u64,
}

impl<T: Audit> Audit for Option<T> {
    fn audit(&self, path: &str, sizes: &mut Sizes) {
        if let Some(inner) = self {
            inner.audit(path, sizes);
        }
    }
}

impl<T: Audit> Audit for Box<T> {
    fn audit(&self, path: &str, sizes: &mut Sizes) {
        T::audit(self, path, sizes);
    }
}

impl<T: Audit, const N: usize> Audit for [T; N] {
    fn audit(&self, path: &str, sizes: &mut Sizes) {
        for element in self {
            element.audit(path, sizes);
        }
    }
}

impl<T: Audit> Elements for Vec<T> {
    fn audit_each(&self, path: &str, sizes: &mut Sizes) {
        for element in self {
            element.audit(path, sizes);
        }
    }
}

impl<K, V: Audit> Elements for BTreeMap<K, V> {
    fn audit_each(&self, path: &str, sizes: &mut Sizes) {
        for element in self.values() {
            element.audit(path, sizes);
        }
    }
}
