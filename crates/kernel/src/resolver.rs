//! Chooses how glibc resolves host names.

/// Resolves host names by `/etc/hosts` and DNS only, whatever `/etc/nsswitch.conf` says. Both are built into glibc since 2.34. For any
/// other source a static program would load a module of the machine's glibc, and crash if that has another version.
///
/// Call this before the first lookup. It does nothing with other C libraries.
pub fn use_built_in_resolvers() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[expect(unsafe_code, reason = "only glibc has the function")]
    {
        unsafe extern "C" {
            fn __nss_configure_lookup(
                database: *const libc::c_char,
                sources: *const libc::c_char,
            ) -> libc::c_int;
        }
        // SAFETY: the signature is that of nss.h, and both strings end with a zero. After a failure, nsswitch.conf holds.
        unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    }
}
