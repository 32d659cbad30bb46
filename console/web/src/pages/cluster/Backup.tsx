// How far the backup is behind, and how far a restore has come.
import type { Cluster, Restore } from "../../api/types";
import { bytes, count, duration, plural } from "../../lib/format";
import { Card, Figure } from "../../ui/layout";
import { Meter } from "../../ui/marks";
import { Notice } from "../../ui/states";
import { Advice, Text } from "../../ui/Text";

export function Backup({ backup }: { backup: Cluster["backup"] }) {
  if (!backup) {
    return (
      <Card title="Backup">
        <div class="card-body">
          <Advice of="There is no backup. The `object_store` settings name a bucket for one." />
        </div>
      </Card>
    );
  }
  return (
    <Card
      title="Backup"
      aside={
        <small>
          <Text of={backup.url} />
        </small>
      }
    >
      {backup.problem && <Notice tone="warning" text={backup.problem} />}
      {backup.restore && <Restoring restore={backup.restore} />}
      <dl class="figures">
        <Figure
          label="Consistent point"
          value={backup.age_ms === null ? "None yet" : `${duration(backup.age_ms)} ago`}
        />
        <Figure label="Interval" value={duration(backup.interval_ms)} />
        <Figure label="In the bucket" value={bytes(backup.bytes)} />
        <Figure label="Still to upload" value={bytes(backup.behind_bytes)} />
        <Figure label="Partitions behind" value={count(backup.behind_partitions)} />
      </dl>
    </Card>
  );
}

function Restoring({ restore }: { restore: Restore }) {
  return (
    <div class="card-body">
      <p>
        Restoring <Text of={restore.topic ?? "the cluster"} />: {count(restore.filled_partitions)}{" "}
        of {plural(restore.partitions, "partition")} filled.
      </p>
      <Meter value={restore.filled_bytes} max={restore.bytes}>
        {bytes(restore.filled_bytes)} of {bytes(restore.bytes)}
      </Meter>
    </div>
  );
}
