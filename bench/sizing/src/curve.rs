//! The efficiency of each size: measured, or derived from the largest measured cluster.

use crate::traffic::{Cluster, Requests};
use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// The numbers of servers that are measured.
pub const MEASURED: [u32; 4] = [3, 6, 12, 24];

/// The efficiency of one kind of request.
pub struct Curve {
    /// The requests.
    pub requests: Requests,
    /// Servers and their efficiency, beginning with [`MEASURED`].
    pub points: Vec<(u32, f64)>,
}

/// A row of `cluster-bench`. CPU time and segments are those of one request.
struct Row {
    efficiency: f64,
    us: f64,
    segments: f64,
}

impl Row {
    fn find(figures: &Value, servers: u32, requests: Requests) -> Result<Self> {
        let access = if requests.is_routed { "routed" } else { "plain" };
        let name = format!(
            "{servers} servers, {access}, {}, depth {} / control",
            requests.command(),
            requests.depth
        );
        let row = figures["pairs"].as_array().into_iter().flatten().find(|row| row["name"] == name);
        let number = |path| {
            row.and_then(|row| row.pointer(path)?.as_f64())
                .with_context(|| format!("the figures lack {name:?}"))
        };
        Ok(Self {
            efficiency: number("/median")?,
            us: number("/sides/0/us")?,
            segments: number("/sides/0/segments_per_op")?,
        })
    }
}

/// Messages of an idle server per second: its gossip, and four pings and four answers for each peer.
fn idle_messages(servers: u32) -> f64 {
    30.0 + 8.0 * f64::from(servers - 1)
}

impl Curve {
    /// `clusters` begins with those of [`MEASURED`].
    pub fn new(requests: Requests, figures: &Value, clusters: &[Cluster]) -> Result<Self> {
        let mut points = vec![(MEASURED[0], 1.0)];
        for &servers in &MEASURED[1..] {
            points.push((servers, Row::find(figures, servers, requests)?.efficiency));
        }
        let largest = &clusters[MEASURED.len() - 1];
        let row = |depth| Row::find(figures, largest.servers, Requests { depth, ..requests });
        let (measured, single, pipelined) = (row(requests.depth)?, row(1)?, row(16)?);
        // A pipeline does the same work with fewer segments.
        let segment_us = (single.us - pipelined.us) / (single.segments - pipelined.segments);
        ensure!(
            segment_us > 0.0 && segment_us.is_finite(),
            "pipelines have saved nothing: measure on a quiet machine"
        );
        let client_segments = 2.0 / f64::from(requests.depth);
        let batch = largest.batch_for(requests, measured.segments - client_segments);
        let segments = largest.segments(requests, batch);
        let idle_cores = figures[format!("{} servers, idle", largest.servers)]["cores_each"].as_f64();
        let message_s =
            idle_cores.context("the figures lack the idle servers")? / idle_messages(largest.servers);
        points.extend(clusters[MEASURED.len()..].iter().map(|cluster| {
            let us = measured.us + segment_us * (cluster.segments(requests, batch) - segments).max(0.0);
            let free_cores = (1.0 - message_s * idle_messages(cluster.servers)).max(0.0);
            // More than linear scaling is noise, which must not be carried on.
            (
                cluster.servers,
                measured.efficiency.min(1.0) * measured.us / us * free_cores / cluster.imbalance(),
            )
        }));
        Ok(Self { requests, points })
    }
}
