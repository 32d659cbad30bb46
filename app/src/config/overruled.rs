//! Names the variables and flags that overrule the configuration file.
//!
//! An operator who edits the file expects an effect, and rarely knows every variable that a unit, an
//! image or a shell sets. Values that may contain a secret are never shown.

use std::collections::BTreeMap;

use super::{Kind, Origin, Value, KEYS};

type Chosen = BTreeMap<&'static str, (Value, Origin)>;

/// A warning for each option whose value in the file is not the chosen one.
pub(super) fn warnings(in_file: &Chosen, chosen: &Chosen) -> Vec<String> {
    let warning = |key: &super::Key| {
        let ((written, place), (value, origin)) = (in_file.get(key.name)?, chosen.get(key.name)?);
        let values = match key.kind {
            // Free text may be a URL or a provider with credentials.
            Kind::Secret | Kind::Password | Kind::Text | Kind::Search => String::new(),
            _ => format!(": it is {value}, not {written}"),
        };
        (value != written).then(|| format!("{origin} overrules {} in {place}{values}", key.name))
    };
    KEYS.iter().filter_map(warning).collect()
}
