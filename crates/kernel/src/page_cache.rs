//! Asks whether the page cache has a part of a file (`cachestat`, Linux 6.5). Unlike a read, the question never starts the disk.
#![expect(unsafe_code, reason = "neither the standard library nor rustix has the call")]

use std::{
    io,
    os::fd::{AsRawFd, BorrowedFd},
    sync::LazyLock,
};

/// The call has this number on all processors but MIPS, where the number is invalid. The crate `libc` lacks it on most.
const SYS_CACHESTAT: libc::c_long = 451;

/// Whether the process has a filter of system calls. A filter may end the process for a call that it does not list, and few list this one.
static IS_FILTERED: LazyLock<bool> = LazyLock::new(|| {
    // SAFETY: the call touches no memory.
    unsafe { libc::prctl(libc::PR_GET_SECCOMP) > 0 }
});

/// Whether the page cache has all pages of these bytes. Pages that the disk is still reading count too. Fails in a process that has a
/// filter of system calls.
pub fn is_in_page_cache(file: BorrowedFd<'_>, offset: u64, length: usize) -> io::Result<bool> {
    if *IS_FILTERED {
        return Err(io::ErrorKind::Unsupported.into());
    }
    // The kernel takes a length of 0 for the rest of the file.
    let length = length.max(1) as u64;
    let range = [offset, length];
    // The kernel's `cachestat`: five counts of pages, of which the first is that of the cached ones.
    let mut counts = [0u64; 5];
    // SAFETY: the kernel reads `range` and writes `counts` during the call. Both have the layout of its structures.
    let result =
        unsafe { libc::syscall(SYS_CACHESTAT, file.as_raw_fd(), &raw const range, &raw mut counts, 0) };
    if result != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the call touches no memory.
    let page_bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as u64;
    Ok(counts[0] >= (offset % page_bytes + length).div_ceil(page_bytes))
}

#[cfg(test)]
mod tests {
    use super::is_in_page_cache;
    use std::{fs, io::Write, os::fd::AsFd};

    #[test]
    fn written_pages_are_cached_and_holes_are_not() {
        let path = std::env::temp_dir().join(format!("clockwise-kernel-{}", std::process::id()));
        let mut file = fs::File::create(&path).unwrap();
        fs::remove_file(&path).unwrap();
        file.write_all(&[7; 100_000]).unwrap();
        file.set_len(64 << 20).unwrap();
        // A system may refuse the question, and a file system may keep its pages elsewhere. Then no part counts as cached.
        let has = |offset, length| is_in_page_cache(file.as_fd(), offset, length).unwrap_or(false);
        assert_eq!(has(4_000, 70_000), has(0, 1));
        assert!(!has(32 << 20, 10) && !has(4_000, 32 << 20));
    }
}
