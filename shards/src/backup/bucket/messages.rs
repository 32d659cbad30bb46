//! The RPCs of the backup, and the layouts of their messages. `rpcs.rs` sends and serves them.
//!
//! `shards/backup/FORMAT.md` has the formats of packs and states.

use backup::format::{Kind, PartitionState, Reference};
use metadata::NodeId;
use wal::GroupId;

use super::cluster_snapshot::{Standing, Step};
use super::fill::Progress;
use super::hold::Stage;
use super::rpcs::NoUpload;
use super::upload::{Behind, Report};
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcId, Wire};

/// The node takes a step of the cluster snapshot with this id.
pub(super) const STEP: Rpc<(u64, Step), ()> = Rpc::binary(RpcId::BackupStep);
/// The node reads the new restore points. The request says why none was written, if so.
pub(super) const FOLLOW: Rpc<Option<String>, ()> = Rpc::binary(RpcId::BackupFollow);
/// How far the stop of these nodes is.
pub(super) const HOLD: Rpc<(Stage, Vec<NodeId>), ()> = Rpc::binary(RpcId::BackupHold);
/// The request is the id of a cluster snapshot.
pub(super) const STANDINGS: Rpc<u64, StandingsResponse> =
    Rpc::binary_with_exact_response(RpcId::BackupStandings);
pub(super) const UPLOAD: Rpc<UploadRequest, Result<Report, NoUpload>> =
    Rpc::binary_with_exact_response(RpcId::BackupUpload);
/// The request is the id of a restore.
pub(super) const PROGRESS: Rpc<u64, Progress> =
    Rpc::binary_with_exact_response(RpcId::RestoreProgress);

pub(super) struct StandingsResponse {
    /// The node has created no replica of this group or a later one.
    pub first_unknown: GroupId,
    pub replicas: Vec<(GroupId, Standing)>,
}

pub(super) struct UploadRequest {
    pub snapshot_id: u64,
    /// The newest restore point, and its checksum.
    pub number: u64,
    pub crc: u32,
    pub groups: Vec<GroupId>,
}

crate::wire_struct!(StandingsResponse { first_unknown, replicas });
crate::wire_struct!(Standing { term, is_noted, is_empty });
crate::wire_struct!(UploadRequest { snapshot_id, number, crc, groups });
crate::wire_struct!(Report { packs, states, behind });
crate::wire_struct!(Behind { group, bytes, reason });

impl Wire for Step {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let number: u8 = reader.read()?;
        let all =
            [Step::Pause, Step::NoteOffsets, Step::NoteRecords, Step::Resume, Step::NoteState];
        all.into_iter().find(|step| *step as u8 == number).ok_or(Malformed::Value)
    }
}

impl Wire for Stage {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let number: u8 = reader.read()?;
        Stage::ALL.get(usize::from(number)).copied().ok_or(Malformed::Value)
    }
}

impl Wire for Result<Report, NoUpload> {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Ok(report) => {
                out.push(0);
                report.encode(out);
            }
            Err(NoUpload::Failed(reason)) => {
                out.push(1);
                reason.encode(out);
            }
            Err(NoUpload::OtherCatalog) => out.push(2),
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.read::<u8>()? {
            0 => Ok(reader.read()?),
            1 => Err(NoUpload::Failed(reader.read()?)),
            _ => Err(NoUpload::OtherCatalog),
        })
    }
}

/// Nodes send only references to packs.
impl Wire for Reference {
    fn encode(&self, out: &mut Vec<u8>) {
        self.write(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Reference::read(Kind::Pack, reader.fields())?)
    }
}

impl Wire for PartitionState {
    fn encode(&self, out: &mut Vec<u8>) {
        self.write(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        PartitionState::read(reader.fields()).map_err(|_| Malformed::Value)
    }
}

/// The id of the restore is not sent, because the request has it.
impl Wire for Progress {
    fn encode(&self, out: &mut Vec<u8>) {
        Vec::from_iter(self.filled.iter().copied()).encode(out);
        self.bytes.encode(out);
        self.all_bytes.encode(out);
        self.problem.encode(out);
        self.notes.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Progress {
            restore: 0,
            filled: reader.read::<Vec<GroupId>>()?.into_iter().collect(),
            bytes: reader.read()?,
            all_bytes: reader.read()?,
            problem: reader.read()?,
            notes: reader.read()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpcs_of_a_cycle_keep_their_bytes() {
        STEP.request.assert_bytes(&(9, Step::NoteState), "0900000000000000 05");
        assert!(STEP.request.read("0900000000000000 00").is_err());
        FOLLOW.request.assert_bytes(&Some("no".to_owned()), "01 02000000 6e6f");
        FOLLOW.request.assert_bytes(&None, "00");
        HOLD.request
            .assert_bytes(&(Stage::HasRestorePoint, vec![NodeId(3)]), "02 01000000 03000000");
        assert!(HOLD.request.read("04 00000000").is_err());
        let standing = Standing { term: wal::Term(3), is_noted: true, is_empty: false };
        let standings =
            StandingsResponse { first_unknown: GroupId(8), replicas: vec![(GroupId(7), standing)] };
        STANDINGS.response.assert_bytes(
            &standings,
            "0800000000000000 01000000 0700000000000000 0300000000000000 01 00",
        );
        assert!(STANDINGS.response.read("0800000000000000 00000000 00").is_err());
    }

    #[test]
    fn an_upload_keeps_its_bytes() {
        let request = UploadRequest { snapshot_id: 9, number: 4, crc: 5, groups: vec![GroupId(7)] };
        UPLOAD.request.assert_bytes(
            &request,
            "0900000000000000 0400000000000000 05000000 01000000 0700000000000000",
        );
        let behind = vec![Behind { group: GroupId(7), bytes: 6, reason: "no".to_owned() }];
        UPLOAD.response.assert_bytes(
            &Ok(Report { behind, ..Report::default() }),
            "00 00000000 00000000 01000000 0700000000000000 0600000000000000 02000000 \
             6e6f",
        );
        UPLOAD.response.assert_bytes(&Err(NoUpload::Failed("no".to_owned())), "01 02000000 6e6f");
        UPLOAD.response.assert_bytes(&Err(NoUpload::OtherCatalog), "02");
    }

    #[test]
    fn the_progress_of_a_restore_keeps_its_bytes() {
        let progress = Progress {
            restore: 9,
            filled: [GroupId(7)].into(),
            bytes: 4,
            all_bytes: 5,
            problem: None,
            notes: vec!["ab".to_owned()],
        };
        PROGRESS.response.assert_bytes(
            &progress,
            "01000000 0700000000000000 0400000000000000 0500000000000000 00 01000000 \
             02000000 6162",
        );
    }
}
