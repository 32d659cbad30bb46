// Small signs of a state or an amount. Each comes with text, so that colour never stands alone.
import type { ComponentChildren } from "preact";
import { percent } from "../lib/format";

export type Tone = "neutral" | "healthy" | "warning" | "critical";

export function Badge({
  tone = "neutral",
  children,
}: {
  tone?: Tone;
  children: ComponentChildren;
}) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

interface MeterProps {
  value: number;
  max: number;
  tone?: Tone;
  /** The amount as text. */
  children: ComponentChildren;
}

export function Meter({ value, max, tone = "neutral", children }: MeterProps) {
  const share = max > 0 ? Math.min(1, Math.max(0, value / max)) : 0;
  return (
    <div class={`meter ${tone}`}>
      <span class="track">
        <span style={{ width: percent(share) }} />
      </span>
      <span>{children}</span>
    </div>
  );
}
