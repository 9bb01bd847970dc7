//! Tests with real server processes: what users see, and what is left after `kill -9`.
//!
//! Each test starts its own cluster on free ports in a temporary folder. Tests that measure time run alone, except for
//! the long run with faults in `chaos`.
#![allow(clippy::unwrap_used, reason = "all of this is test code")]

mod addresses;
mod applications;
mod autoscale;
mod backup;
mod bad_input;
mod changes;
mod chaos;
mod check;
mod clocks;
mod cluster;
mod command_line;
mod console;
mod containers;
mod damage;
mod data_centres;
mod declared;
mod deleted;
mod dev;
mod disk;
mod full_disks;
mod harness;
mod health;
mod hints;
mod identity;
mod idle;
mod key_reports;
mod kill_all;
mod kill_one;
mod levels;
mod link_cap;
mod links;
mod manual;
mod membership;
mod migrating;
mod moving;
mod outside;
mod packages;
mod passwords;
mod paused;
mod peers;
mod policy;
mod providers;
mod redis_clients;
mod rejoin;
mod released;
mod reports;
mod rights;
mod scanning;
mod scripts;
mod secured;
mod settings;
mod slow;
mod strangers;
mod supervised;
mod surroundings;
mod tls;
mod transfer;
mod ttl;
mod tutorial;
mod typing;
mod versions;
mod wrong_clock;
