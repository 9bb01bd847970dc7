//! The shape of a `dev` cluster: how many servers, in which data centres, on which ports. Does no I/O.
//!
//! A cluster keeps its shape, because its layout contains the addresses and data centres. Only the delay between data
//! centres may change between starts.

use clap::Args;
use clockwise::{DELAY_MS, settings::parse_ms};
use clockwise_core::limits::REPLICAS;
use serde::{Deserialize, Serialize};
use std::{path::Path, str::FromStr};

/// The maximum number of servers on one machine.
pub(super) const SERVERS: u16 = 32;
/// The default number of copies of a key in each data centre, if it has enough servers.
const COPIES: u16 = 3;
/// First cluster port.
const PORT: u16 = 7001;

/// The numbers that define a `dev` cluster, as stored in its folder. Older folders lack the last two.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Shape {
    /// How many servers, in all data centres.
    pub(super) servers: u16,
    /// Cluster port of the first server.
    pub(super) port: u16,
    /// Copies of every key.
    pub(super) replicas: u8,
    /// How many data centres. All have the same number of servers.
    #[serde(default = "one")]
    pub(super) data_centres: u16,
    /// Delay of messages between data centres, each way, in milliseconds.
    #[serde(default)]
    pub(super) delay_ms: u64,
}

fn one() -> u16 {
    1
}

/// Data centres with the same number of servers each, written as `3x2`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct DataCentres {
    number: u16,
    servers_each: u16,
}

impl FromStr for DataCentres {
    type Err = String;

    fn from_str(text: &str) -> Result<DataCentres, String> {
        let numbers = text.split_once(['x', 'X', '×']);
        let numbers = numbers.and_then(|(number, each)| Some((number.parse().ok()?, each.parse().ok()?)));
        let (number, servers_each): (u16, u16) =
            numbers.ok_or("write 3x2 for three data centres with two servers each")?;
        match number.checked_mul(servers_each) {
            Some(1..=SERVERS) => Ok(DataCentres { number, servers_each }),
            _ => Err(format!("1 to {SERVERS} servers in all")),
        }
    }
}

/// The numbers that the user gave.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(super) struct ShapeFlags {
    /// How many servers [default: 3, or as many as the folder holds]
    #[arg(long, value_name = "N")]
    pub(super) servers: Option<u16>,
    /// Several data centres with the same number of servers: 3x2 are dc1, dc2 and dc3 with two servers each
    #[arg(long, alias = "data-centers", value_name = "DxS", conflicts_with = "servers")]
    pub(super) data_centres: Option<DataCentres>,
    /// Delay messages between data centres by this many milliseconds each way, at most 250 [default: none, or that of
    /// the folder]
    #[arg(long, value_name = "TIME", value_parser = parse_ms)]
    pub(super) delay_ms: Option<u64>,
    /// Copies of every key [default: 3 in each data centre, or as many as the folder's cluster keeps]
    #[arg(long, value_name = "N")]
    pub(super) replicas: Option<u8>,
    /// Cluster port of the first server; plain ports 1000 below, HTTP 1000 above, peers 2000 above
    /// [default: 7001, or that of the folder]
    #[arg(long, value_name = "PORT")]
    pub(super) port: Option<u16>,
}

impl ShapeFlags {
    /// The shape of a new cluster.
    pub(super) fn shape(&self) -> Result<Shape, String> {
        let (data_centres, servers) = match self.data_centres {
            Some(DataCentres { number, servers_each }) => (number, number * servers_each),
            None => (1, self.servers.unwrap_or(3)),
        };
        if !(1..=SERVERS).contains(&servers) {
            return Err(format!("--servers {servers}: 1 to {SERVERS}"));
        }
        let most = REPLICAS as u16;
        // The same number of copies in each data centre, so that each has a quorum of its own.
        let each = COPIES.min(servers / data_centres).min(most / data_centres).max(1);
        let replicas = self.replicas.unwrap_or((each * data_centres).min(most) as u8);
        if u16::from(replicas) > servers {
            return Err(format!(
                "--replicas {replicas}: {servers} servers hold at most {servers} copies of a key"
            ));
        }
        if !(1..=most).contains(&u16::from(replicas)) {
            return Err(format!("--replicas {replicas}: 1 to {most}"));
        }
        let port = self.port.unwrap_or(PORT);
        Shape { servers, port, replicas, data_centres, delay_ms: 0 }.delayed(self.delay_ms)
    }

    /// The shape of the cluster that is in `folder` already. Fails if the flags give other numbers.
    pub(super) fn existing_shape(&self, here: Shape, folder: &Path) -> Result<Shape, String> {
        let mut asked = here;
        asked.servers = self.servers.unwrap_or(here.servers);
        if let Some(DataCentres { number, servers_each }) = self.data_centres {
            (asked.data_centres, asked.servers) = (number, number * servers_each);
        }
        asked.port = self.port.unwrap_or(here.port);
        asked.replicas = self.replicas.unwrap_or(here.replicas);
        if asked != here {
            return Err(format!(
                "the folder {} holds a cluster of {} from port {} with {} replicas; give these numbers or none, or \
                 another --data",
                folder.display(),
                here.servers_text(),
                here.port,
                here.replicas
            ));
        }
        here.delayed(self.delay_ms)
    }
}

impl Shape {
    /// Changes the delay, if one is given.
    fn delayed(self, delay_ms: Option<u64>) -> Result<Shape, String> {
        let delay_ms = delay_ms.unwrap_or(self.delay_ms);
        if delay_ms > DELAY_MS {
            return Err(format!("--delay-ms {delay_ms}: at most {DELAY_MS}"));
        }
        if delay_ms > 0 && self.data_centres == 1 {
            return Err(format!(
                "--delay-ms {delay_ms} is between data centres, and this cluster has one: give --data-centres, such as 3x2"
            ));
        }
        Ok(Shape { delay_ms, ..self })
    }

    /// The data centre of a server, which is numbered from 1; `None` if there is only one.
    pub(super) fn data_centre(&self, server: u16) -> Option<String> {
        let each = self.servers / self.data_centres;
        (self.data_centres > 1).then(|| format!("dc{}", (server - 1) / each + 1))
    }

    /// How many servers, and where, in words.
    pub(super) fn servers_text(&self) -> String {
        match (self.servers, self.data_centres) {
            (1, _) => "1 server".to_owned(),
            (servers, 1) => format!("{servers} servers"),
            (servers, number) => format!("{servers} servers in {number} data centres"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(data_centres: &str) -> ShapeFlags {
        ShapeFlags { data_centres: Some(data_centres.parse().expect("a shape")), ..ShapeFlags::default() }
    }

    #[test]
    fn data_centres_are_written_as_their_number_and_their_servers() {
        assert_eq!("3x2".parse(), Ok(DataCentres { number: 3, servers_each: 2 }));
        assert_eq!("2X1".parse(), Ok(DataCentres { number: 2, servers_each: 1 }));
        for (wrong, why) in [
            ("", "3x2"),
            ("3", "3x2"),
            ("3x", "3x2"),
            ("3x2x1", "3x2"),
            ("-3x2", "3x2"),
            ("0x2", "1 to 32"),
            ("3x0", "1 to 32"),
            ("3x11", "1 to 32"),
            ("256x256", "1 to 32"),
        ] {
            let refused = wrong.parse::<DataCentres>().unwrap_err();
            assert!(refused.contains(why), "{wrong}: {refused}");
        }
    }

    #[test]
    fn the_number_of_servers_has_bounds() {
        let servers = |servers| ShapeFlags { servers: Some(servers), ..ShapeFlags::default() };
        assert!(servers(0).shape().is_err());
        assert!(servers(33).shape().is_err());
        assert_eq!(servers(2).shape().unwrap().replicas, 2);
        let refused = ShapeFlags { replicas: Some(3), ..servers(2) }.shape().unwrap_err();
        assert!(refused.contains("--replicas 3"), "{refused}");
    }

    #[test]
    fn every_data_centre_has_as_many_copies_of_a_key() {
        let copies = |text| given(text).shape().map(|shape| shape.replicas);
        for (text, replicas) in [
            ("1x5", 3),
            ("2x1", 2),
            ("3x1", 3),
            ("3x2", 6),
            ("2x4", 6),
            ("5x4", 15),
            ("8x4", 16),
            ("32x1", 16),
        ] {
            assert_eq!(copies(text), Ok(replicas), "{text}");
        }
        let one = ShapeFlags { replicas: Some(3), ..given("3x2") };
        assert_eq!(one.shape().unwrap().replicas, 3);
        let many = ShapeFlags { replicas: Some(17), ..given("3x6") };
        assert!(many.shape().unwrap_err().contains("--replicas 17: 1 to 16"));
    }

    #[test]
    fn servers_are_numbered_through_the_data_centres() {
        let shape = given("3x2").shape().unwrap();
        let dcs: Vec<String> = (1..=6).filter_map(|server| shape.data_centre(server)).collect();
        assert_eq!(dcs, ["dc1", "dc1", "dc2", "dc2", "dc3", "dc3"]);
        assert_eq!(ShapeFlags::default().shape().unwrap().data_centre(1), None);
    }

    #[test]
    fn a_delay_needs_data_centres_and_may_change() {
        let later = |delay_ms| ShapeFlags { delay_ms: Some(delay_ms), ..ShapeFlags::default() };
        let refused = later(40).shape().unwrap_err();
        assert!(refused.contains("--data-centres"), "{refused}");
        let shape = ShapeFlags { delay_ms: Some(40), ..given("3x2") }.shape().unwrap();
        let again = |given: ShapeFlags| given.existing_shape(shape, Path::new("/data"));
        assert_eq!(again(ShapeFlags::default()), Ok(shape));
        assert_eq!(again(given("3x2")), Ok(shape));
        assert_eq!(again(later(80)), Ok(Shape { delay_ms: 80, ..shape }));
        assert!(again(later(DELAY_MS + 1)).unwrap_err().contains("at most 250"));
        assert!(again(given("3x1")).unwrap_err().contains("6 servers in 3 data centres"));
    }

    #[test]
    fn older_folders_have_one_data_centre() {
        let older = r#"{"servers":3,"port":7101,"replicas":3}"#;
        let shape: Shape = serde_json::from_str(older).unwrap();
        assert_eq!((shape.data_centres, shape.delay_ms), (1, 0));
        let newer = Shape { data_centres: 3, delay_ms: 40, ..shape };
        assert_eq!(serde_json::from_str::<Shape>(&serde_json::to_string(&newer).unwrap()).unwrap(), newer);
    }
}
