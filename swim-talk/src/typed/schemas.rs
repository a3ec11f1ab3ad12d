//! The schemas of the types that this program sends and receives, which other members compare with their own.
//!
//! A [`TopicId`](crate::TopicId) is `Copy`, so it cannot own its schema. A static table does, with one entry for each type
//! in the program, however many topics and members use it. The table only grows, so it needs no lock.

use alloc::boxed::Box;

use once_cell::race::OnceBox;

use crate::owners::mix;
use crate::schema::Schema;

/// Returns the schema of a type, which describes how its values are encoded.
type SchemaOf = fn() -> Option<Schema>;

/// Number of lists. A program with hundreds of types compares a few keys for each message.
const BUCKETS: usize = 128;

static SCHEMAS: [OnceBox<Entry>; BUCKETS] = [const { OnceBox::new() }; BUCKETS];

struct Entry {
    /// The addresses of the [`SchemaOf`] of a message, and of its response if it has one. The compiler merges two such
    /// functions only if they return the same schema.
    key: (usize, usize),
    schema: Option<Schema>,
    next: OnceBox<Entry>,
}

/// Returns the schema of a message, or of a request with its response.
pub(super) fn find(request: SchemaOf, response: Option<SchemaOf>) -> Option<&'static Schema> {
    let key = (request as usize, response.map_or(0, |response| response as usize));
    let mut place = &SCHEMAS[(mix((key.0 ^ key.1.rotate_left(16)) as u64) >> 32) as usize % BUCKETS];
    loop {
        // Another type may take the place meanwhile, on another thread or within `describe`.
        let entry = place.get_or_init(|| {
            Box::new(Entry { key, schema: describe(request, response), next: OnceBox::new() })
        });
        if entry.key == key {
            return entry.schema.as_ref();
        }
        place = &entry.next;
    }
}

#[cold]
fn describe(request: SchemaOf, response: Option<SchemaOf>) -> Option<Schema> {
    match response.and_then(|response| find(response, None)) {
        Some(response) => find(request, None)?.with_answer(response),
        None => request(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_pair_of_types_has_its_own_schema_once_although_lists_are_shared() {
        macro_rules! schemas {
            ($($of:ty)+) => { [$(Schema::of::<$of>),+] };
        }
        let types: [SchemaOf; 12] = schemas!(u8 u16 u32 u64 i8 i16 i32 i64 f32 f64 bool char);
        assert!(types.len().pow(2) > BUCKETS);
        for request in types {
            for response in types {
                let found = find(request, Some(response)).unwrap();
                assert_eq!(*found, request().unwrap().with_answer(&response().unwrap()).unwrap());
                assert!(core::ptr::eq(found, find(request, Some(response)).unwrap()));
            }
        }
    }
}
