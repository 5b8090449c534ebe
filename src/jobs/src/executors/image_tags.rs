//! References in the tag of an image. The author of a job chooses the registry and the repository,
//! and no value can change these. The leader inserts the values, so a node sees a fixed image.

use super::executor::Executor;
use super::references::{self, Format, Kinds, Reference};
use super::secret_refs;
use super::values::Quoted;

/// The most characters of a tag, by the OCI distribution specification.
const TAG_LEN_MAX: usize = 128;

/// After these words and a colon, engines read the id or the path of any image.
const NO_REPOSITORIES: [&str; 9] = [
    "sha256",
    "sha384",
    "sha512",
    "containers-storage",
    "dir",
    "docker-archive",
    "docker-daemon",
    "oci",
    "oci-archive",
];

fn is_tag(text: &str) -> bool {
    let is_letter = |c: char| c.is_ascii_alphanumeric() || c == '_';
    text.len() <= TAG_LEN_MAX
        && text.starts_with(is_letter)
        && text.chars().all(|c| is_letter(c) || c == '.' || c == '-')
}

/// Splits an image with references into its fixed name and its tag or digest.
///
/// # Errors
/// If a reference is outside of the tag.
pub(super) fn split(image: &str, kinds: Kinds) -> Result<(&str, &str), String> {
    let image = image.trim();
    let first = references::all(image, kinds).next().map_or(image.len(), |(at, _)| at);
    let parts = image[..first].rfind(':').map(|at| (&image[..at], &image[at + 1..]));
    let is_safe = |(name, tag): &(&str, &str)| {
        let name = secret_refs::fill(name, |_| Some("a"));
        let example = |it: &Reference<'_>| (it.format != Format::Json).then(|| "a".to_owned());
        !name.is_empty()
            && !NO_REPOSITORIES.contains(&name.as_str())
            && is_tag(&references::replace(tag, kinds, example))
    };
    parts.filter(is_safe).ok_or_else(|| {
        "a reference can only be in the tag: write a fixed name, as in app:${param:tag}".to_owned()
    })
}

impl Executor {
    /// Returns the setting `image` with the `value` of each reference, or `None` if there is
    /// nothing to insert.
    ///
    /// # Errors
    /// If the values do not give a tag.
    #[doc(hidden)]
    pub fn image_with(
        self,
        image: &str,
        kinds: Kinds,
        value: impl FnMut(&Reference<'_>) -> Option<String>,
    ) -> Result<Option<String>, String> {
        if !self.has_field("image") || references::valid(image, kinds).next().is_none() {
            return Ok(None);
        }
        let (name, tag) = split(image, kinds)?;
        match references::replace(tag, kinds, value) {
            tag if is_tag(&tag) => Ok(Some(format!("{name}:{tag}"))),
            tag => Err(format!(
                "the tag {} of the image is not valid: use up to {TAG_LEN_MAX} letters, digits, \
                 _, . and -, without . or - at the start",
                Quoted::new(&tag)
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(image: &str, value: &str) -> Result<Option<String>, String> {
        let image = image.replace('*', "${param:tag}");
        Executor::Docker.image_with(&image, Kinds::ALL, |_| Some(value.to_owned()))
    }

    #[test]
    fn value_is_only_ever_a_tag() {
        for image in ["app:*", "host:5000/a/b:v*-slim", "${secret:host}/a:*.*", "a@sha256:*"] {
            assert_eq!(with(image, "1.2"), Ok(Some(image.replace('*', "1.2"))));
        }
        for image in ["*", "*:1", "a/*", "host:*/a", "host:1/*", "a@*", "${secret:a}*", "sha256:*"]
        {
            assert!(with(image, "1").unwrap_err().contains("only be in the tag"), "{image}");
        }
        for value in ["", "5000/other", "1@sha256:0", "a b", "-a", "${secret:a}", &"a".repeat(129)]
        {
            assert!(with("app:*", value).unwrap_err().contains("is not valid"), "{value}");
        }
    }
}
