//! Prints the tables of `docs/internals/ring.md`: how evenly the ring spreads slots, how much moves, and how good the routing map is.
//!
//! `cargo run --release -p clockwise-core --example ring_table`

#[path = "../tests/ring/churn.rs"]
mod churn;
#[path = "../tests/ring/measure.rs"]
mod measure;

use churn::Churn;
use clockwise_core::{
    base::ids::MemberNumber,
    placement::layout::{Layout, Placement, RoutingMap},
};
use measure::{Shape, highest, lowest, mean, measure};
use std::time::Instant;

const SEEDS: u64 = 10;

fn main() {
    allocated();
    println!("\nhashed");
    load_and_movement();
    for placement in [Placement::Allocated, Placement::Hashed] {
        println!("\n{placement}");
        routing_map(placement);
    }
}

/// Each figure is the worst of all seeds.
fn allocated() {
    println!(
        "| servers at first | steps | joins | weights | racks | most loaded | moved | sets of three | virtual nodes per server |"
    );
    println!("|--:|--:|--:|---|--:|--:|--:|--:|--:|");
    for (servers, steps, joins) in
        [(30, 0, 0), (3, 27, 100), (130, 100, 0), (30, 100, 50), (6, 100, 50), (3, 100, 100)]
    {
        for (weights, racks) in
            [(&[1][..], 1), (&[1, 2, 4], 1), (&[1, 2, 4], 2), (&[1, 2, 4], 3), (&[1, 2, 4], 5)]
        {
            let runs = Vec::from_iter(
                (0..SEEDS).map(|seed| Churn::new(servers, weights, racks, seed).run(steps, joins)),
            );
            let worst = |figure: fn(&Churn) -> f64| runs.iter().map(figure).fold(0.0, f64::max);
            let nodes = worst(|run| {
                let members = &run.layout.spec().members;
                members.iter().map(|member| member.positions.len()).sum::<usize>() as f64
                    / members.len() as f64
            });
            let (most, moved, triples) = (worst(|run| run.most), worst(Churn::moved), worst(Churn::triples));
            println!(
                "| {servers} | {steps} | {joins} % | {weights:?} | {racks} | {most:.2} | {moved:.2} | {triples:.1} % | {nodes:.0} |"
            );
        }
    }
}

fn load_and_movement() {
    println!(
        "| servers | weights | dcs | most loaded, mean | worst seed | perfect ring | mean without structure | least loaded | join moves | leave moves | replicas changed per slot |"
    );
    println!("|---:|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|");
    for shape in Shape::all() {
        let seeds: Vec<_> = (0..SEEDS).map(|seed| measure(shape, seed)).collect();
        let layout = shape.layout(0);
        let ideal = measure::ideal(&layout);
        let perfect =
            measure::perfect(&layout).into_iter().zip(ideal).map(|(perfect, ideal)| perfect / ideal);
        println!(
            "| {} | {} | {} | {:.3} | {:.3} | {:.3} | {:.3} | {:.3} | {:.3} ({:.2}–{:.2}) | {:.3} ({:.2}–{:.2}) | {} |",
            shape.members,
            if shape.mixed { "1:2:4" } else { "equal" },
            shape.dcs,
            mean(&seeds, |seed| seed.most),
            highest(&seeds, |seed| seed.most),
            perfect.fold(0.0, f64::max),
            mean(&seeds, |seed| seed.most_of_possible),
            mean(&seeds, |seed| seed.least),
            mean(&seeds, |seed| seed.join),
            lowest(&seeds, |seed| seed.join),
            highest(&seeds, |seed| seed.join),
            mean(&seeds, |seed| seed.leave),
            lowest(&seeds, |seed| seed.leave),
            highest(&seeds, |seed| seed.leave),
            seeds.iter().map(|seed| seed.changed).max().unwrap_or(0),
        );
    }
}

fn routing_map(placement: Placement) {
    println!(
        "| servers | weights | dcs | rows | slots in one hop | most loaded master | least | ring ms | map ms |"
    );
    println!("|---:|---|---:|---:|---:|---:|---:|---:|---:|");
    let equal =
        [1, 3, 4, 5, 6, 12, 20, 30, 99, 500, 1000].map(|members| Shape { members, mixed: false, dcs: 1 });
    let mixed = [6, 12, 30].map(|members| Shape { members, mixed: true, dcs: 3 });
    for shape in equal.into_iter().chain(mixed) {
        let spec = shape.layout(0).spec().clone();
        let started = Instant::now();
        let layout = spec.placed(placement).and_then(Layout::new).expect("a layout");
        let ring_ms = started.elapsed().as_secs_f64() * 1e3;
        let started = Instant::now();
        let map = RoutingMap::new(&layout, "dc1", &|_| true);
        let map_ms = started.elapsed().as_secs_f64() * 1e3;
        let total: f64 = layout.spec().members.iter().map(|member| f64::from(member.weight)).sum();
        let load = |number: MemberNumber| -> f64 {
            let rows = map.rows.iter().filter(|row| row.master == number);
            rows.map(|row| f64::from(row.last.number() - row.first.number() + 1)).sum()
        };
        let loads = layout.spec().members.iter();
        let loads: Vec<f64> =
            loads.map(|member| load(member.number) * total / (16384.0 * f64::from(member.weight))).collect();
        println!(
            "| {} | {} | {} | {} | {:.1} % | {:.3} | {:.3} | {ring_ms:.1} | {map_ms:.1} |",
            shape.members,
            if shape.mixed { "1:2:4" } else { "equal" },
            shape.dcs,
            map.rows.len(),
            f64::from(map.owned_slots) / 163.84,
            loads.iter().copied().fold(0.0, f64::max),
            loads.iter().copied().fold(f64::MAX, f64::min),
        );
    }
}
