//! The trace of a run: a hash that is the same for two runs if and only if they behaved identically, and readable lines if requested.

/// Padding of this length or more is shortened in a line.
const PADDING: &str = "................";

/// The trace of a run.
#[derive(Debug, Default)]
pub struct Trace {
    hash: u64,
    text: Option<Vec<String>>,
}

impl Trace {
    /// An empty trace. It keeps lines only if `text` is set.
    pub fn new(text: bool) -> Trace {
        Trace { hash: 0x243f_6a88_85a3_08d3, text: text.then(Vec::new) }
    }

    /// The hash so far.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Adds a number to the hash.
    pub fn number(&mut self, number: u64) {
        let mixed = (self.hash ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.hash = mixed ^ mixed.rotate_right(29);
    }

    /// Adds bytes to the hash.
    pub fn bytes(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks::<8>();
        for word in words {
            self.number(u64::from_le_bytes(*word));
        }
        let tail = rest.iter().fold(1u64, |tail, byte| (tail << 8) | u64::from(*byte));
        self.number(tail);
    }

    /// Adds a line. The text is created only if lines are kept.
    pub fn line(&mut self, at_us: u64, line: impl FnOnce() -> String) {
        if let Some(text) = &mut self.text {
            let mut line = line();
            // Large values are mostly padding.
            while let Some(at) = line.find(PADDING) {
                let end = line[at..].find(|it| it != '.').map_or(line.len(), |length| at + length);
                line.replace_range(at..end, &format!("<{} dots>", end - at));
            }
            text.push(format!("{:>5}.{:06} {line}", at_us / 1_000_000, at_us % 1_000_000));
        }
    }

    /// The lines.
    pub fn take_text(&mut self) -> Vec<String> {
        self.text.take().unwrap_or_default()
    }
}
