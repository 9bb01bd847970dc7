//! Random bytes for ids, keys and token seeds.

use crate::error::{Result, err};

/// Fills a buffer with random bytes. Plans take it as an argument, so that tests are repeatable.
pub type FillRandom<'a> = &'a mut dyn FnMut(&mut [u8]) -> Result<()>;

/// The [`FillRandom`] of the operating system.
pub fn os_random(bytes: &mut [u8]) -> Result<()> {
    getrandom::fill(bytes).map_err(|error| err!(Local, "this machine has no random numbers: {error}"))
}

/// Bytes from [`os_random`].
pub fn random_bytes<const N: usize>() -> Result<[u8; N]> {
    draw(&mut os_random)
}

pub(crate) fn draw<const N: usize>(random: FillRandom<'_>) -> Result<[u8; N]> {
    let mut bytes = [0; N];
    random(&mut bytes).map(|()| bytes)
}
