//! The cluster-wide part of security: what it demands of its nodes, the groups of users, and
//! whether ACLs for groups match. Part of the state machine of `__meta`, on shard 0.
//!
//! ```text
//! step:     0 strictness: option<from u8>, to u8
//!           1 match groups: u8
//!           2 membership: user str, list<added str>, list<removed str>
//!           3 protection: u8
//! snapshot: strictness u8, matches groups u8, list<{user str, list<group str>}>
//!           protection u8, in a section of its own
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use wal::Fields;

use super::codec::{DecodeError, Writer};
use super::command::Outcome;
use super::image::Image;
use super::state::State;

/// Each decision about a user searches them. A step that would exceed this changes nothing.
pub const GROUPS_OF_USER_MAX: usize = 200;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    pub strictness: Strictness,
    pub protection: Protection,
    /// Whether ACLs for `Group:NAME` match the members of that group.
    pub matches_groups: bool,
    /// By user name. No set is empty.
    pub groups: OrdMap<String, Arc<BTreeSet<String>>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Strictness {
    /// The cluster becomes strict once all its members are.
    #[default]
    Off = 0,
    /// It admits only nodes with the strict profile.
    Strict = 1,
    /// An administrator has undone that. This lasts until a member has another profile.
    Relaxed = 2,
}

/// What all members have once demanded of their clients. A node that does not cannot start or join.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protection {
    #[default]
    Open = 0,
    Authentication = 1,
    Acls = 2,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PolicyStep {
    /// Changes nothing if `from` is set, and is not the present state.
    Strictness {
        from: Option<Strictness>,
        to: Strictness,
    },
    MatchGroups(bool),
    Membership {
        user: String,
        added: Vec<String>,
        removed: Vec<String>,
    },
    Protect(Protection),
}

impl Image {
    pub fn policy(&self) -> &Arc<Policy> {
        &self.policy
    }
}

impl Policy {
    /// The steps that give another cluster these groups. What it demands follows from its own nodes.
    pub fn group_steps(&self) -> impl Iterator<Item = PolicyStep> + '_ {
        let memberships = self.groups.iter().map(|(user, groups)| PolicyStep::Membership {
            user: user.clone(),
            added: groups.iter().cloned().collect(),
            removed: Vec::new(),
        });
        memberships.chain(self.matches_groups.then_some(PolicyStep::MatchGroups(true)))
    }

    pub(super) fn write(&self, out: &mut Writer) {
        out.u8(self.strictness as u8);
        out.bool(self.matches_groups);
        out.list(Vec::from_iter(&self.groups), |out, (user, groups)| {
            out.str(user);
            out.list(groups.iter(), |out, group| out.str(group));
        });
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<Policy, DecodeError> {
        let (strictness, matches_groups) = (Strictness::read(fields)?, fields.bool()?);
        let mut groups = OrdMap::new();
        let user = |fields: &mut Fields<'_>| Ok((fields.string()?, fields.list(Fields::string)?));
        for (user, own) in fields.list::<_, DecodeError>(user)? {
            groups.insert(user, Arc::new(BTreeSet::from_iter(own)));
        }
        Ok(Policy { strictness, matches_groups, groups, protection: Protection::Open })
    }
}

impl Strictness {
    pub fn name(self) -> &'static str {
        match self {
            Strictness::Off => "off",
            Strictness::Strict => "strict",
            Strictness::Relaxed => "relaxed",
        }
    }

    fn read(fields: &mut Fields<'_>) -> Result<Strictness, DecodeError> {
        let (found, all) =
            (fields.u8()?, [Strictness::Off, Strictness::Strict, Strictness::Relaxed]);
        all.get(usize::from(found)).copied().ok_or(DecodeError::Kind { what: "strictness", found })
    }
}

impl Protection {
    pub fn name(self) -> &'static str {
        ["open", "authentication", "acls"][self as usize]
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<Protection, DecodeError> {
        let all = [Protection::Open, Protection::Authentication, Protection::Acls];
        let found = fields.u8()?;
        all.get(usize::from(found)).copied().ok_or(DecodeError::Kind { what: "protection", found })
    }
}

impl PolicyStep {
    pub(super) fn write(&self, out: &mut Writer) {
        match self {
            PolicyStep::Strictness { from, to } => {
                out.u8(0);
                out.option(*from, |out, from| out.u8(from as u8));
                out.u8(*to as u8);
            }
            PolicyStep::MatchGroups(matches) => {
                out.u8(1);
                out.bool(*matches);
            }
            PolicyStep::Membership { user, added, removed } => {
                out.u8(2);
                out.str(user);
                out.list(added, |out, group| out.str(group));
                out.list(removed, |out, group| out.str(group));
            }
            PolicyStep::Protect(protection) => {
                out.u8(3);
                out.u8(*protection as u8);
            }
        }
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<PolicyStep, DecodeError> {
        Ok(match fields.u8()? {
            0 => {
                let from = fields.option(Strictness::read)?;
                PolicyStep::Strictness { from, to: Strictness::read(fields)? }
            }
            1 => PolicyStep::MatchGroups(fields.bool()?),
            2 => {
                let (user, added) = (fields.string()?, fields.list(Fields::string)?);
                PolicyStep::Membership { user, added, removed: fields.list(Fields::string)? }
            }
            3 => PolicyStep::Protect(Protection::read(fields)?),
            found => return Err(DecodeError::Kind { what: "step of the security policy", found }),
        })
    }
}

impl State {
    pub(super) fn take_policy_step(&mut self, step: PolicyStep) -> Outcome {
        let mut policy = Policy::clone(&self.image.policy);
        match step {
            PolicyStep::Strictness { from: Some(from), .. } if from != policy.strictness => {}
            PolicyStep::Strictness { to, .. } => policy.strictness = to,
            PolicyStep::Protect(protection) => policy.protection = protection,
            PolicyStep::MatchGroups(matches) => policy.matches_groups = matches,
            PolicyStep::Membership { user, added, removed } => {
                let mut groups =
                    policy.groups.get(&user).map(|it| (**it).clone()).unwrap_or_default();
                groups.extend(added);
                removed.iter().for_each(|group| _ = groups.remove(group));
                match groups.len() {
                    0 => drop(policy.groups.remove(&user)),
                    1..=GROUPS_OF_USER_MAX => drop(policy.groups.insert(user, Arc::new(groups))),
                    _ => {}
                }
            }
        }
        if policy != *self.image.policy {
            self.change().policy = Arc::new(policy);
        }
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;

    /// Applies a step through the log and a snapshot.
    fn take(state: &mut State, step: PolicyStep) -> Policy {
        let entry = Command::Policy(step).encode(7);
        state.apply(Command::decode(&entry).unwrap().1, 7).unwrap();
        assert_eq!(State::restore(&state.snapshot()).as_ref(), Ok(&*state));
        Policy::clone(state.image.policy())
    }

    #[test]
    fn the_controller_does_not_undo_what_an_administrator_has_relaxed() {
        let state = &mut State::new();
        let tighten =
            PolicyStep::Strictness { from: Some(Strictness::Off), to: Strictness::Strict };
        assert_eq!(take(state, tighten.clone()).strictness, Strictness::Strict);
        take(state, PolicyStep::Strictness { from: None, to: Strictness::Relaxed });
        assert_eq!(take(state, tighten).strictness, Strictness::Relaxed);
    }

    #[test]
    fn the_protection_survives_a_snapshot() {
        let state = &mut State::new();
        for protection in [Protection::Authentication, Protection::Acls, Protection::Open] {
            assert_eq!(take(state, PolicyStep::Protect(protection)).protection, protection);
        }
    }

    #[test]
    fn groups_are_bounded_and_can_be_copied_to_another_cluster() {
        let state = &mut State::new();
        let names = |range: std::ops::Range<usize>| Vec::from_iter(range.map(|it| it.to_string()));
        let step = |added, removed| PolicyStep::Membership { user: "al".into(), added, removed };
        take(state, step(names(0..GROUPS_OF_USER_MAX), Vec::new()));
        let full = take(state, PolicyStep::MatchGroups(true));
        assert_eq!(take(state, step(vec!["more".into()], Vec::new())), full);
        let copy = &mut State::new();
        assert_eq!(full.group_steps().map(|step| take(copy, step)).last(), Some(full));
        assert!(take(state, step(Vec::new(), names(0..GROUPS_OF_USER_MAX))).groups.is_empty());
    }
}
