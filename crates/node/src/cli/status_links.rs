//! The lines of `status` on encryption between servers and on the cluster secrets.

use clockwise_admin::{survey::Survey, view::EncryptionView};

/// All lines, each with a line break in front. A cluster on loopback that needs no encryption gets none.
pub(super) fn remarks(survey: &Survey) -> String {
    let views = views(survey);
    let problems = views.iter().flat_map(|(name, view)| {
        view.secret_problems.iter().map(move |why| format!("{name}: SECRET FILE IGNORED, {why}"))
    });
    let lines = encryption(&views).into_iter().chain(rotation(&views, survey)).chain(problems);
    lines.map(|line| format!("\n{line}")).collect()
}

/// Why the extra secret cannot replace the main one yet.
pub(super) fn extra_secret_missing(survey: &Survey) -> Option<String> {
    match views(survey).into_iter().find(|(_, view)| view.has_extra_secret) {
        Some((name, view)) => unproven(survey, name, view),
        None => Some("no server has an extra secret".to_owned()),
    }
}

fn views(survey: &Survey) -> Vec<(&str, &EncryptionView)> {
    survey.views().map(|(name, view)| (name, &view.encryption)).collect()
}

/// Names the members that have not proven the extra secret of the server `name`.
fn unproven(survey: &Survey, name: &str, view: &EncryptionView) -> Option<String> {
    let members = survey.servers.iter().map(|server| server.member.member.as_str());
    let lacking =
        Vec::from_iter(members.filter(|member| *member != name && !view.shares_extra_secret(member)));
    (!lacking.is_empty()).then(|| {
        format!("not all servers have the extra secret of {name}: no proof from {}", lacking.join(", "))
    })
}

fn encryption(views: &[(&str, &EncryptionView)]) -> Option<String> {
    let totals = views.iter().map(|(_, view)| view.totals());
    let line = match totals.fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1)) {
        (0, _) => return None,
        (_, 0) if views.iter().all(|(_, view)| view.required) => {
            "links between servers are encrypted, and plain text is refused"
        }
        (_, 0) => "links between servers are encrypted",
        _ => "only some links between servers are encrypted",
    };
    Some(line.to_owned())
}

fn rotation(views: &[(&str, &EncryptionView)], survey: &Survey) -> Option<String> {
    let Some((name, view)) = views.iter().find(|(_, view)| view.has_extra_secret) else {
        return views.iter().find_map(|(name, view)| {
            let other = view.links.iter().find(|links| links.has_other_secret)?;
            Some(format!("{} has a cluster secret that {name} lacks", other.member))
        });
    };
    Some(unproven(survey, name, view).unwrap_or_else(|| next_step(views)))
}

fn next_step(views: &[(&str, &EncryptionView)]) -> String {
    let step = |(lacks_file, advice): (bool, &str)| {
        let concerned =
            views.iter().filter(|(_, it)| it.has_extra_secret && it.lacks_secret_file == lacks_file);
        let names: Vec<&str> = concerned.map(|(name, _)| *name).collect();
        (!names.is_empty()).then(|| format!("{advice} on {}", names.join(", ")))
    };
    let steps = [
        (false, "move it over the main file"),
        (true, "leave its file in place, and restart with a copy of it as --cluster-secret-file"),
    ];
    let steps: Vec<String> = steps.into_iter().filter_map(step).collect();
    format!("all servers have the extra secret: {}", steps.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_without_a_main_file_must_keep_its_extra_file() {
        let view = |lacks_secret_file| EncryptionView {
            has_extra_secret: true,
            lacks_secret_file,
            ..EncryptionView::default()
        };
        let advice = next_step(&[("s1", &view(true)), ("s2", &view(false))]);
        assert!(
            advice.contains("main file on s2; ") && advice.ends_with("--cluster-secret-file on s1"),
            "{advice}"
        );
    }
}
