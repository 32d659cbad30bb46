// The health in one sentence, each problem with its remedy, and the counts behind them.
import type { Cluster } from "../../api/types";
import { count, UNKNOWN } from "../../lib/format";
import { Figure } from "../../ui/layout";
import { Badge } from "../../ui/marks";
import { Advice, Text } from "../../ui/Text";

export function Health({ cluster }: { cluster: Cluster }) {
  const { nodes, problems, without_leader, under_replicated } = cluster;
  const up = nodes.filter((node) => node.state !== "down").length;
  return (
    <section class="card" aria-label="Health">
      <div class={`health ${cluster.health}`} role="status">
        <span class="dot" />
        <strong>
          <Text of={cluster.summary} />
        </strong>
      </div>
      {problems.length > 0 && (
        <ul class="entries" aria-label="Problems">
          {problems.map(({ severity, text, remedy }) => (
            <li>
              <div>
                <Badge tone={severity}>{severity === "critical" ? "Critical" : "Warning"}</Badge>
              </div>
              <div>
                {text !== cluster.summary && <Text of={text} />}
                <Advice of={remedy} />
              </div>
            </li>
          ))}
        </ul>
      )}
      <dl class="figures">
        <Figure
          label="Nodes up"
          value={`${up} of ${nodes.length}`}
          tone={up < nodes.length && "critical"}
        />
        <Figure label="Topics" value={count(cluster.topics)} />
        <Figure label="Groups" value={groups(cluster)} />
        <Figure label="Partitions" value={count(cluster.partitions)} />
        <Figure
          label="Under-replicated"
          value={count(under_replicated)}
          tone={under_replicated > 0 && "warning"}
        />
        <Figure
          label="Without leader"
          value={count(without_leader)}
          tone={without_leader > 0 && "critical"}
        />
      </dl>
    </section>
  );
}

/** Only the nodes that answer have counted theirs. */
function groups({ groups, notes }: Cluster) {
  if (notes.length === 0) return count(groups);
  return groups > 0 ? `≥ ${count(groups)}` : UNKNOWN;
}
