//! The commands of each case, and the replies that they must get. A request that fails must not pass for a cheap one.

use crate::case::{Case, DEPTH};
use anyhow::{Result, ensure};
use clockwise_wire::resp::encode_command;

/// The value of keys that are no counters.
const VALUE: [u8; 100] = [b'v'; 100];
/// What `SET` writes to a counter.
const START: u64 = 1_000;

/// Generates the pipelines of one case.
pub struct Workload {
    case: Case,
    /// The numbers of the keys.
    keys: Vec<u64>,
    /// What each key holds, if it is a counter.
    counters: Vec<u64>,
}

/// Commands that are sent together.
#[derive(Default)]
pub struct Pipeline {
    /// What the client sends.
    pub input: Vec<u8>,
    /// What it must get.
    pub replies: Vec<u8>,
}

impl Workload {
    /// The workload before its first command. It has only keys that `fits` accepts.
    pub fn new(case: Case, fits: impl Fn(&str) -> bool) -> Workload {
        let keys = Vec::from_iter((0..).filter(|number| fits(&key(*number))).take(case.keys() as usize));
        Workload { case, counters: vec![0; keys.len()], keys }
    }

    /// Writes the keys from this one on, as the counted requests leave them.
    pub fn preparing(&mut self, first: u64) -> Pipeline {
        let mut pipeline = Pipeline::default();
        for index in first..first + DEPTH {
            match self.case {
                Case::SetEx | Case::Incr | Case::IncrForwarded | Case::NamespaceIncr | Case::SetIncr => {
                    self.add(&mut pipeline, index, 1)
                }
                _ => pipeline.set(self.keys[index as usize], &[&VALUE]),
            }
        }
        pipeline
    }

    /// The counted requests from this one on.
    pub fn counted(&mut self, first: u64) -> Pipeline {
        let mut pipeline = Pipeline::default();
        for at in first..first + DEPTH {
            // Each key once in each round, in an order that looks random.
            self.add(&mut pipeline, at.wrapping_mul(2_654_435_761) % self.case.keys(), at / self.case.keys());
        }
        pipeline
    }

    fn add(&mut self, pipeline: &mut Pipeline, index: u64, round: u64) {
        let number = self.keys[index as usize];
        let sets = (number + round).is_multiple_of(2);
        let counter = &mut self.counters[index as usize];
        match (self.case, sets) {
            (Case::Set | Case::SetSloppy | Case::SetForwarded | Case::NamespaceSet, _)
            | (Case::Node | Case::NamespacePipeline, true) => pipeline.set(number, &[&VALUE]),
            (Case::SetEx, _) => pipeline.set(number, &[&VALUE, b"EX", b"3600"]),
            (Case::SetNew, _) => pipeline.set((round + 1) * self.case.keys() + number, &[&VALUE]),
            (Case::Get | Case::GetSloppy | Case::GetOne | Case::GetCold | Case::GetForwarded, _)
            | (Case::Node | Case::NamespacePipeline, false) => {
                let length = format!("${}\r\n", VALUE.len());
                pipeline.push(b"GET", number, &[], &[length.as_bytes(), &VALUE].concat());
            }
            (Case::SetIncr, true) => {
                *counter = START;
                pipeline.set(number, &[START.to_string().as_bytes()]);
            }
            (Case::Incr | Case::IncrForwarded | Case::NamespaceIncr, _) | (Case::SetIncr, false) => {
                *counter += 1;
                pipeline.push(b"INCR", number, &[], format!(":{counter}").as_bytes());
            }
        }
    }
}

fn key(number: u64) -> String {
    format!("key:{number:012}")
}

impl Pipeline {
    fn set(&mut self, number: u64, arguments: &[&[u8]]) {
        self.push(b"SET", number, arguments, b"+OK");
    }

    fn push(&mut self, command: &[u8], number: u64, arguments: &[&[u8]], reply: &[u8]) {
        encode_command(&mut self.input, &[&[command, key(number).as_bytes()], arguments].concat());
        self.replies.extend([reply, b"\r\n"].concat());
    }

    /// Fails unless these are the right replies. Their order is free: only a whole server puts replies in order.
    pub fn check(&self, replies: &[u8]) -> Result<()> {
        fn lines(bytes: &[u8]) -> Vec<&[u8]> {
            let mut lines: Vec<&[u8]> = bytes.split(|byte| *byte == b'\n').collect();
            lines.sort_unstable();
            lines
        }
        ensure!(lines(replies) == lines(&self.replies), "wrong replies: {}", replies.escape_ascii());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Case, Workload};

    #[test]
    fn a_wrong_count_or_an_error_is_seen() {
        let pipeline = Workload::new(Case::SetIncr, |_| true).counted(0);
        let right = "+OK\r\n".repeat(8) + &":1\r\n".repeat(8);
        assert!(pipeline.check(right.as_bytes()).is_ok());
        for wrong in [":2", "-UNKNOWN"] {
            assert!(pipeline.check(right.replacen(":1", wrong, 1).as_bytes()).is_err(), "{wrong}");
        }
    }
}
