//! A compact type for fields that have their default value in nearly all jobs: [`BoxedDefault`].

use std::fmt;
use std::ops::Deref;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A type whose default value is available as a constant.
pub trait Nothing: Default + PartialEq + 'static {
    /// The default value.
    const NOTHING: &'static Self;
}

impl Nothing for String {
    const NOTHING: &'static Self = &Self::new();
}

impl<T: PartialEq + 'static> Nothing for Vec<T> {
    const NOTHING: &'static Self = &Self::new();
}

/// A `T` that takes only the size of a pointer while it has its default value; any other value is
/// stored on the heap. Its serialized form is that of `T`.
#[derive(Clone, PartialEq, Eq)]
pub struct BoxedDefault<T> {
    /// The value, or `None` for [`Nothing::NOTHING`].
    value: Option<Box<T>>,
}

impl<T: Nothing> BoxedDefault<T> {
    /// Changes the value, and returns the result of `change`.
    pub fn edit<R>(&mut self, change: impl FnOnce(&mut T) -> R) -> R {
        if let Some(value) = self.value.as_deref_mut() {
            let result = change(value);
            self.value.take_if(|value| **value == *T::NOTHING);
            return result;
        }
        let mut value = T::default();
        let result = change(&mut value);
        *self = value.into();
        result
    }
}

impl<T> Default for BoxedDefault<T> {
    fn default() -> Self {
        Self { value: None }
    }
}

impl<T: Nothing> From<T> for BoxedDefault<T> {
    fn from(value: T) -> Self {
        Self { value: Some(value).filter(|value| value != T::NOTHING).map(Box::new) }
    }
}

impl From<&str> for BoxedDefault<String> {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl<T: Nothing> Deref for BoxedDefault<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value.as_deref().unwrap_or(T::NOTHING)
    }
}

impl<T: Nothing + fmt::Debug> fmt::Debug for BoxedDefault<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl<T: Nothing + Serialize> Serialize for BoxedDefault<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}

impl<'de, T: Nothing + Deserialize<'de>> Deserialize<'de> for BoxedDefault<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode, encode};

    #[test]
    fn only_a_value_takes_memory() {
        assert_eq!(size_of::<BoxedDefault<String>>(), size_of::<usize>());
        let mut text = BoxedDefault::<String>::from("");
        assert!(text.value.is_none() && text.is_empty());
        text.edit(|text| text.push('a'));
        assert_eq!((text.as_str(), text.value.is_some()), ("a", true));
        assert_eq!(text.edit(String::pop), Some('a'));
        assert_eq!(text, BoxedDefault::default());
    }

    #[test]
    fn it_has_the_bytes_of_its_value() {
        for value in ["", "a"] {
            let rare = BoxedDefault::<String>::from(value);
            assert_eq!(encode(&rare), encode(&value));
            assert_eq!(decode::<BoxedDefault<String>>("text", &encode(&rare)), Ok(rare));
        }
    }
}
