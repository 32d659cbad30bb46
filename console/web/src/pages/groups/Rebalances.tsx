// The last rebalances of a group, each with its causes and what to do about them.
import type { Cause, Group, Rebalance } from "../../api/types";
import { ago, clock, duration, plural, timestamp } from "../../lib/format";
import { Card } from "../../ui/layout";
import { Badge } from "../../ui/marks";
import { Empty } from "../../ui/states";
import { Advice, Text } from "../../ui/Text";

export function Rebalances({ group }: { group: Group }) {
  const causes = group.rebalances.flatMap((rebalance) => rebalance.causes);
  const hasNewAdvice = (cause: Cause) =>
    causes.find(({ advice }) => advice === cause.advice) === cause;
  return (
    <Card title="Why it rebalanced">
      {group.rebalances.length === 0 ? (
        <Empty title="No rebalances">
          There was none since node {group.coordinator} became the coordinator.
        </Empty>
      ) : (
        <ol class="entries">
          {group.rebalances.map((rebalance) => (
            <li>
              <div title={timestamp(rebalance.time_ms)}>
                {clock(rebalance.time_ms)}
                <small>{ago(rebalance.time_ms)}</small>
              </div>
              <div class="stack">
                {rebalance.causes.map((cause) => (
                  <CauseView cause={cause} withAdvice={hasNewAdvice(cause)} />
                ))}
                {rebalance.more_causes > 0 && (
                  <small>And {plural(rebalance.more_causes, "more cause")}.</small>
                )}
              </div>
              <Outcome
                rebalance={rebalance}
                counter={group.protocol === "classic" ? "generation" : "epoch"}
              />
            </li>
          ))}
        </ol>
      )}
    </Card>
  );
}

function CauseView({ cause, withAdvice }: { cause: Cause; withAdvice: boolean }) {
  const member = [cause.client_id, cause.host, cause.member_id].filter(Boolean).join(" · ");
  return (
    <div>
      <Text of={cause.text} />
      {member && (
        <small>
          <Text of={member} />
        </small>
      )}
      {cause.client_reason && (
        <p>
          The client says:{" "}
          <q>
            <Text of={cause.client_reason} />
          </q>
        </p>
      )}
      {withAdvice && cause.advice && <Advice of={cause.advice} />}
    </div>
  );
}

function Outcome({ rebalance, counter }: { rebalance: Rebalance; counter: string }) {
  const { duration_ms, members, generation } = rebalance;
  const facts = [
    members !== null && plural(members, "member"),
    generation !== null && `${counter} ${generation}`,
  ];
  return (
    <div class="outcome">
      {duration_ms === null ? (
        <Badge tone="warning">In progress</Badge>
      ) : (
        `Took ${duration(duration_ms)}`
      )}
      <small>{facts.filter(Boolean).join(" · ")}</small>
    </div>
  );
}
