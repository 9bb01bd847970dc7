//! The limits of users and rules. They apply to changes: stored users are read whatever their size.

/// The most users outside of namespaces, including `default`.
pub const USERS: usize = 1_000;
/// The most users of all namespaces together.
pub const NAMESPACE_USERS: usize = 4_000;
/// The longest name of a user.
pub const NAME_BYTES: usize = 256;
/// The most passwords of one user.
pub const PASSWORDS: usize = 16;
/// The most key patterns of one user, and the most channel patterns.
pub const PATTERNS: usize = 256;
/// The longest pattern, and the longest rule about a command.
pub const PATTERN_BYTES: usize = 512;
/// The most rules about commands that one user keeps.
pub const COMMAND_RULES: usize = 1_024;
/// The most rules in one change.
pub const RULES: usize = 2_048;
