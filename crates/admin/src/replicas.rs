//! The number of copies of every key, in total or for each data centre. Does no I/O.

use crate::{
    error::{Error, Result, bail, ensure, err},
    names::normalised_name,
};
use clockwise_core::{
    limits::REPLICAS,
    placement::layout::{LayoutSpec, Member},
};
use std::{collections::BTreeMap, fmt, str::FromStr};

const EXAMPLE: &str = "west=3,east=2";

/// The copies that an operator asks for, as `--replicas` takes them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Replicas {
    /// A total, spread evenly over data centres and racks.
    InAll(u8),
    /// A count for each data centre.
    ByDc(Vec<(String, u8)>),
}

/// The replica counts of a layout: N, and the count for each data centre. If `by_dc` is empty, replicas are spread evenly.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ReplicaCounts {
    pub(crate) replicas: u8,
    pub(crate) by_dc: BTreeMap<String, u8>,
}

/// How many servers each data centre has. A data centre that loses all its servers stays, with 0.
pub(crate) type ServersByDc = BTreeMap<String, usize>;

impl FromStr for Replicas {
    type Err = Error;

    fn from_str(text: &str) -> Result<Replicas> {
        let in_all = |number: u64| match (1..=REPLICAS as u64).contains(&number) {
            true => Ok(number as u8),
            false => Err(err!(Invalid, "a key has 1 to {REPLICAS} copies, not {number}")),
        };
        if let Ok(number) = text.trim().parse() {
            return in_all(number).map(Replicas::InAll);
        }
        let mut parts = Vec::new();
        for part in parts_of(text) {
            let (name, number) = part
                .rsplit_once('=')
                .map(|(name, number)| (normalised_name(name), number.trim()))
                .filter(|(name, number)| !name.is_empty() && !number.is_empty())
                .ok_or_else(|| {
                    err!(Invalid, "`{part}` is not the number of a data centre: write it like {EXAMPLE}")
                })?;
            let number = number.parse::<u8>();
            parts.push((
                name,
                number
                    .map_err(|_| err!(Invalid, "`{part}`: copies are a whole number from 0 to {REPLICAS}"))?,
            ));
        }
        ensure!(!parts.is_empty(), Invalid, "write a number, or one for each data centre, like {EXAMPLE}");
        in_all(parts.iter().map(|(_, number)| u64::from(*number)).sum())?;
        Ok(Replicas::ByDc(parts))
    }
}

/// Splits at the commas between data centres. A name may contain commas too, so a comma separates only after a `=`.
fn parts_of(text: &str) -> Vec<&str> {
    let (mut parts, mut begins) = (Vec::new(), 0);
    let commas = text.match_indices(',').map(|(at, _)| at);
    for ends in commas.chain([text.len()]) {
        let part = text[begins..ends].trim();
        if part.is_empty() || part.contains('=') || ends == text.len() {
            parts.extend(Some(part).filter(|part| !part.is_empty()));
            begins = ends + 1;
        }
    }
    parts
}

/// The syntax of `--replicas`.
impl fmt::Display for Replicas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Replicas::InAll(count) => write!(f, "{count}"),
            Replicas::ByDc(counts) => f.write_str(&list(&counts.iter().cloned().collect())),
        }
    }
}

impl Replicas {
    /// Resolves the request against these data centres. With counts per data centre, each one that has servers needs a count.
    pub(crate) fn numbers(&self, servers: &ServersByDc) -> Result<ReplicaCounts> {
        let parts = match self {
            Replicas::InAll(replicas) => {
                return Ok(ReplicaCounts { replicas: *replicas, by_dc: BTreeMap::new() });
            }
            Replicas::ByDc(parts) => parts,
        };
        let mut by_dc = BTreeMap::new();
        for (name, number) in parts {
            let dc = find(name, servers)?;
            if by_dc.insert(dc.clone(), *number).is_some() {
                bail!(Invalid, "--replicas names the data centre {dc} twice");
            }
        }
        let numbers = ReplicaCounts::of(by_dc);
        numbers.covers(servers)?;
        Ok(numbers)
    }
}

/// The data centre with this name. Upper and lower case only matter if names differ in nothing else.
fn find<'a>(name: &str, servers: &'a ServersByDc) -> Result<&'a String> {
    let same = |dc: &&String| dc.to_lowercase() == name.to_lowercase();
    let mut alike = servers.keys().filter(same);
    match (servers.get_key_value(name), alike.next(), alike.next()) {
        (Some((dc, _)), ..) | (None, Some(dc), None) => Ok(dc),
        _ => {
            let names: Vec<&str> = servers.keys().map(String::as_str).collect();
            Err(err!(Invalid, "no server is in a data centre {name}: there are {}", names.join(", ")))
        }
    }
}

impl ReplicaCounts {
    fn of(by_dc: BTreeMap<String, u8>) -> ReplicaCounts {
        ReplicaCounts { replicas: by_dc.values().fold(0, |sum, number| sum.saturating_add(*number)), by_dc }
    }

    pub(crate) fn in_layout(spec: &LayoutSpec) -> ReplicaCounts {
        ReplicaCounts { replicas: spec.replicas, by_dc: spec.replicas_by_dc.clone() }
    }

    /// Fails if counts are set per data centre, but a data centre with servers has no count.
    pub(crate) fn covers(&self, servers: &ServersByDc) -> Result<()> {
        if self.by_dc.is_empty() {
            return Ok(());
        }
        let lacks = |(dc, count): &(&String, &usize)| **count > 0 && !self.by_dc.contains_key(*dc);
        let lacking: Vec<&String> = servers.iter().filter(lacks).map(|(dc, _)| dc).collect();
        let Some(dc) = lacking.first() else { return Ok(()) };
        let mut by_dc = self.by_dc.clone();
        by_dc.extend(lacking.iter().map(|dc| ((*dc).clone(), 0)));
        Err(err!(
            Invalid,
            "the data centre {dc} has servers, but no number of copies: say --replicas {}, or more than 0 to keep copies there",
            ReplicaCounts::of(by_dc)
        ))
    }

    /// Data centres with fewer servers than copies: the name, the copies and the servers.
    pub(crate) fn too_many<'a>(
        &'a self,
        servers: &'a ServersByDc,
    ) -> impl Iterator<Item = (&'a str, u8, usize)> {
        let all = self
            .by_dc
            .iter()
            .map(|(dc, copies)| (dc.as_str(), *copies, servers.get(dc).copied().unwrap_or(0)));
        all.filter(|(_, copies, servers)| *servers < usize::from(*copies))
    }

    /// These counts, capped at the number of servers in each data centre; `None` if no copy would be left.
    pub(crate) fn possible(&self, servers: &ServersByDc) -> Option<ReplicaCounts> {
        let most = |(dc, copies): (&String, &u8)| {
            let servers = servers.get(dc).filter(|servers| **servers > 0)?;
            Some((dc.clone(), u8::try_from(*servers).map_or(*copies, |servers| servers.min(*copies))))
        };
        Some(ReplicaCounts::of(self.by_dc.iter().filter_map(most).collect()))
            .filter(|numbers| numbers.replicas > 0)
    }
}

/// The syntax of `--replicas`.
impl fmt::Display for ReplicaCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.by_dc.is_empty() {
            return write!(f, "{}", self.replicas);
        }
        f.write_str(&list(&self.by_dc))
    }
}

fn list(by_dc: &BTreeMap<String, u8>) -> String {
    by_dc.iter().map(|(dc, copies)| format!("{dc}={copies}")).collect::<Vec<_>>().join(",")
}

/// For display: the total number of replicas, followed by the number in each data centre.
pub fn shown(replicas: u8, by_dc: &BTreeMap<String, u8>) -> String {
    format!("{replicas}{}", in_brackets(by_dc))
}

/// The number of replicas in each data centre, as a suffix for the total.
pub fn in_brackets(by_dc: &BTreeMap<String, u8>) -> String {
    if by_dc.is_empty() { String::new() } else { format!(" ({})", list(by_dc)) }
}

/// Counts the servers of each data centre.
pub(crate) fn servers<'a>(members: impl IntoIterator<Item = &'a Member>) -> ServersByDc {
    let mut servers = ServersByDc::new();
    members.into_iter().for_each(|member| *servers.entry(member.dc.clone()).or_default() += 1);
    servers
}

/// The replica counts for the next layout: as requested, or else as in the current layout.
pub(crate) fn counts_after_change(
    present: &LayoutSpec,
    members: &[Member],
    requested: Option<&Replicas>,
) -> Result<ReplicaCounts> {
    let (before, mut after) = (servers(&present.members), servers(members));
    before.keys().for_each(|dc| _ = after.entry(dc.clone()).or_default());
    let mut numbers = match requested {
        Some(requested) => requested.numbers(&after)?,
        None => {
            let numbers = ReplicaCounts::in_layout(present);
            numbers.covers(&after)?;
            numbers
        }
    };
    // A data centre without servers and copies is dropped.
    numbers.by_dc.retain(|dc, copies| *copies > 0 || after.get(dc).is_some_and(|servers| *servers > 0));
    are_enough(present, &numbers, &before, &after)?;
    Ok(numbers)
}

/// Fails if the change leaves a data centre with fewer servers than copies. An existing shortage that gets no worse is
/// allowed, so that a cluster that has permanently lost servers can still be changed.
fn are_enough(
    present: &LayoutSpec,
    numbers: &ReplicaCounts,
    before: &ServersByDc,
    after: &ServersByDc,
) -> Result<()> {
    let is_new = |(dc, copies, servers): &(&str, u8, usize)| {
        *servers < before.get(*dc).copied().unwrap_or(0)
            || *copies > present.replicas_by_dc.get(*dc).copied().unwrap_or(0)
    };
    let Some((dc, copies, servers)) = numbers.too_many(after).find(is_new) else { return Ok(()) };
    let possible =
        numbers.possible(after).map_or(String::new(), |counts| format!(", or say --replicas {counts}"));
    Err(err!(
        Invalid,
        "the data centre {dc} would have too few servers for its copies (servers {servers}, copies {copies}): add or replace a \
         server there in the same plan{possible}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{member, spec};

    fn numbers(text: &str) -> Result<String> {
        let servers: ServersByDc =
            [("west", 3), ("East", 2), ("north", 0)].map(|(dc, count)| (dc.to_owned(), count)).into();
        text.parse::<Replicas>()?.numbers(&servers).map(|numbers| shown(numbers.replicas, &numbers.by_dc))
    }

    #[test]
    fn numbers_are_read_as_people_type_them() {
        assert_eq!(numbers(" 3 ").unwrap(), "3");
        for text in ["west=3,East=2", "east = 2 , WEST = 3,", "West=3,,east=2"] {
            assert_eq!(numbers(text).unwrap(), "5 (East=2,west=3)", "{text}");
        }
        let alike: ServersByDc = [("dc", 1), ("DC", 1)].map(|(dc, count)| (dc.to_owned(), count)).into();
        let exact = "DC=1,dc=0".parse::<Replicas>().unwrap().numbers(&alike).unwrap();
        assert_eq!(exact.to_string(), "DC=1,dc=0");
    }

    #[test]
    fn names_may_contain_commas() {
        let servers: ServersByDc =
            [("Zürich, West", 2), ("a,,b", 1), ("c", 1)].map(|(dc, count)| (dc.to_owned(), count)).into();
        let numbers =
            |text: &str| text.parse::<Replicas>()?.numbers(&servers).map(|numbers| numbers.to_string());
        let shown = numbers("c=1, Zürich, West=2, a,,b=0").unwrap();
        assert_eq!(shown, "Zürich, West=2,a,,b=0,c=1");
        assert_eq!(numbers(&shown), Ok(shown.clone()), "what is shown can be typed");
        assert!(numbers("c=1,Zürich").unwrap_err().message.contains("`Zürich` is not"));
    }

    #[test]
    fn mistakes_are_named() {
        for (text, why) in [
            ("", "like west=3,east=2"),
            (",", "like west=3,east=2"),
            ("three", "`three` is not the number of a data centre"),
            ("west", "like west=3,east=2"),
            ("west=3,east", "`east` is not"),
            ("west=,east=2", "`west=` is not"),
            ("=3", "`=3` is not"),
            ("west=-1", "`west=-1`: copies are a whole number from 0 to 16"),
            ("0", "1 to 16 copies, not 0"),
            ("17", "1 to 16 copies, not 17"),
            ("west=0,east=0", "1 to 16 copies, not 0"),
            ("west=9,east=8", "1 to 16 copies, not 17"),
            ("west=3,east=1,WEST=1", "the data centre west twice"),
            ("west=3,south=2", "no server is in a data centre south: there are East, north, west"),
            (
                "west=3",
                "the data centre East has servers, but no number of copies: say --replicas East=0,west=3",
            ),
        ] {
            let error = numbers(text).expect_err(text).message;
            assert!(error.contains(why), "{text}: {error}");
        }
    }

    fn members(dcs: &[&str]) -> Vec<Member> {
        let member = |(number, dc): (u32, &&str)| Member { dc: (*dc).to_owned(), ..member(number) };
        (1..).zip(dcs).map(member).collect()
    }

    /// The numbers of a change, as `--replicas` takes them.
    fn changed(before: (&[&str], &str), after: &[&str], requested: Option<&str>) -> Result<String, String> {
        let mut present = LayoutSpec { members: members(before.0), ..spec(0, 3) };
        let pairs = before.1.split(',').filter_map(|part| part.split_once('='));
        present.replicas_by_dc = pairs.map(|(dc, copies)| (dc.to_owned(), copies.parse().unwrap())).collect();
        let requested = requested.map(|requested| requested.parse().unwrap());
        counts_after_change(&present, &members(after), requested.as_ref())
            .map(|numbers| numbers.to_string())
            .map_err(|error| error.message)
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
        for (after, requested, why) in [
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
            let error = changed(before, after, requested).expect_err(why);
            assert!(error.contains(why), "{error}");
        }
        // After `cluster recover` one server of three is left in the west.
        let lost = (&["west", "east"][..], "west=3,east=1");
        assert_eq!(changed(lost, &["west", "west", "east"], None).unwrap(), "east=1,west=3");
        assert!(changed(lost, &["west", "east"], Some("west=4,east=1")).unwrap_err().contains("copies 4"));
    }
}
