//! The `helmCharts` of a kustomization, from which kustomize makes a command line without any check.

use std::{io, path::Path};

use apimachinery::{
    Value,
    fields::{items, text},
    object,
};

use super::{Stage, cleaned};
use crate::{kustomization::folded, program, render::remote_charts::RemoteChart};

/// The fields that become arguments of helm as they are.
const ARGUMENTS: [&str; 5] = ["apiVersions", "kubeVersion", "nameTemplate", "namespace", "releaseName"];

impl Stage<'_> {
    /// Leads the charts that are at hand to copies, and removes the others. Returns whether there were any.
    pub(super) fn localize_charts(&mut self, file: &Path, content: &mut Value) -> io::Result<bool> {
        let all = with_folded_names(content);
        let (charts, deprecated) = (items(&all, &["helmcharts"]), items(&all, &["helmchartinflationgenerator"]));
        if charts.is_empty() && deprecated.is_empty() {
            return Ok(false);
        }
        for chart in deprecated {
            self.omit(file, format!("the chart {} of helmChartInflationGenerator", text(chart, &["chartName"])));
        }
        let globals = with_folded_names(all.get("helmglobals").unwrap_or(&Value::Null));
        let home = globals.str_at(&["charthome"]).filter(|home| !home.is_empty()).unwrap_or("charts");
        let mut kept = Vec::new();
        for mut chart in charts.iter().map(with_folded_names) {
            let name = text(&chart, &["name"]).to_owned();
            let (repository, request) = (text(&chart, &["repo"]), self.request);
            let source = if repository.is_empty() {
                Ok(self.checked(file, &format!("{home}/{name}"))?)
            } else {
                request.charts.get(request.renderer, &RemoteChart::new(repository, &name, text(&chart, &["version"])))
            };
            match source {
                Err(why) if why.is_failure => return Err(io::Error::other(why)),
                Err(why) => self.omit(file, format!("the remote chart {name} ({why})")),
                Ok(_) if program::find("helm").is_none() => {
                    self.omit(file, format!("the chart, for lack of helm, {name}"));
                }
                Ok(source) => {
                    check_arguments(file, &chart)?;
                    self.charts += 1;
                    let copy = format!("chart-{}", self.charts);
                    self.copier.copy(&source, &self.scratch.join(&copy))?;
                    chart.set(&["name"], copy);
                    chart.make_object().retain(|field, _| !["repo", "version"].contains(&field));
                    kept.push(chart);
                }
            }
        }
        // This drops `configHome` too, where helm would find plugins to run.
        let replaced = ["helmcharts", "helmchartinflationgenerator", "helmglobals"];
        content.make_object().retain(|name, _| !replaced.contains(&folded(name).as_str()));
        content.set(&["helmGlobals"], object! { "chartHome" => self.scratch.display().to_string() });
        content.set(&["helmCharts"], kept);
        Ok(true)
    }
}

/// Of several spellings of a field, the last counts.
fn with_folded_names(object: &Value) -> Value {
    let mut renamed = Value::object();
    for (name, value) in object.as_object().into_iter().flatten() {
        renamed.make_object().insert(folded(name), value.clone());
    }
    renamed
}

fn check_arguments(file: &Path, chart: &Value) -> io::Result<()> {
    let refused = |why: String| Err(io::Error::other(format!("{}: helmCharts: {why}", file.display())));
    for field in ARGUMENTS {
        let Some(value) = chart.get(&folded(field)) else { continue };
        let mut words = value.as_array().unwrap_or(std::slice::from_ref(value)).iter().filter_map(Value::as_str);
        if let Some(word) = words.find(|word| word.starts_with('-')) {
            return refused(format!("the {field} {word:?} begins with a dash"));
        }
    }
    // Helm disables this function in all other templates.
    if text(chart, &["nametemplate"]).contains("getHostByName") {
        return refused("the nameTemplate would use the network".to_owned());
    }
    // Helm reads each of these paths as a list in CSV.
    for written in items(chart, &["additionalvaluesfiles"]).iter().filter_map(Value::as_str) {
        if cleaned(&file.with_file_name(written)).to_string_lossy().contains([',', '"', '\n', '\r']) {
            return refused(format!("the path to {written:?} has a comma, a quote or a line break"));
        }
    }
    Ok(())
}
