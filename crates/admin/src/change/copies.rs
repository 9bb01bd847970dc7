//! The copies of every key after a change: in all, and by data centre. Does no I/O.

use crate::replicas::{Numbers, Replicas, Servers, servers};
use clockwise_core::layout::{LayoutSpec, Member};

/// The numbers for the next members: the wished ones, or those of the present layout.
pub fn copies(
    present: &LayoutSpec,
    members: &[Member],
    wished: Option<&Replicas>,
) -> Result<Numbers, String> {
    let (before, mut after) = (servers(&present.members), servers(members));
    before.keys().for_each(|dc| _ = after.entry(dc.clone()).or_default());
    let mut numbers = match wished {
        Some(wished) => wished.numbers(&after)?,
        None => {
            let numbers = Numbers { replicas: present.replicas, by_dc: present.replicas_by_dc.clone() };
            numbers.covers(&after)?;
            numbers
        }
    };
    // A data centre without servers and copies is none any more.
    numbers.by_dc.retain(|dc, copies| *copies > 0 || after.get(dc).is_some_and(|servers| *servers > 0));
    are_enough(present, &numbers, &before, &after)?;
    Ok(numbers)
}

/// Fails if the change leaves a data centre with fewer servers than copies. Where servers were lost for good and that was
/// so before, the cluster can still be changed.
fn are_enough(
    present: &LayoutSpec,
    numbers: &Numbers,
    before: &Servers,
    after: &Servers,
) -> Result<(), String> {
    let is_new = |(dc, copies, servers): &(&str, u8, usize)| {
        *servers < before.get(*dc).copied().unwrap_or(0)
            || *copies > present.replicas_by_dc.get(*dc).copied().unwrap_or(0)
    };
    let Some((dc, copies, servers)) = numbers.too_many(after).find(is_new) else { return Ok(()) };
    let possible = numbers.possible(after).map_or(String::new(), |it| format!(", or say --replicas {it}"));
    Err(format!(
        "the data centre {dc} would have too few servers for its copies (servers {servers}, copies {copies}): add or replace a \
         server there in the same plan{possible}"
    ))
}

#[cfg(test)]
mod tests {
    use super::copies;
    use clockwise_core::{
        ids::{Epoch, MemberNumber, NodeId},
        layout::{Addresses, LayoutSpec, Member},
        version::{DigestKey, TokenKey},
    };

    fn members(dcs: &[&str]) -> Vec<Member> {
        let member = |(number, dc): (u32, &&str)| Member {
            number: MemberNumber(number),
            node: NodeId([number as u8; 20]),
            token_seed: u64::from(number),
            weight: 1,
            dc: (*dc).to_owned(),
            rack: String::new(),
            addresses: Addresses::default(),
        };
        (1..).zip(dcs).map(member).collect()
    }

    /// The numbers of a change, as `--replicas` takes them.
    fn changed(before: (&[&str], &str), after: &[&str], wished: Option<&str>) -> Result<String, String> {
        let mut present = LayoutSpec {
            cluster: [1; 16],
            epoch: Epoch(1),
            replicas: 3,
            replicas_by_dc: Default::default(),
            token_key: TokenKey([2; 16]),
            digest_key: DigestKey([3; 16]),
            members: members(before.0),
        };
        let pairs = before.1.split(',').filter_map(|part| part.split_once('='));
        present.replicas_by_dc = pairs.map(|(dc, copies)| (dc.to_owned(), copies.parse().unwrap())).collect();
        let wished = wished.map(|wished| wished.parse().unwrap());
        copies(&present, &members(after), wished.as_ref()).map(|numbers| numbers.to_string())
    }

    #[test]
    fn numbers_stay_when_servers_come_and_go() {
        let before = (&["west", "west", "west", "east"][..], "west=2,east=1");
        assert_eq!(changed(before, &["west", "west", "east"], None).unwrap(), "east=1,west=2");
        assert_eq!(
            changed(before, &["west", "west", "west", "west", "east"], None).unwrap(),
            "east=1,west=2"
        );
        assert_eq!(changed(before, &["west", "west", "east"], Some("3")).unwrap(), "3");
        let gone = changed(before, &["west", "west", "west"], Some("west=3,east=0")).unwrap();
        assert_eq!(gone, "west=3", "nobody is left in the east");
    }

    #[test]
    fn too_few_servers_are_refused_with_the_cure_unless_they_were_too_few_before() {
        let before = (&["west", "west", "east", "east"][..], "west=2,east=1");
        for (after, wished, why) in [
            (
                &["west", "east", "east"][..],
                None,
                "the data centre west would have too few servers for its copies (servers 1, copies 2)",
            ),
            (&["west", "east", "east"], None, "or say --replicas east=1,west=1"),
            (&["west", "west"], None, "or say --replicas west=2"),
            (&["west", "west", "east", "east"], Some("west=3,east=1"), "(servers 2, copies 3)"),
            (&["west", "west", "east", "east", "north"], None, "--replicas east=1,north=0,west=2"),
        ] {
            let said = changed(before, after, wished).expect_err(why);
            assert!(said.contains(why), "{said}");
        }
        // After `cluster recover` one server of three is left in the west.
        let lost = (&["west", "east"][..], "west=3,east=1");
        assert_eq!(changed(lost, &["west", "west", "east"], None).unwrap(), "east=1,west=3");
        assert!(changed(lost, &["west", "east"], Some("west=4,east=1")).unwrap_err().contains("copies 4"));
    }
}
