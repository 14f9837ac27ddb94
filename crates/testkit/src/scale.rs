//! The amount of work in a test: little by default, and more if `MNEMON_LONG_TESTS` is set.

/// Returns `long` if the environment variable `MNEMON_LONG_TESTS` is set, and `short` otherwise. Use it for
/// repetition counts and data sizes.
#[must_use]
pub fn scaled<T>(short: T, long: T) -> T {
    if std::env::var_os("MNEMON_LONG_TESTS").is_some() { long } else { short }
}
