//! What the applications send.

use anyhow::Result;
use fastrand::Rng;
use harness::client::{Client, Reply};

pub fn letters(rng: &mut Rng, bytes: usize) -> String {
    (0..bytes).map(|_| rng.alphabetic()).collect()
}

/// The client of a cache. Its keys are numbers, whose names are in no order.
pub struct CacheUser {
    value_bytes: usize,
    /// The sums of the Zipfian weights up to each key.
    weights: Vec<f64>,
    rng: Rng,
    values: Rng,
}

impl CacheUser {
    /// It reads ten times as many keys as there is room for.
    pub fn new(room: usize, value_bytes: usize) -> CacheUser {
        let weights = (1..=10 * room).scan(0.0, |sum, rank| {
            *sum += (rank as f64).powf(-0.99);
            Some(*sum)
        });
        CacheUser {
            value_bytes,
            weights: weights.collect(),
            rng: Rng::with_seed(1),
            values: Rng::with_seed(2),
        }
    }

    fn name(key: usize) -> String {
        format!("page:{:08x}", (key as u32).wrapping_mul(0x9e37_79b1))
    }

    /// What a key counts in a namespace.
    pub fn key_bytes(&self) -> usize {
        64 + CacheUser::name(0).len() + self.value_bytes
    }

    /// Writes keys in pipelines.
    pub fn write(
        &mut self,
        client: &mut Client,
        keys: impl Iterator<Item = usize>,
        depth: usize,
    ) -> Result<()> {
        for keys in Vec::from_iter(keys).chunks(depth) {
            let set = |key: &usize| {
                format!(
                    "SET {} {} EX 86400",
                    CacheUser::name(*key),
                    letters(&mut self.values, self.value_bytes)
                )
            };
            client.pipeline(&Vec::from_iter(keys.iter().map(set)))?;
        }
        Ok(())
    }

    /// Reads keys in one pipeline, and writes those that are missing.
    pub fn read(&mut self, client: &mut Client, depth: usize) -> Result<()> {
        let points = (0..depth).map(|_| self.rng.f64() * self.weights[self.weights.len() - 1]);
        let keys = Vec::from_iter(points.map(|point| self.weights.partition_point(|sum| *sum < point)));
        let replies = client
            .pipeline(&Vec::from_iter(keys.iter().map(|key| format!("GET {}", CacheUser::name(*key)))))?;
        let missing =
            keys.iter().zip(&replies).filter(|(_, reply)| **reply == Reply::Null).map(|(key, _)| *key);
        self.write(client, missing, depth)
    }
}

/// One step of an application, with its number.
pub type Workload = Box<dyn FnMut(&mut Client, u64) -> Result<()> + Send>;

fn pipelined(commands: impl Fn(u64, &mut Rng) -> Vec<String> + Send + 'static) -> Workload {
    let mut rng = Rng::with_seed(3);
    Box::new(move |client, step| client.pipeline(&commands(step, &mut rng)).map(drop))
}

/// Begins a session, and reads and extends a recent one.
pub fn sessions(expiry_s: u64) -> Workload {
    pipelined(move |step, rng| {
        let recent = rng.u64(step.saturating_sub(100)..=step);
        vec![
            format!("SET session:{step} {} EX {expiry_s}", letters(rng, 300)),
            format!("GETEX session:{recent} EX {expiry_s}"),
        ]
    })
}

/// Adds a job. Once so many are waiting, it also takes and completes the oldest one.
pub fn jobs(waiting: u64) -> Workload {
    pipelined(move |step, rng| {
        let add = [format!("HSET job:{step} data {}", letters(rng, 300)), format!("LPUSH waiting {step}")];
        let complete = step.checked_sub(waiting).map(|job| {
            [
                "LMOVE waiting active RIGHT LEFT".to_owned(),
                format!("HGET job:{job} data"),
                format!("LREM active 1 {job}"),
                format!("DEL job:{job}"),
            ]
        });
        add.into_iter().chain(complete.into_iter().flatten()).collect()
    })
}

/// Appends to a stream that keeps about so many entries.
pub fn stream(entries: u64) -> Workload {
    pipelined(move |_, rng| vec![format!("XADD events MAXLEN ~ {entries} * data {}", letters(rng, 300))])
}
