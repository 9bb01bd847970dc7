//! Measuring the load, and its short form.

use clockwise_core::{
    limits::SCALE_OPERATIONS,
    placement::scale::{Meter, Resource, ResourceLoad, Sample, ScaleReport, Usage},
};

/// Measures every second, and returns the load at the end.
fn measured(
    meter: &mut Meter,
    seconds: std::ops::Range<u64>,
    cpu: impl Fn(u64) -> u32,
) -> Option<ResourceLoad> {
    for second in seconds {
        let sample = Sample {
            cpu_permille: cpu(second),
            memory_permille: 100,
            disk_permille: 300,
            operations: 40_000,
        };
        meter.take(sample, 5_000 + second * 1_000);
    }
    meter.load()
}

#[test]
fn a_steady_load_is_measured_as_it_is() {
    let mut meter = Meter::new(300_000);
    assert_eq!(meter.load(), None);
    assert_eq!(measured(&mut meter, 0..10, |_| 950), None, "the first seconds of a process say little");
    let load = measured(&mut meter, 10..300, |_| 400).unwrap();
    let of = |resource| load.of(resource);
    assert_eq!(of(Resource::Operations), Usage { soon: 40_000, peak: 40_000 });
    assert_eq!(of(Resource::Disk), Usage { soon: 300, peak: 300 });
    assert!((398..=402).contains(&of(Resource::Cpu).soon), "{load:?}");
    assert!(of(Resource::Cpu).peak > 900, "the first values were higher: {load:?}");
    let later = measured(&mut meter, 300..650, |_| 400).unwrap();
    assert!((398..=402).contains(&later.of(Resource::Cpu).peak), "they are forgotten: {later:?}");
}

#[test]
fn a_rising_load_is_expected_to_rise_on_and_a_falling_one_counts_as_it_is() {
    let mut meter = Meter::new(300_000);
    measured(&mut meter, 0..100, |_| 200);
    let rising = measured(&mut meter, 100..200, |second| 200 + (second as u32 - 100) * 2).unwrap();
    let soon = rising.of(Resource::Cpu).soon;
    assert!((430..=475).contains(&soon), "400 now, 360 smoothed, and a quarter more at most: {soon}");
    let falling = measured(&mut meter, 200..300, |second| 400 - (second as u32 - 200) * 2).unwrap();
    let Usage { soon, peak } = falling.of(Resource::Cpu);
    assert!((200..=250).contains(&soon) && (350..=400).contains(&peak), "{falling:?}");
}

#[test]
fn pauses_and_clocks_that_stand_still_do_no_harm() {
    let mut meter = Meter::new(60_000);
    measured(&mut meter, 0..60, |_| 900);
    // The process stood still for a day.
    let load = measured(&mut meter, 86_400..86_401, |_| 100).unwrap();
    assert!(load.of(Resource::Cpu).peak < 900, "what was before is forgotten: {load:?}");
    for _ in 0..100 {
        measured(&mut meter, 86_400..86_401, |_| u32::MAX);
    }
    meter.take(Sample { operations: u32::MAX, ..Sample::default() }, 70_000);
    assert!(meter.load().is_some());
}

#[test]
fn the_short_form_keeps_a_report() {
    let usage = |soon, peak| Usage { soon, peak };
    let load = ResourceLoad::new(|resource| match resource {
        Resource::Cpu => usage(1_275, 335),
        Resource::Memory => usage(120, 120),
        Resource::Disk => usage(700, 700),
        Resource::Operations => usage(12_345, SCALE_OPERATIONS),
    });
    let report = ScaleReport { load: Some(load), scales: true, paused: false, acts: true };
    let read = ScaleReport::decode(report.encode());
    assert_eq!(ScaleReport { load: None, ..read }, ScaleReport { load: None, ..report });
    let read = read.load.unwrap();
    for resource in [Resource::Cpu, Resource::Memory, Resource::Disk] {
        assert_eq!(read.of(resource), load.of(resource));
    }
    let Usage { soon, peak } = read.of(Resource::Operations);
    assert!((12_288..=12_345).contains(&soon) && (7_950_000..=SCALE_OPERATIONS).contains(&peak), "{read:?}");
    assert_eq!(ScaleReport::decode(0), ScaleReport::default(), "a server that says nothing");
    assert!(ScaleReport::default().encode() < 1 << 7, "one byte");
    for number in [u64::MAX, 1 << 63, 0x1234_5678_9abc_def1] {
        let once = ScaleReport::decode(number);
        assert_eq!(ScaleReport::decode(once.encode()), once);
    }
}
