//! Tests of the engine from outside, on the simulated disk unless a module says otherwise.

mod blocks;
mod cached;
mod check;
mod checkpoints;
mod crash;
mod damage;
mod dropping;
mod endurance;
mod erasing;
mod faults;
mod full;
mod golden;
mod harness;
mod healing;
mod memory;
mod model;
mod page_cache;
mod pauses;
mod pressure;
mod real;
mod retained;
mod scan;
mod shrinking;
mod start;
mod table;
mod tap;
