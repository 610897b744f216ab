//! Limits that only damaged data exceeds. Such data is rejected when it is decoded.

/// The highest log index, term or other counter. No cluster counts this far, and adding to such a
/// number cannot overflow.
pub const COUNTER_MAX: u64 = 1 << 62;
/// The most Raft groups. It is far above the range of the setting `groups`, and bounds the memory
/// that a number in a file or in a message can make a node allocate.
pub const GROUPS_MAX: u32 = 1 << 16;
