// The worst state among the partitions of a topic.
import type { TopicSummary } from "../../api/types";
import { count } from "../../lib/format";
import { Badge } from "../../ui/marks";

export function TopicHealth({ topic }: { topic: TopicSummary }) {
  if (topic.without_leader > 0) {
    return <Badge tone="critical">{count(topic.without_leader)} without leader</Badge>;
  }
  if (topic.under_replicated > 0) {
    return <Badge tone="warning">{count(topic.under_replicated)} under-replicated</Badge>;
  }
  return <Badge tone="healthy">In sync</Badge>;
}
