//! The macros that declare job options, and the enums of their words.

/// Declares a stored struct, its view for the API, and its options. `table.rs` explains an entry.
macro_rules! options {
    (
        $(#[$stored_attribute:meta])* pub struct $Stored:ident { $($first_fields:tt)* }
        $(#[$view_attribute:meta])* pub struct $View:ident $(<$life:lifetime>)?;
        $(
            $(#[doc = $description:literal])+
            $name:ident: $type:ty => $shown:ty,
            default $default:literal, level $level:literal, section $section:literal
            $(, field $($field:ident).+)? $(, stored $stored:literal)? $(, alias $alias:literal)?
            $(, see $see:literal)? $(, read $read:path)? $(, show $show:path)?;
            $(..$part:ident: $Part:ty => $PartView:ty;)?
        )+
    ) => {
        $(#[$stored_attribute])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        pub struct $Stored {
            $($first_fields)*
            $($(
                #[doc = concat!("See [`", stringify!($View), "::", stringify!($name), "`].")]
                #[serde(default, rename = $stored)]
                pub $name: $type,
            )?)+
        }

        #[derive(Clone, Debug, JsonSchema, Serialize)]
        $(#[$view_attribute])*
        pub struct $View $(<$life>)? {$(
            $(#[doc = $description])+
            #[serde(skip_serializing_if = "is_unset")]
            pub $name: $shown,
            $(
                /// Options that have a view of their own.
                #[serde(flatten)]
                pub $part: $PartView,
            )?
        )+}

        impl $Stored {
            /// The names of the options, without those of a flattened part.
            pub const NAMES: &[&str] = &[$(stringify!($name)),+];

            pub(super) const OPTIONS: &[JobOption; $Stored::NAMES.len()] = &[$(JobOption {
                name: stringify!($name),
                alias: first!($(Some($alias),)? None),
                kind: <$type>::KIND,
                default: $default,
                level: $level,
                description: concat!($($description),+).trim_ascii(),
                section: $section,
                see: first!($(Some($see),)? None),
            }),+];

            /// Takes the options from the fields of a JSON object.
            pub(in crate::model) fn read(fields: &mut Fields) -> Result<Self, SpecError> {
                let ([$($name),+], mut all) = (Self::OPTIONS, Self::default());
                $(
                    let value = first!($($read,)? <$type>::read)(fields, $name)?;
                    first!($(all.$($field).+,)? all.$name) = value;
                    $(all.$part = <$Part>::read(fields)?;)?
                )+
                Ok(all)
            }

            /// Returns the highest level of the options that are set; 0 if none is.
            #[doc(hidden)]
            pub fn level(&self) -> u32 {
                let mut level = 0;
                $(
                    if !is_unset(&first!($(self.$($field).+,)? self.$name)) {
                        level = level.max($level);
                    }
                    $(level = level.max(self.$part.level());)?
                )+
                level
            }
        }

        impl$(<$life>)? From<&$($life)? $Stored> for $View $(<$life>)? {
            fn from(all: &$($life)? $Stored) -> Self {
                let [$($name),+] = $Stored::OPTIONS;
                Self {$(
                    $name: {
                        let shown = first!($(all.$($field).+,)? all.$name).show($name);
                        first!($($show(all, shown),)? shown)
                    },
                    $($part: all.$part.into(),)?
                )+}
            }
        }
    };
}

/// Expands to its first argument, so that an optional part of an entry can have a fallback.
macro_rules! first {
    ($first:expr $(, $fallback:expr)?) => {
        $first
    };
}

/// Declares an enum that is the value of an option, with the word for each variant.
macro_rules! choice {
    (
        $(#[$attribute:meta])*
        pub enum $Name:ident { $($(#[$about:meta])* $variant:ident = $word:literal,)+ }
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        pub enum $Name {
            $($(#[$about])* $variant,)+
        }

        impl $Name {
            /// All values.
            pub const ALL: [Self; [$($word),+].len()] = [$(Self::$variant),+];

            /// Returns the name in the API.
            pub fn as_str(self) -> &'static str {
                <Self as value::Choice>::WORDS[self as usize]
            }
        }

        impl value::Choice for $Name {
            const VALUES: &[Self] = &Self::ALL;
            const WORDS: &[&str] = &[$($word),+];

            fn word(self) -> &'static str {
                self.as_str()
            }
        }
    };
}

pub(super) use {choice, first, options};
