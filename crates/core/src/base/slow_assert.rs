//! Assertions that cost too much for a release.

/// Whether [`slow_assert!`](crate::slow_assert) checks. The simulator turns on `bugs`, and with it all tests of the workspace.
pub const IS_ENABLED: bool = cfg!(any(debug_assertions, test, feature = "bugs"));

/// Like `debug_assert!`, which the `dev` profile turns off in the simulated crates.
#[macro_export]
macro_rules! slow_assert {
    ($($arguments:tt)+) => {
        if $crate::base::slow_assert::IS_ENABLED {
            assert!($($arguments)+);
        }
    };
}

#[cfg(test)]
mod tests {
    #[test]
    #[should_panic = "sorted"]
    fn a_false_condition_fails_a_test() {
        slow_assert!([2, 1].is_sorted(), "sorted");
    }
}
