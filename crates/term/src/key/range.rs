//! Bounds of range scans over composite keys.

/// Returns the smallest key greater than every key that starts with `prefix`: the exclusive upper bound of a
/// prefix scan. Returns `None` if the prefix is empty or all `FF`, which no encoded term is; the scan is then
/// unbounded.
///
/// ```
/// use mnemon_term::{Keying, key};
///
/// let mut prefix = Vec::new();
/// key::encode("blue", Keying::Numeric, &mut prefix);
/// let end = key::successor_of_prefix(&prefix).expect("a term's key is never all FF");
///
/// let mut entry = prefix.clone();
/// key::encode(42, Keying::Exact, &mut entry);
/// assert!(prefix < entry && entry < end);
/// ```
pub fn successor_of_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let mut bound = prefix.to_vec();
    increment(&mut bound).then_some(bound)
}

/// The in-place form of [`successor_of_prefix`]. Returns `false` and leaves `prefix` empty if there is no
/// successor.
pub fn increment(prefix: &mut Vec<u8>) -> bool {
    while let Some(last) = prefix.last_mut() {
        if let Some(next) = last.checked_add(1) {
            *last = next;
            return true;
        }
        prefix.pop();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_successor_is_the_least_key_past_the_prefix() {
        assert_eq!(successor_of_prefix(&[1, 2]), Some(vec![1, 3]));
        assert_eq!(successor_of_prefix(&[1, 0xFF, 0xFF]), Some(vec![2]));
        assert_eq!(successor_of_prefix(&[0xFF]), None);
        assert_eq!(successor_of_prefix(&[]), None);
    }
}
