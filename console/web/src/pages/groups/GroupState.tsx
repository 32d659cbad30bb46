// The state of a group under Kafka's name. Every state that is not listed here is a rebalance.
import { Badge, type Tone } from "../../ui/marks";

const TONES: Record<string, Tone> = { Stable: "healthy", Empty: "neutral", Dead: "neutral" };

export function GroupState({ state }: { state: string }) {
  const words = state.replace(/\B[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
  return <Badge tone={TONES[state] ?? "warning"}>{words}</Badge>;
}
