//! Finds the groups of a user in the claims of an OAuth token.
//!
//! A member of a group must not escape its Deny ACLs. So a token has no groups only if the claim is
//! absent or empty. A path or a value that cannot be understood is an error, and so is a reference to
//! groups that the issuer has left out. Pure.

use serde_json::Value;

use crate::pattern::{skip, until};

/// With these claims, Entra ID says that a user has too many groups for a token.
const OVERAGES: [&str; 3] =
    ["hasgroups", "groups:src1", "http://schemas.microsoft.com/claims/groups.link"];
/// Spaces separate the entries of these claims (RFC 8693, section 4.2).
const SCOPES: [&str; 2] = ["scope", "scp"];
/// They belong to the parts of JSONPath that are not implemented, or to a placeholder.
const OPERATORS: [char; 12] = ['$', '*', '?', '(', ')', '{', '}', ']', '\'', '"', ',', '\\'];

/// The name of a claim, or a JSON path without filters and indexes.
#[derive(Debug)]
pub struct GroupsClaim<'a> {
    written: &'a str,
    steps: Vec<Step<'a>>,
}

#[derive(Clone, Copy, Debug)]
enum Step<'a> {
    /// Names with dots or slashes between them. Only a token shows which of those belong to a name,
    /// as in `https://example.com/claims.roles`.
    Names(&'a str),
    Quoted(&'a str),
    /// Each element or member.
    All,
}

impl<'a> GroupsClaim<'a> {
    pub fn parse(written: &'a str) -> Result<GroupsClaim<'a>, String> {
        let steps = steps(written).ok_or_else(|| {
            format!(
                "the path `{written}` cannot be followed; write the name of a claim, or a path such \
                 as realm_access.roles, $.groups[*].name or $['a.b']['c'], without filters and indexes"
            )
        })?;
        Ok(GroupsClaim { written, steps })
    }

    /// Sorted. None if the token lacks the claim.
    pub(super) fn groups(&self, claims: &Value) -> Result<Option<Vec<String>>, String> {
        let (name, mut found) = (self.written, None);
        let elsewhere = || {
            format!(
                "the token has a reference in place of the claim `{name}`; have the issuer list fewer \
                 groups, such as those of this application"
            )
        };
        // OpenID Connect Core, section 5.6.2.
        if self.steps[0].member_of(&claims["_claim_names"]).is_some() {
            return Err(elsewhere());
        }
        collect(claims, &self.steps, &mut found)
            .ok_or_else(|| format!("the claim `{name}` is not a list of names"))?;
        let is_overage = |it: &&str| !claims[it].is_null() && claims[it] != false;
        let lacks_groups = found.as_ref().is_none_or(Vec::is_empty);
        if lacks_groups && name.contains("groups") && OVERAGES.iter().any(is_overage) {
            return Err(elsewhere());
        }
        Ok(found.map(|mut groups| {
            groups.sort_unstable();
            groups.into_iter().map(str::to_owned).collect()
        }))
    }
}

/// Never empty.
fn steps(mut rest: &str) -> Option<Vec<Step<'_>>> {
    // JSONPath's root or current node, or the start of a JSON pointer.
    let _ = ["$.", "@.", "/"].iter().any(|root| skip(&mut rest, root));
    rest = rest.strip_prefix(['$', '@']).filter(|it| it.starts_with('[')).unwrap_or(rest);
    let mut all = Vec::new();
    loop {
        all.push(if skip(&mut rest, "*") || skip(&mut rest, "[*]") {
            Step::All
        } else if skip(&mut rest, "[") {
            let name = quoted(&mut rest)?;
            skip(&mut rest, "]").then_some(Step::Quoted(name))?
        } else if rest.starts_with(['"', '\'']) {
            Step::Quoted(quoted(&mut rest)?)
        } else {
            let ends = [".[", "[", ".*", ".\"", ".'"].iter().filter_map(|end| rest.find(end));
            let names;
            (names, rest) = rest.split_at(ends.min().unwrap_or(rest.len()));
            // Keycloak writes a dot in a name as `\.`.
            let has_operator = names.replace("\\.", ".").contains(OPERATORS);
            (!has_operator && !names.split('.').any(str::is_empty)).then_some(Step::Names(names))?
        });
        if rest.is_empty() {
            return Some(all);
        }
        (rest.starts_with('[') || skip(&mut rest, ".")).then_some(())?;
    }
}

fn quoted<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let quote = ["\"", "'"].into_iter().find(|quote| skip(rest, quote))?;
    until(rest, quote.chars().next()?).filter(|name| !name.contains('\\'))
}

impl<'a> Step<'a> {
    /// The member at which this step begins, with its name and with what is left of the step.
    fn member_of<'v>(self, object: &'v Value) -> Option<(&'a str, &'v Value, Option<Step<'a>>)> {
        match self {
            Step::All => None,
            Step::Quoted(name) => Some((name, object.get(name)?, None)),
            Step::Names(names) => {
                let splits = names.match_indices(['.', '/']).map(|(at, _)| at);
                let splits = splits.map(|at| (&names[..at], Some(Step::Names(&names[at + 1..]))));
                let mut all = [(names, None)].into_iter().chain(splits);
                all.find_map(|(name, left)| {
                    Some((name, object.get(name.replace("\\.", "."))?, left))
                })
            }
        }
    }
}

/// Adds the groups at the end of a path. None if a value on the way has an unexpected type.
fn collect<'v>(value: &'v Value, steps: &[Step], found: &mut Option<Vec<&'v str>>) -> Option<()> {
    match (value, steps) {
        (Value::Null, _) => {}
        (Value::String(text), [] | [Step::All]) if text == "[]" => {
            _ = found.get_or_insert_default()
        }
        (Value::Array(list), [] | [Step::All]) => {
            let names: Vec<&str> = list.iter().map(Value::as_str).collect::<Option<_>>()?;
            found.get_or_insert_default().extend(names);
        }
        (Value::String(text), [] | [Step::All]) => {
            // Keycloak writes a list into a text if its mapper is not multivalued.
            if (text.starts_with('[') && text.ends_with(']')) || text.starts_with("{\"") {
                return None;
            }
            let groups = found.get_or_insert_default();
            groups.extend(text.split(',').map(str::trim));
            // AD FS writes a single group as a text, and a distinguished name has commas.
            groups.extend(Some(text.as_str()).filter(|it| it.contains(',') && it.contains('=')));
        }
        (Value::Array(list), [Step::All, more @ ..]) => {
            for element in list {
                // Each element stands for a group, so each must have a name.
                let mut own = None;
                collect(element, more, &mut own)?;
                found.get_or_insert_default().extend(own?);
            }
        }
        (Value::Object(members), [Step::All, more @ ..]) => {
            members.values().try_for_each(|member| collect(member, more, found))?
        }
        (Value::Object(_), [step, more @ ..]) => match step.member_of(value) {
            None => {}
            Some((name, Value::String(text), None))
                if SCOPES.contains(&name) && more.is_empty() =>
            {
                found.get_or_insert_default().extend(text.split([' ', ',']))
            }
            Some((_, member, left)) => collect(member, &[left.as_slice(), more].concat(), found)?,
        },
        _ => return None,
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn groups(path: &str, claims: &Value) -> Result<Option<Vec<String>>, String> {
        GroupsClaim::parse(path).unwrap().groups(claims)
    }

    #[test]
    fn every_usual_spelling_of_a_path_finds_the_groups() {
        let claims = json!({
            "a": ["y", "x"], "b": "x, y", "c": {"d": ["x", "y"]}, "e.f": "x,y", "scope": "x y",
            "https://a.b/g": ["x", "y"], "h": {"my.app": {"i": ["x"]}, "j": {"i": "y"}, "k": {}},
            "l": [{"name": "x"}, {"name": "y"}], "m": {"my.app": {"i": ["x", "y"]}},
        });
        let paths = r#"a b c.d $.c.d e.f e\.f $.c.d[*] $.c.d.* $.c.d.[*] c.d[*] $.b[*] $['c']['d'] ['c'].['d']
            $.["c"].d @.c.d /c/d c/d https://a.b/g $.https://a.b/g $['https://a.b/g'][*] "https://a.b/g"
            $.h.*.i $.l[*].name m.my.app.i m."my.app".i scope"#;
        for path in paths.split_whitespace() {
            assert_eq!(groups(path, &claims).unwrap().unwrap(), ["x", "y"], "{path}");
        }
        for path in ["z", "c.z", "z.z[*]", "['c.d']"] {
            assert_eq!(groups(path, &claims), Ok(None), "{path}");
        }
        let whole = groups("a", &json!({"a": "CN=x,O=y"})).unwrap().unwrap();
        assert!(whole.contains(&"CN=x,O=y".into()));
        assert_eq!(groups("a[*]", &json!({"a": ["x,y"]})).unwrap().unwrap(), ["x,y"]);
    }

    #[test]
    fn a_path_that_cannot_be_followed_is_refused() {
        for path in
            "$ $. $..a a..b a. a[0] a[] a[?(@.b)] a['b','c'] a['b a,b $a ${A} a* a[*]b".split(' ')
        {
            assert!(GroupsClaim::parse(path).is_err(), "{path}");
        }
    }

    #[test]
    fn a_token_whose_groups_cannot_be_read_is_refused() {
        for (path, claims) in [
            ("groups", json!({"_claim_names": {"groups": "src1"}})),
            ("$.a.b[*]", json!({"_claim_names": {"a": "src1"}})),
            ("groups", json!({"hasgroups": true})),
            ("$.groups[*]", json!({"hasgroups": "true", "groups": []})),
            ("a", json!({"a": {"x": true}})),
            ("a", json!({"a": ["x", 1]})),
            ("a[*]", json!({"a": ["x", null]})),
            ("a", json!({"a": "[\"x\"]"})),
            ("a.b", json!({"a": [{"b": "x"}]})),
            ("a.b", json!({"a": "{\"b\": \"x\"}"})),
            ("a[*].b", json!({"a": [{"b": "x"}, {"c": "y"}]})),
        ] {
            assert!(groups(path, &claims).is_err(), "{path} in {claims}");
        }
        let other = json!({"_claim_names": {"groups": "src1"}, "hasgroups": true});
        assert_eq!(groups("roles", &other), Ok(None));
    }
}
