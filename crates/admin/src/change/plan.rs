//! A planned change: what it leads to, what it costs, and what may go wrong. Does no I/O.

use super::{
    known::Known,
    moves::{Move, moves, received, takes_ms},
    possible,
    request::Wishes,
    target_layout::{Random, Wanted, wanted},
    warnings::warnings,
};
use crate::{
    amounts::{size, span},
    replicas::shown,
    table::columns,
};
use clockwise_core::{
    ids::{Epoch, MemberNumber},
    layout::Layout,
    layout_log::InvalidStep,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// See the module.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The epoch on which it was made.
    pub on: Epoch,
    pub wanted: Wanted,
    pub moves: Vec<Move>,
    pub shares: Vec<Share>,
    /// Copies of every key, before and after.
    pub replicas: [u8; 2],
    /// How many of them are in each data centre; empty if they are spread evenly.
    pub by_dc: [BTreeMap<String, u8>; 2],
    /// The expected time of the copying, in milliseconds.
    pub takes_ms: u64,
    pub warnings: Vec<String>,
}

/// The part of a member, before and after the change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Share {
    pub member: MemberNumber,
    /// Its cluster port.
    pub address: String,
    /// `stays`, `joins`, `leaves` or `dead`.
    pub part: &'static str,
    /// Its data centre.
    pub dc: String,
    /// 0 while it is no member.
    pub weight: [u16; 2],
    pub slots: [u32; 2],
    /// Its slots in thousandths of all replicas of all slots.
    pub share: [u32; 2],
}

/// Plans the wished changes, or says why they cannot be made.
pub fn plan(known: &Known, wishes: &Wishes, random: Random<'_>) -> Result<Plan, String> {
    let wanted = wanted(known, wishes, random)?;
    // The record of a change contains both layouts.
    possible::check_versions(known, known.record.layout().spec())?;
    possible::check_versions(known, &wanted.spec)?;
    let copy = known
        .record
        .begin(wanted.spec.clone(), wanted.dead.clone())
        .map_err(|error| InvalidStep::Layout(error).to_string())?;
    known.record.may_be_followed_by(&copy, &|_| true).map_err(|unfit| unfit.to_string())?;
    possible::check(known, &copy)?;
    let moves = moves(known, &copy);
    let next = copy.next().map_or(copy.layout(), |next| &next.layout);
    let layouts = [known.record.layout(), next];
    Ok(Plan {
        on: known.record.epoch(),
        shares: shares(known.record.layout(), next, &wanted.dead),
        replicas: layouts.map(|layout| layout.spec().replicas),
        by_dc: layouts.map(|layout| layout.spec().replicas_by_dc.clone()),
        takes_ms: takes_ms(received(&moves).into_values(), known.pace),
        warnings: warnings(known, &copy, &moves),
        moves,
        wanted,
    })
}

fn shares(before: &Layout, after: &Layout, dead: &[MemberNumber]) -> Vec<Share> {
    let layouts = [before, after];
    let slots = layouts.map(|layout| layout.shares().into_iter().collect::<BTreeMap<_, _>>());
    let all = slots.each_ref().map(|slots| slots.values().sum::<u32>().max(1));
    let members = slots.iter().flat_map(BTreeMap::keys).copied().collect::<std::collections::BTreeSet<_>>();
    let share = |number: MemberNumber| {
        let of = layouts.map(|layout| layout.member(number));
        let slots = slots.each_ref().map(|slots| slots.get(&number).copied().unwrap_or(0));
        Share {
            member: number,
            address: of[1].or(of[0]).map(|member| member.addresses.cluster.clone()).unwrap_or_default(),
            dc: of[1].or(of[0]).map(|member| member.dc.clone()).unwrap_or_default(),
            part: match of {
                [None, _] => "joins",
                [_, None] if dead.contains(&number) => "dead",
                [_, None] => "leaves",
                _ => "stays",
            },
            weight: of.map(|member| member.map_or(0, |member| member.weight)),
            slots,
            share: [0, 1].map(|at| (u64::from(slots[at]) * 1_000 / u64::from(all[at])) as u32),
        }
    };
    members.into_iter().map(share).collect()
}

impl Plan {
    /// Slots, keys and bytes that are copied in all.
    fn total(&self) -> [u64; 3] {
        let sum = |part: fn(&Move) -> u64| self.moves.iter().map(part).sum();
        [sum(|it| it.slots), sum(|it| it.keys), sum(|it| it.bytes)]
    }

    /// For people.
    pub fn page(&self) -> String {
        let changed = |[before, after]: [String; 2]| {
            if before == after { before } else { format!("{before} → {after}") }
        };
        let percent = |share: u32| format!("{}.{} %", share / 10, share % 10);
        let mut text = format!(
            "plan on epoch {}: {} copies of every key\n\n",
            self.on.0,
            changed([0, 1].map(|at| shown(self.replicas[at], &self.by_dc[at])))
        );
        // Where data centres have numbers, shares can be compared within each.
        let with_dc = self.by_dc.iter().any(|by_dc| !by_dc.is_empty());
        let mut rows =
            vec![["server", "", "cluster port", "weight", "slots held", "share"].map(str::to_owned).to_vec()];
        rows.extend(self.shares.iter().map(|share| {
            vec![
                share.member.to_string(),
                share.part.to_owned(),
                share.address.clone(),
                changed(share.weight.map(|it| it.to_string())),
                changed(share.slots.map(|it| it.to_string())),
                changed(share.share.map(percent)),
            ]
        }));
        if with_dc {
            rows[0].insert(3, "dc".to_owned());
            rows[1..].iter_mut().zip(&self.shares).for_each(|(row, share)| row.insert(3, share.dc.clone()));
        }
        text.push_str(&columns(&rows));
        if self.moves.is_empty() {
            text.push_str("\nno data moves\n");
        } else {
            let mut rows = vec![["from", "to", "slots", "keys", "data"].map(str::to_owned).to_vec()];
            rows.extend(self.moves.iter().map(|it| {
                vec![
                    it.from.to_string(),
                    it.to.to_string(),
                    it.slots.to_string(),
                    it.keys.to_string(),
                    size(it.bytes),
                ]
            }));
            let [slots, keys, bytes] = self.total();
            text.push_str(&format!("\n{}", columns(&rows)));
            text.push_str(&format!(
                "\ncopies {slots} slots with about {keys} keys and {}; expected time about {}\n",
                size(bytes),
                span(self.takes_ms.max(1_000))
            ));
        }
        text.extend(self.warnings.iter().map(|warning| format!("\nWARNING: {warning}")));
        text.trim_end().to_owned() + "\n"
    }

    /// For programs.
    pub fn json(&self) -> Value {
        let before_after = |[before, after]: [Value; 2]| json!({ "before": before, "after": after });
        let share = |it: &Share| {
            json!({
                "member": it.member.to_string(),
                "part": it.part,
                "address": it.address,
                "dc": it.dc,
                "weight": before_after(it.weight.map(Value::from)),
                "slots": before_after(it.slots.map(Value::from)),
                "share": before_after(it.share.map(|share| json!(f64::from(share) / 1_000.0))),
            })
        };
        let moved = |it: &Move| {
            json!({
                "from": it.from.to_string(), "to": it.to.to_string(),
                "slots": it.slots, "keys": it.keys, "bytes": it.bytes,
            })
        };
        let [slots, keys, bytes] = self.total();
        json!({
            "epoch": self.on.0,
            "replicas": before_after(self.replicas.map(Value::from)),
            "replicas_by_dc": before_after(self.by_dc.each_ref().map(|by_dc| json!(by_dc))),
            "members": self.shares.iter().map(share).collect::<Vec<_>>(),
            "moves": self.moves.iter().map(moved).collect::<Vec<_>>(),
            "slots": slots,
            "keys": keys,
            "bytes": bytes,
            "expected_ms": self.takes_ms,
            "warnings": self.warnings,
        })
    }
}
