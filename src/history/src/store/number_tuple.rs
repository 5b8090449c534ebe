//! Tuples of numbers as keys and values of tables, without allocations: [`Numbers`].

use std::cmp::Ordering;
use std::marker::PhantomData;

use redb::{Key, TypeName, Value};

/// Stores the tuple `T` with the same bytes, order and type name as redb does. redb itself
/// allocates a vector each time that it encodes a tuple.
#[derive(Debug)]
pub(super) struct Numbers<T>(PhantomData<T>);

macro_rules! numbers {
    ($($at:tt: $type:ty),+) => {
        impl Value for Numbers<($($type),+)> {
            type SelfType<'a> = ($($type),+);
            type AsBytes<'a> = [u8; 0 $(+ size_of::<$type>())+];

            fn fixed_width() -> Option<usize> {
                Some(size_of::<Self::AsBytes<'_>>())
            }

            fn from_bytes<'a>(mut data: &'a [u8]) -> Self::SelfType<'a>
            where
                Self: 'a,
            {
                ($(<$type>::from_le_bytes(take(&mut data))),+)
            }

            fn as_bytes<'a, 'b: 'a>(value: &'a Self::SelfType<'b>) -> Self::AsBytes<'a>
            where
                Self: 'b,
            {
                joined(&[$(&value.$at.to_le_bytes()[..]),+])
            }

            fn type_name() -> TypeName {
                <($($type),+) as Value>::type_name()
            }
        }

        impl Key for Numbers<($($type),+)> {
            fn compare(one: &[u8], two: &[u8]) -> Ordering {
                Self::from_bytes(one).cmp(&Self::from_bytes(two))
            }
        }
    };
}

numbers!(0: u64, 1: u32);
numbers!(0: u64, 1: u64);
numbers!(0: u64, 1: u64, 2: u32);
numbers!(0: u64, 1: u64, 2: u64);
numbers!(0: i64, 1: u64, 2: u64, 3: u32);

/// Removes the first `N` bytes from `data`, and returns them.
fn take<const N: usize>(data: &mut &[u8]) -> [u8; N] {
    let (first, rest) = data.split_first_chunk::<N>().expect("redb passes the fixed width");
    *data = rest;
    *first
}

/// Concatenates `parts`, which have `N` bytes in all.
fn joined<const N: usize>(parts: &[&[u8]]) -> [u8; N] {
    let (mut bytes, mut at) = ([0; N], 0);
    for part in parts {
        bytes[at..at + part.len()].copy_from_slice(part);
        at += part.len();
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    type Tuple = (i64, u64, u64, u32);

    #[test]
    fn numbers_are_stored_like_the_tuples_of_redb() {
        assert_eq!(Numbers::<Tuple>::fixed_width(), Tuple::fixed_width());
        let all: [Tuple; 4] = [(-1, 9, 9, 9), (1, 1, 256, 0), (1, 256, 1, 0), (1, 256, 1, 1 << 31)];
        for one in all {
            let bytes = Tuple::as_bytes(&one);
            assert_eq!(Numbers::<Tuple>::as_bytes(&one).to_vec(), bytes);
            assert_eq!(Numbers::<Tuple>::from_bytes(&bytes), one);
            for two in all.map(|two| Tuple::as_bytes(&two)) {
                assert_eq!(Numbers::<Tuple>::compare(&bytes, &two), Tuple::compare(&bytes, &two));
            }
        }
    }
}
