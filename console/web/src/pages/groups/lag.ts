// The lag of a group as text, which also says why it is unknown or incomplete.
import type { GroupSummary } from "../../api/types";
import { count, seconds } from "../../lib/format";

/** Its members may be stuck at their first record, or may never commit on purpose. */
export const neverCommits = (group: GroupSummary) => group.members > 0 && !group.has_offsets;

export const atLeast = (group: GroupSummary, value: number | null) =>
  group.lag_is_partial && value !== null ? "≥ " : "";

export const lagInRecords = (group: GroupSummary) =>
  neverCommits(group) ? "No commits" : atLeast(group, group.lag_records) + count(group.lag_records);

export const lagInTime = (group: GroupSummary) =>
  atLeast(group, group.lag_seconds) + seconds(group.lag_seconds);
