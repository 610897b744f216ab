//! Maps namespaces to buckets by hash, and buckets to groups by a table in the state.
//!
//! The hash function is part of the format, and the table is fixed at bootstrap. If either changed,
//! nodes would look for a namespace's events in the wrong log.
//!
//! Namespaces that share a group leave gaps in each other's offsets; these gaps have no meaning.

use roomcast_types::ids::GroupId;
use xxhash_rust::xxh3::xxh3_64;

/// The number of buckets. Part of the format; it must never change.
pub const BUCKET_COUNT: u32 = 1024;

/// Returns the bucket of a namespace. Part of the format; it must never change.
#[must_use]
pub fn bucket_of(namespace: &str) -> u32 {
    let bucket = xxh3_64(namespace.as_bytes()) % u64::from(BUCKET_COUNT);
    u32::try_from(bucket).expect("a remainder of BUCKET_COUNT fits in u32")
}

/// Returns the initial bucket table, which assigns buckets to groups round-robin.
#[must_use]
pub fn default_table(groups: u32) -> Vec<GroupId> {
    (0..BUCKET_COUNT)
        .map(|bucket| bucket % groups.max(1))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_part_of_the_format() {
        assert_eq!(bucket_of("/"), 558);
        assert_eq!(bucket_of("/chat"), 63);
    }

    #[test]
    fn the_default_table_uses_every_group() {
        let table = default_table(4);
        assert_eq!(table.len(), 1024);
        assert_eq!(table[..5], [0, 1, 2, 3, 0]);
        assert!(default_table(0).iter().all(|&group| group == 0));
    }
}
