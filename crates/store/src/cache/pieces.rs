//! A vector that grows in chunks (pieces), so that a push reallocates at most one chunk.

use clockwise_core::{Knob, knob};

/// How many items a piece has.
const PIECE: Knob = knob!(PIECE, 1_024, 8..=8);

pub(super) struct Pieces<T> {
    pieces: Vec<Vec<T>>,
    len: usize,
}

impl<T> Default for Pieces<T> {
    /// An empty list, without memory.
    fn default() -> Pieces<T> {
        Pieces { pieces: Vec::new(), len: 0 }
    }
}

impl<T> Pieces<T> {
    /// How many items there are.
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Memory of the list itself, in bytes.
    pub(super) fn allocation_bytes(&self) -> usize {
        let last = self.pieces.last().map_or(0, Vec::capacity);
        let whole = self.pieces.len().saturating_sub(1) * PIECE.get();
        size_of::<T>() * (whole + last) + size_of::<Vec<T>>() * self.pieces.capacity()
    }

    #[inline]
    pub(super) fn get(&self, at: usize) -> &T {
        &self.pieces[at / PIECE.get()][at % PIECE.get()]
    }

    #[inline]
    pub(super) fn get_mut(&mut self, at: usize) -> &mut T {
        &mut self.pieces[at / PIECE.get()][at % PIECE.get()]
    }

    pub(super) fn push(&mut self, item: T) {
        match self.pieces.last_mut() {
            Some(last) if last.len() < PIECE.get() => {
                if last.len() == last.capacity() {
                    last.reserve_exact(last.len().clamp(4, PIECE.get() - last.len()));
                }
                last.push(item);
            }
            first => {
                let mut piece = if first.is_some() { Vec::with_capacity(PIECE.get()) } else { Vec::new() };
                piece.push(item);
                self.pieces.push(piece);
            }
        }
        self.len += 1;
    }

    /// Removes the last item.
    pub(super) fn pop(&mut self) -> Option<T> {
        let piece = self.pieces.last_mut()?;
        let last = piece.pop();
        if piece.is_empty() {
            self.pieces.pop();
            if self.pieces.is_empty() {
                self.pieces = Vec::new();
            }
        }
        self.len -= usize::from(last.is_some());
        last
    }
}
