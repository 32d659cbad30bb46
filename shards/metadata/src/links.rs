//! The links to other clusters, and the topics that they copy. Pure; any shard.
//!
//! A *mirror* takes no records from clients. Each stage of its promotion is stored here, so any node may fail between
//! two of them. The address and the credentials of a source are not stored.
//!
//! ```text
//! link:   source cluster str, topics str, excluded topics str, groups str, excluded groups str, bytes per second u64,
//!         is paused u8
//! mirror: topic [16], link str, name str, source [16], stage u8, attempt u64, adopted_ms i64, synced_ms i64,
//!         may lack tombstones u8, option<stopped str>, list<end i64>
//! step:   1, name str, link, first producer id i64 | 2, name str, is paused u8 | 3, name str
//!         | 4, link str, list<source [16]>, kind u8: 4 | 23, its body | 5, list<mirror> | 6, list<mirror>
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wal::Fields;

use super::codec::{DecodeError, Writer};
use super::command::{read_topic_id, Command, NewTopic, Outcome};
use super::error::MetaError;
use super::ids::TopicId;
use super::image::{Image, Topic};
use super::state::State;

/// A cluster with a link assigns producer ids from a multiple of this on, above those of its source.
pub const LINKED_PRODUCER_IDS: i64 = 1 << 40;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// The cluster id of the source.
    pub source_cluster: String,
    /// Regular expressions for whole names. An empty one matches nothing.
    pub topics: String,
    pub excluded_topics: String,
    pub groups: String,
    pub excluded_groups: String,
    /// For each node; 0 is no limit.
    pub bytes_per_second: u64,
    pub is_paused: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The leaders of an existing topic compare it with the source.
    Adopting = 1,
    /// It differs, and is an ordinary topic again.
    Refused = 2,
    Following = 3,
    /// The leaders have stopped copying. If the source has moved on, they resume.
    Halted = 4,
    /// The same, whatever the source has.
    Forced = 5,
    /// The leaders abort open transactions and forget all producers.
    Closing = 6,
    /// An ordinary topic. The entry outlives it, so that the link does not copy it again.
    Promoted = 7,
    /// The source lacks records that were copied. It never follows again, since retention may remove the evidence.
    Diverged = 8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mirror {
    pub topic: TopicId,
    pub link: Arc<str>,
    pub name: Arc<str>,
    /// The topic's id in the source.
    pub source: TopicId,
    pub stage: Stage,
    /// The version of the image that last changed `stage` or `stopped`. Reports and updates name it.
    pub attempt: u64,
    /// When an existing topic became this mirror; 0 if the link has created it.
    pub adopted_ms: i64,
    /// The mirror has all that the source had at this time.
    pub synced_ms: i64,
    /// It was behind for so long that compaction in the source may have removed what it had not copied yet.
    pub may_lack_tombstones: bool,
    /// Why copying has stopped, or why the adoption was refused.
    pub stopped: Option<String>,
    /// From [`Stage::Closing`] on: up to where each partition was copied.
    pub ends: Vec<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Links {
    pub by_name: BTreeMap<Arc<str>, Arc<Link>>,
    pub mirrors: BTreeMap<TopicId, Arc<Mirror>>,
}

/// See [`Command::Link`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkStep {
    /// Creates a link, or replaces its filters and its rate.
    Put {
        name: String,
        link: Link,
        first_producer_id: i64,
    },
    /// Stopped mirrors resume together with their link.
    Pause {
        name: String,
        is_paused: bool,
    },
    Delete {
        name: String,
    },
    /// Creates topics as mirrors. `creation` is a [`Command::CreateTopics`] with one topic for each source.
    Create {
        link: String,
        sources: Vec<TopicId>,
        creation: Box<Command>,
    },
    /// Turns ordinary topics into mirrors, all or none.
    Adopt(Vec<Mirror>),
    /// Replaces mirrors, all or none. Each names the attempt that its proposer has seen.
    Update(Vec<Mirror>),
}

const CHANGED: MetaError = MetaError::Link("the link or its topics have changed: try again");

impl Stage {
    /// Whether the topic takes no records from clients.
    pub fn is_mirror(self) -> bool {
        !matches!(self, Stage::Refused | Stage::Promoted)
    }
}

impl Mirror {
    /// One that follows its source from `now_ms` on.
    pub fn new(link: &str, (topic, name): (TopicId, &str), source: TopicId, now_ms: i64) -> Mirror {
        Mirror {
            topic,
            link: link.into(),
            name: name.into(),
            source,
            stage: Stage::Following,
            attempt: 0,
            adopted_ms: 0,
            synced_ms: now_ms,
            may_lack_tombstones: false,
            stopped: None,
            ends: Vec::new(),
        }
    }
}

impl Links {
    /// The entries of one link, in every stage.
    pub fn of<'a>(&'a self, link: &'a str) -> impl Iterator<Item = &'a Arc<Mirror>> {
        self.mirrors.values().filter(move |mirror| &*mirror.link == link)
    }
}

impl Image {
    pub fn links(&self) -> &Links {
        &self.links
    }

    /// None if the topic is an ordinary one.
    pub fn mirror(&self, topic: TopicId) -> Option<&Arc<Mirror>> {
        self.links.mirrors.get(&topic).filter(|mirror| mirror.stage.is_mirror())
    }
}

impl State {
    pub(super) fn take_link_step(
        &mut self,
        step: LinkStep,
        now_ms: i64,
    ) -> Result<Outcome, MetaError> {
        let old = Arc::clone(&self.image.links);
        match step {
            LinkStep::Put { name, link, first_producer_id } => {
                let known = old.by_name.get(&*name);
                if known.is_some_and(|it| it.source_cluster != link.source_cluster) {
                    return Err(MetaError::Link("a link of this name follows another cluster"));
                }
                if self.next_producer_id < LINKED_PRODUCER_IDS {
                    self.next_producer_id = self.next_producer_id.max(first_producer_id);
                }
                let link = Link { is_paused: known.is_some_and(|it| it.is_paused), ..link };
                self.links_mut().by_name.insert(name.into(), Arc::new(link));
            }
            LinkStep::Pause { name, is_paused } => {
                let link =
                    Link { is_paused, ..Link::clone(old.by_name.get(&*name).ok_or(CHANGED)?) };
                let resumed = old.of(&name).filter(|it| !is_paused && it.stage == Stage::Following);
                let resumed = resumed.map(|it| Mirror { stopped: None, ..Mirror::clone(it) });
                self.put_mirrors(resumed.collect());
                self.links_mut().by_name.insert(name.into(), Arc::new(link));
            }
            LinkStep::Delete { name } => {
                if old.of(&name).any(|mirror| mirror.stage.is_mirror()) {
                    return Err(MetaError::Link(
                        "the link has mirrors: promote or delete them first",
                    ));
                }
                let links = self.links_mut();
                links.by_name.remove(&*name);
                links.mirrors.retain(|_, mirror| *mirror.link != name);
            }
            LinkStep::Create { link, sources, creation } => {
                return self.create_mirrors(&link, &sources, *creation, now_ms);
            }
            LinkStep::Adopt(mirrors) => {
                let is_ordinary =
                    |id| self.image.topic_by_id(id).is_some() && self.image.mirror(id).is_none();
                let is_possible =
                    |it: &Mirror| is_ordinary(it.topic) && old.by_name.contains_key(&it.link);
                mirrors.iter().all(is_possible).then_some(()).ok_or(CHANGED)?;
                self.put_mirrors(mirrors);
            }
            LinkStep::Update(mut mirrors) => {
                for new in &mut mirrors {
                    let known = old.mirrors.get(&new.topic).filter(|it| it.attempt == new.attempt);
                    let known = known.ok_or(CHANGED)?;
                    new.synced_ms = new.synced_ms.max(known.synced_ms);
                    new.may_lack_tombstones |= known.may_lack_tombstones;
                }
                self.put_mirrors(mirrors);
            }
        }
        Ok(Outcome::Done)
    }

    fn create_mirrors(
        &mut self,
        link: &str,
        sources: &[TopicId],
        creation: Command,
        now_ms: i64,
    ) -> Result<Outcome, MetaError> {
        let links = &self.image.links;
        let taken: BTreeSet<TopicId> = links.of(link).map(|mirror| mirror.source).collect();
        let topics = new_topics(&creation);
        if !links.by_name.contains_key(link)
            || topics.len() != sources.len()
            || sources.iter().any(|source| taken.contains(source))
        {
            return Err(CHANGED);
        }
        let mirror = |(new, source): (&NewTopic, &TopicId)| {
            Mirror::new(link, (new.id, &new.name), *source, now_ms)
        };
        let mirrors: Vec<Mirror> = topics.iter().zip(sources).map(mirror).collect();
        let outcome = self.apply(creation, now_ms)?;
        if let Outcome::Each(results) = &outcome {
            let created = mirrors.into_iter().zip(results).filter(|(_, result)| result.is_ok());
            self.put_mirrors(created.map(|(mirror, _)| mirror).collect());
        }
        Ok(outcome)
    }

    /// Those that change their stage together get the same attempt.
    fn put_mirrors(&mut self, mirrors: Vec<Mirror>) {
        if mirrors.is_empty() {
            return;
        }
        let image = self.change();
        for mut new in mirrors {
            let known = image.links.mirrors.get(&new.topic);
            if known.is_none_or(|it| (it.stage, &it.stopped) != (new.stage, &new.stopped)) {
                new.attempt = image.version;
            }
            let changes_role = image.mirror(new.topic).is_some() != new.stage.is_mirror();
            if let Some(topic) = image.topic_by_id(new.topic).filter(|_| changes_role) {
                // Shards resolve its configuration again, which says whether clients may write.
                let topic = Topic { configs_version: image.version, ..Topic::clone(topic) };
                Arc::make_mut(&mut image.topics).insert(Arc::new(topic));
            }
            Arc::make_mut(&mut image.links).mirrors.insert(new.topic, Arc::new(new));
        }
    }

    /// The topic was deleted. Its link will copy it again, unless it was promoted.
    pub(super) fn forget_mirror(&mut self, topic: TopicId) {
        if self.image.links.mirrors.get(&topic).is_some_and(|it| it.stage != Stage::Promoted) {
            self.links_mut().mirrors.remove(&topic);
        }
    }

    fn links_mut(&mut self) -> &mut Links {
        Arc::make_mut(&mut self.change().links)
    }
}

fn new_topics(creation: &Command) -> &[NewTopic] {
    match creation {
        Command::CreateTopics { topics } => topics,
        Command::OnShards { command, .. } => new_topics(command),
        _ => &[],
    }
}

impl Link {
    pub(super) fn texts(&self) -> [&String; 5] {
        [
            &self.source_cluster,
            &self.topics,
            &self.excluded_topics,
            &self.groups,
            &self.excluded_groups,
        ]
    }

    fn write(&self, w: &mut Writer) {
        self.texts().into_iter().for_each(|text| w.str(text));
        w.u64(self.bytes_per_second);
        w.bool(self.is_paused);
    }

    fn read(r: &mut Fields<'_>) -> Result<Link, DecodeError> {
        Ok(Link {
            source_cluster: r.string()?,
            topics: r.string()?,
            excluded_topics: r.string()?,
            groups: r.string()?,
            excluded_groups: r.string()?,
            bytes_per_second: r.u64()?,
            is_paused: r.bool()?,
        })
    }
}

impl Mirror {
    fn write(&self, w: &mut Writer) {
        w.uuid(self.topic.0);
        w.str(&self.link);
        w.str(&self.name);
        w.uuid(self.source.0);
        w.u8(self.stage as u8);
        w.u64(self.attempt);
        w.i64(self.adopted_ms);
        w.i64(self.synced_ms);
        w.bool(self.may_lack_tombstones);
        w.option(self.stopped.as_deref(), Writer::str);
        w.list(&self.ends, |w, end| w.i64(*end));
    }

    fn read(r: &mut Fields<'_>) -> Result<Mirror, DecodeError> {
        use Stage::*;
        let stage = |found: u8| {
            let all = [Adopting, Refused, Following, Halted, Forced, Closing, Promoted, Diverged];
            let known = all.into_iter().find(|stage| *stage as u8 == found);
            known.ok_or(DecodeError::Kind { what: "stage of a mirror", found })
        };
        Ok(Mirror {
            topic: read_topic_id(r)?,
            link: r.str()?.into(),
            name: r.str()?.into(),
            source: read_topic_id(r)?,
            stage: stage(r.u8()?)?,
            attempt: r.u64()?,
            adopted_ms: r.i64()?,
            synced_ms: r.i64()?,
            may_lack_tombstones: r.bool()?,
            stopped: r.option(Fields::string)?,
            ends: r.list(Fields::i64)?,
        })
    }
}

impl Links {
    pub(super) fn write(&self, w: &mut Writer) {
        w.list(&self.by_name, |w, (name, link)| {
            w.str(name);
            link.write(w);
        });
        w.list(self.mirrors.values(), |w, mirror| mirror.write(w));
    }

    pub(super) fn read(r: &mut Fields<'_>) -> Result<Links, DecodeError> {
        let links =
            r.list(|r| Ok::<_, DecodeError>((r.str()?.into(), Arc::new(Link::read(r)?))))?;
        let mirrors = r.list(Mirror::read)?.into_iter().map(|it| (it.topic, Arc::new(it)));
        Ok(Links { by_name: links.into_iter().collect(), mirrors: mirrors.collect() })
    }
}

impl LinkStep {
    pub(super) fn write(&self, w: &mut Writer) {
        match self {
            LinkStep::Put { name, link, first_producer_id } => {
                w.u8(1);
                w.str(name);
                link.write(w);
                w.i64(*first_producer_id);
            }
            LinkStep::Pause { name, is_paused } => {
                w.u8(2);
                w.str(name);
                w.bool(*is_paused);
            }
            LinkStep::Delete { name } => {
                w.u8(3);
                w.str(name);
            }
            LinkStep::Create { link, sources, creation } => {
                w.u8(4);
                w.str(link);
                w.list(sources, |w, source| w.uuid(source.0));
                w.u8(creation.kind());
                creation.encode_body(w);
            }
            LinkStep::Adopt(mirrors) | LinkStep::Update(mirrors) => {
                w.u8(if matches!(self, LinkStep::Adopt(_)) { 5 } else { 6 });
                w.list(mirrors, |w, mirror| mirror.write(w));
            }
        }
    }

    pub(super) fn read(r: &mut Fields<'_>) -> Result<LinkStep, DecodeError> {
        let creation = |r: &mut Fields<'_>| match r.u8()? {
            kind @ (4 | 23) => Command::decode_body(kind, r).map(Box::new),
            other => Err(DecodeError::Kind { what: "creation of mirrors", found: other }),
        };
        Ok(match r.u8()? {
            1 => LinkStep::Put {
                name: r.string()?,
                link: Link::read(r)?,
                first_producer_id: r.i64()?,
            },
            2 => LinkStep::Pause { name: r.string()?, is_paused: r.bool()? },
            3 => LinkStep::Delete { name: r.string()? },
            4 => LinkStep::Create {
                link: r.string()?,
                sources: r.list(read_topic_id)?,
                creation: creation(r)?,
            },
            5 => LinkStep::Adopt(r.list(Mirror::read)?),
            6 => LinkStep::Update(r.list(Mirror::read)?),
            other => return Err(DecodeError::Kind { what: "step of a link", found: other }),
        })
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::{NodeId, LINKS_LEVEL};

    const TOPIC: TopicId = TopicId(Uuid::from_u128(7));

    /// Every step goes through its encoding, and every state through its snapshot.
    fn take(state: &mut State, step: LinkStep) -> Result<Outcome, MetaError> {
        let (_, command) = Command::decode(&Command::Link { step }.encode(0)).unwrap();
        let outcome = state.apply(command, 50);
        assert_eq!(State::restore(&state.snapshot()).as_ref(), Ok(&*state));
        outcome
    }

    fn put(source_cluster: &str, first_producer_id: i64) -> LinkStep {
        let link = Link { source_cluster: source_cluster.into(), ..Link::default() };
        LinkStep::Put { name: "old".into(), link, first_producer_id }
    }

    fn create() -> LinkStep {
        let partitions = vec![vec![NodeId(1)]];
        let topic = NewTopic { id: TOPIC, name: "t".into(), partitions, configs: Vec::new() };
        let creation = Box::new(Command::CreateTopics { topics: vec![topic] });
        LinkStep::Create { link: "old".into(), sources: vec![TopicId(Uuid::max())], creation }
    }

    fn with_mirror() -> (State, Mirror) {
        let (mut state, node_uuid) = (State::new(), Uuid::from_u128(1));
        let broker =
            Command::RegisterBroker { node: NodeId(1), node_uuid, endpoints: vec![], rack: None };
        state.apply(broker, 0).unwrap();
        state.apply(Command::SetFormatLevel { level: LINKS_LEVEL }, 0).unwrap();
        assert_eq!(take(&mut state, create()), Err(CHANGED));
        take(&mut state, put("a", 3 * LINKED_PRODUCER_IDS)).unwrap();
        take(&mut state, create()).unwrap();
        let mirror = Mirror::clone(state.image().mirror(TOPIC).unwrap());
        (state, mirror)
    }

    #[test]
    fn a_link_keeps_its_source_and_moves_the_producer_ids_once() {
        let (mut state, _) = with_mirror();
        assert!(take(&mut state, put("b", 0)).is_err());
        take(&mut state, put("a", 9 * LINKED_PRODUCER_IDS)).unwrap();
        assert_eq!(state.next_producer_id(), 3 * LINKED_PRODUCER_IDS);
    }

    #[test]
    fn an_update_of_an_earlier_attempt_is_refused() {
        let (mut state, mirror) = with_mirror();
        let noted = Mirror { synced_ms: 90, may_lack_tombstones: true, ..mirror.clone() };
        take(&mut state, LinkStep::Update(vec![noted])).unwrap();
        let stop = LinkStep::Update(vec![Mirror { stopped: Some("why".into()), ..mirror }]);
        take(&mut state, stop.clone()).unwrap();
        take(&mut state, LinkStep::Pause { name: "old".into(), is_paused: false }).unwrap();
        assert_eq!(take(&mut state, stop), Err(CHANGED));
        let now = state.image().mirror(TOPIC).cloned().unwrap();
        assert_eq!((&now.stopped, now.synced_ms, now.may_lack_tombstones), (&None, 90, true));
    }

    #[test]
    fn a_deleted_mirror_is_copied_again_but_a_promoted_topic_is_not() {
        let (mut state, _) = with_mirror();
        let delete = || LinkStep::Delete { name: "old".into() };
        assert!(take(&mut state, delete()).is_err());
        state.delete_topic(TOPIC).unwrap();
        take(&mut state, create()).unwrap();
        let (before, mirror) = (state.image(), Mirror::clone(state.image().mirror(TOPIC).unwrap()));
        take(&mut state, LinkStep::Update(vec![Mirror { stage: Stage::Promoted, ..mirror }]))
            .unwrap();
        assert_eq!(state.image().topics_changed_since(&before).len(), 1);
        state.delete_topic(TOPIC).unwrap();
        assert_eq!(take(&mut state, create()), Err(CHANGED));
        take(&mut state, delete()).unwrap();
        assert_eq!(state.image().links(), &Links::default());
    }
}
