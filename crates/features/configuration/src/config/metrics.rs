//! Configuration of the exposed metrics.

use std::{collections::BTreeSet, path::Path, sync::Arc};

use apimachinery::{
    config::Untyped,
    go_text::quote,
    schema::{Schema, Shape},
};
use flags::Parsed;
use generic_server::metrics::MetricsFilter;
use registry::features::Minor;

use super::Findings;

/// Builds a release's metrics filter from the flags.
pub(super) fn shown(flags: &Parsed, release: u32, findings: &mut Findings) -> MetricsFilter {
    let mut shown =
        MetricsFilter { disabled: flags.list("disabled-metrics").into_iter().collect(), ..Default::default() };
    let manifest = flags.text("allow-metric-labels-manifest");
    if !manifest.is_empty() {
        match read(Path::new(&manifest)) {
            Ok(pairs) => pairs.into_iter().for_each(|(key, values)| allow(&mut shown, &key, &values, findings)),
            Err(why) => findings.error(format!("--allow-metric-labels-manifest: {manifest}: {why}")),
        }
    }
    for (key, values) in flags.map("allow-metric-labels") {
        allow(&mut shown, &key, &values, findings);
    }
    let hidden = flags.text("show-hidden-metrics-for-version");
    let before = Minor(release - 1).to_string();
    if !hidden.is_empty() && hidden != before {
        findings.error(format!(
            "metrics.showHiddenMetricsForVersion: Invalid value: {}: must be omitted or have the value '{before}'; \
             only the previous minor version is allowed",
            quote(&hidden)
        ));
    }
    let shown_as = if hidden.is_empty() { release } else { release - 1 };
    shown.disabled.extend(MetricsFilter::hidden_in(shown_as).map(str::to_owned));
    shown
}

/// Allows these comma-separated values for `FAMILY,LABEL`.
fn allow(shown: &mut MetricsFilter, key: &str, values: &str, findings: &mut Findings) {
    let Some((family, label)) = key.split_once(',').filter(|(family, label)| !family.is_empty() && !label.is_empty())
    else {
        return findings.error(format!("--allow-metric-labels: {key:?} is not of the form metric,label"));
    };
    let values: BTreeSet<String> = values.split(',').map(str::trim).map(str::to_owned).collect();
    shown.allowed.insert((family.trim().to_owned(), label.trim().to_owned()), values);
}

/// Reads a manifest's key-value pairs.
fn read(path: &Path) -> Result<Vec<(String, String)>, String> {
    let shape = Schema::of(Shape::Map(Arc::new(Schema::of(Shape::String(Default::default())))));
    let file =
        Untyped::parse_yaml(&generic_server::config_files::read(path)?).map_err(|why| why.to_string())?.folded(&shape);
    generic_server::config_files::warn(path, file.ignored(&shape));
    let document = file.decoded(&shape).map_err(|why| why.to_string())?;
    let members = document.as_object().into_iter().flatten();
    Ok(members.map(|(key, value)| (key.to_string(), value.as_str().unwrap_or_default().to_owned())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::parse;

    fn check(arguments: &[&str]) -> (MetricsFilter, Vec<String>) {
        let flags = parse(arguments.iter().map(Into::into)).expect("flags");
        let mut findings = Findings::checking_files();
        let shown = shown(&flags, 36, &mut findings);
        (shown, findings.into_messages())
    }

    #[test]
    fn labels_are_limited_by_family() {
        let (shown, errors) = check(&["--allow-metric-labels=a_total,user=ann,bob", "--disabled-metrics=b,c"]);
        assert!(errors.is_empty(), "{errors:?}");
        assert!(shown.allowed.contains_key(&("a_total".to_owned(), "user".to_owned())), "{shown:?}");
        assert_eq!(shown.disabled, BTreeSet::from(["b".to_owned(), "c".to_owned()]));
        assert!(check(&["--allow-metric-labels=a_total=ann"]).1[0].contains("a_total"));
        assert!(check(&["--show-hidden-metrics-for-version=1.35"]).1.is_empty());
        assert!(
            check(&["--show-hidden-metrics-for-version=1.30"]).1[0]
                .contains("must be omitted or have the value '1.35'")
        );
    }
}
