//! Which value holds, and which changes are refused.

use super::{Edit, Effective, Texts, find_row, redis_name, unknown_name};
use crate::{OwnValues, RUN_TIME_ROWS, RunTimeValues};
use clockwise_admin::view::SettingSource;

fn texts(pairs: &[(&str, &str)]) -> Texts {
    pairs.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
}

/// The texts that a change stores, or the reason why it is refused.
fn edited(stored: &[(&str, &str)], pairs: &[(&str, &str)]) -> Result<Vec<String>, String> {
    let mut edit = Edit::default();
    let set = pairs.iter().try_for_each(|(name, text)| edit.set(find_row(name).unwrap(), text));
    set.and_then(|()| edit.check(&texts(stored), Some(3))).map_err(|refusal| refusal.why)?;
    Ok(edit.texts.into_values().flatten().collect())
}

#[test]
fn every_setting_reads_its_own_texts_and_has_its_names() {
    let defaults = RunTimeValues::default();
    for row in RUN_TIME_ROWS {
        for text in [(row.text)(&defaults), (row.redis_text)(&defaults)] {
            assert!(row.has_value(&defaults, &text), "{} {text}", row.name);
        }
        let variable = format!("CLOCKWISE_{}", row.name.to_uppercase().replace('-', "_"));
        for name in [redis_name(row), format!("--{}", row.name), variable] {
            assert_eq!(find_row(&name).map(|found| found.name), Some(row.name));
        }
    }
}

#[test]
fn values_have_the_spellings_and_the_limits_of_the_flags() {
    let pairs = [("hints", "2048 mib"), ("read-level", "ALL strict"), ("timeout-ms", "2s")];
    assert_eq!(edited(&[], &pairs).unwrap(), ["2GiB", "all:strict", "2000"]);
    for (name, text, why) in [
        ("timeout-ms", "0", "timeout-ms 0: 1 to 60000"),
        ("hints", "much", "is not a size"),
        ("write-level", "4", "more than the 3 replicas"),
        ("log-level", "loud", "is no level"),
        ("log-level", "info\r\n+OK", "one line"),
        ("transfer-limit", "1", "at least 1MiB"),
        ("erase-within-ms", "30", "at least 60000"),
        ("dc-copy-limit", "1", "at least 64KiB"),
        ("maxclients", "0", "at least 1"),
        ("autoscale-cpu", "99", "5 to 95 percent"),
        ("autoscale-min", "0", "1 or more"),
    ] {
        let refused = edited(&[], &[(name, text)]).unwrap_err();
        assert!(refused.contains(why), "{name} {text}: {refused}");
    }
    assert_eq!(edited(&[], &[("hints", "1"), ("cw-hints", "2")]).unwrap_err(), "duplicate parameter");
}

#[test]
fn a_change_must_fit_the_other_values_but_need_not_mend_them() {
    let stored = [("autoscale-min", "4"), ("autoscale-max", "6"), ("read-level", "5"), ("newer", "1")];
    assert!(edited(&stored, &[("autoscale-max", "3")]).unwrap_err().contains("above the highest"));
    assert!(edited(&stored, &[("autoscale-min", "7")]).unwrap_err().contains("above the highest"));
    edited(&stored, &[("autoscale-min", "8"), ("autoscale-max", "9")]).unwrap();
    edited(&stored, &[("autoscale-max", "none")]).unwrap();
}

#[test]
fn own_values_win_and_unusable_ones_are_skipped() {
    let mut own = OwnValues::default();
    own.set("timeout-ms", "9s").unwrap();
    own.set("autoscale-max", "3").unwrap();
    let stored = texts(&[
        ("timeout-ms", "100"),
        ("hints", "2GiB"),
        ("autoscale-min", "5"),
        ("compression", "brotli"),
        ("write-level", "3"),
        ("slowlog-max-len", "5"),
        ("newer", "1"),
    ]);
    let effective = Effective::new(&own, &texts(&[("slowlog-max-len", "7")]), &stored, Some(2));
    let expected = RunTimeValues {
        timeout_ms: 9_000,
        autoscale_max: Some(3),
        hint_bytes: 2 << 30,
        slowlog_max_len: 7,
        ..RunTimeValues::default()
    };
    assert_eq!(effective.values, expected);
    assert_eq!(
        Vec::from_iter(effective.skipped.keys()),
        ["autoscale-min", "compression", "newer", "write-level"]
    );
    let view = effective.view();
    let source = |name: &str| view.iter().find(|setting| setting.name == name).unwrap().source;
    assert_eq!(
        ["timeout-ms", "slowlog-max-len", "hints", "compression"].map(source),
        [SettingSource::Server, SettingSource::Temporary, SettingSource::Cluster, SettingSource::Default]
    );
    assert!(view.last().is_some_and(|newer| newer.value.is_none() && newer.skipped.is_some()));
}

#[test]
fn other_names_are_explained() {
    for (name, text) in [
        ("timeout", "Did you mean timeout-ms?"),
        ("reed_levl", "Did you mean read-level?"),
        ("maxclient", "Did you mean max-connections?"),
        ("colour\n", "`colour\\n` is no setting. These can be set for the cluster: max-connections, "),
        ("autoscale-command", "only read when the server starts"),
        ("DATA", "only read when the server starts"),
    ] {
        assert!(find_row(name).is_none() && unknown_name(name).contains(text), "{}", unknown_name(name));
    }
}
