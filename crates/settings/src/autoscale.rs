//! The settings of automatic scaling, made into a policy.

use super::{RunTimeValues, Settings, SettingsError};
use clockwise_core::{
    limits::SCALE_OPERATIONS,
    placement::scale::{BadPolicy, Policy, Resource, Targets},
};
use rustix::fs::{Access, access};
use std::{env, fs, path::Path};

/// The policy. `None`: the number of servers does not change by itself.
pub(super) fn policy(s: &RunTimeValues) -> Result<Option<Policy>, SettingsError> {
    let Some(most) = s.autoscale_max else { return Ok(None) };
    let targets = Targets {
        cpu_percent: s.autoscale_cpu,
        memory_percent: s.autoscale_memory,
        disk_percent: s.autoscale_disk,
        operations: s.autoscale_operations,
    };
    let flag = |bad: &BadPolicy| match bad {
        BadPolicy::NoServers | BadPolicy::LeastAboveMost => "--autoscale-min",
        BadPolicy::TooManyServers => "--autoscale-max",
        BadPolicy::Target(Resource::Cpu) => "--autoscale-cpu",
        BadPolicy::Target(Resource::Memory) => "--autoscale-memory",
        BadPolicy::Target(Resource::Disk) => "--autoscale-disk",
        BadPolicy::Target(Resource::Operations) => "--autoscale-operations",
        BadPolicy::CoolDown => "--autoscale-cool-down-ms",
        BadPolicy::Spare => "--autoscale-spare",
    };
    let policy = Policy::new(s.autoscale_min, most, targets, s.autoscale_cool_down_ms)
        .and_then(|policy| policy.with_spare(s.autoscale_spare));
    policy.map(Some).map_err(|bad| SettingsError(format!("{}: {bad}", flag(&bad))))
}

/// A warning if the provider cannot be run. The server starts anyway: the program may be installed later.
pub(super) fn provider_warning(settings: &Settings) -> Option<String> {
    let program = settings.autoscale_command.as_ref()?;
    let why = if program.as_os_str().as_encoded_bytes().contains(&b'/') {
        why_not_runnable(program)?
    } else {
        if env::split_paths(&env::var_os("PATH")?)
            .any(|folder| why_not_runnable(&folder.join(program)).is_none())
        {
            return None;
        }
        "there is no such program in PATH".to_owned()
    };
    let has_arguments = !program.exists() && program.to_string_lossy().contains(' ');
    let advice = if has_arguments { ". Give a program without arguments" } else { "" };
    Some(format!(
        "--autoscale-command {} cannot be run, so this server cannot scale: {why}{advice}",
        program.display()
    ))
}

fn why_not_runnable(program: &Path) -> Option<String> {
    match fs::metadata(program) {
        Err(error) => Some(error.to_string()),
        Ok(found) if !found.is_file() => Some("it is not a file".to_owned()),
        Ok(_) => {
            access(program, Access::EXEC_OK).err().map(|_| "it is not executable: see chmod +x".to_owned())
        }
    }
}

const _: () = assert!(SCALE_OPERATIONS > 1_000_000, "no server reaches the highest target");

#[cfg(test)]
mod tests {
    use super::{super::syntax::parse_percent, RunTimeValues, Settings, policy, provider_warning};

    #[test]
    fn percentages_may_have_their_sign() {
        for text in ["60", "60%", " 60 % "] {
            assert_eq!(parse_percent(text), Ok(60), "{text}");
        }
        for text in ["", "%", "0.6", "60%%", "-1", "sixty"] {
            assert!(parse_percent(text).unwrap_err().contains("such as 60"), "{text}");
        }
        let file: Settings = toml::from_str("autoscale_cpu = '55%'\nautoscale_disk = 50").unwrap();
        let file = file.own.over_defaults();
        assert_eq!((file.autoscale_cpu, file.autoscale_disk), (55, 50));
    }

    #[test]
    fn a_provider_that_cannot_be_run_is_a_warning() {
        let warning = |program: &str| {
            provider_warning(&Settings { autoscale_command: Some(program.into()), ..Settings::default() })
        };
        assert_eq!((warning("/bin/sh"), warning("sh")), (None, None));
        let plain = tempfile::NamedTempFile::new().unwrap();
        for (program, why) in [
            ("/no/such", "No such file"),
            ("no-such-provider", "PATH"),
            ("/bin", "not a file"),
            ("/bin/sh provider.sh", "without arguments"),
            (plain.path().to_str().unwrap(), "chmod +x"),
        ] {
            assert!(warning(program).unwrap().contains(why), "{program}");
        }
    }

    #[test]
    fn the_maximum_switches_scaling_on() {
        assert_eq!(policy(&RunTimeValues::default()), Ok(None));
        let on = || RunTimeValues { autoscale_max: Some(6), ..RunTimeValues::default() };
        let made = policy(&on()).unwrap().unwrap();
        assert_eq!((made.least(), made.most()), (1, 6));
        let refused = |values: RunTimeValues| policy(&values).unwrap_err().0;
        assert!(refused(RunTimeValues { autoscale_min: 7, ..on() }).starts_with("--autoscale-min: "));
        assert!(refused(RunTimeValues { autoscale_cpu: 0, ..on() }).starts_with("--autoscale-cpu: "));
        assert!(refused(RunTimeValues { autoscale_spare: 95, ..on() }).starts_with("--autoscale-spare: "));
    }
}
