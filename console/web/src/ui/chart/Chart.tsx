// A card with values over time. Its legend shows the newest point, or the one under the pointer.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { clock } from "../../lib/format";
import { useStore } from "../../lib/store";
import { theme } from "../../lib/theme";
import { Card } from "../layout";
import { chartOptions, type Unit } from "./options";

interface Props<T> {
  title: string;
  unit: Unit;
  points: T[];
  /** One or two lines by their labels. */
  lines: Record<string, (point: T) => number | null>;
}

export function Chart<T extends { time_ms: number }>({ title, unit, points, lines }: Props<T>) {
  const [pointedAt, setPointedAt] = useState<number | null>(null);
  const point = points.at(pointedAt ?? -1);
  const columns = Object.values(lines).map((value) => points.map(value));
  const legend = point && (
    <div class="legend">
      {Object.entries(lines).map(([label, value]) => (
        <span>
          {label} <b>{unit.format(value(point))}</b>
        </span>
      ))}
    </div>
  );
  const hasLine = points.length > 1 && columns.flat().some((value) => value !== null);
  return (
    <Card title={title} aside={legend}>
      <div class="chart">
        {point && pointedAt !== null && <time>{clock(point.time_ms)}</time>}
        {hasLine ? (
          <Plot
            label={`${title} over time`}
            unit={unit}
            data={[points.map((each) => each.time_ms), ...columns]}
            onPoint={setPointedAt}
          />
        ) : (
          <p class="muted">There are too few measurements for a chart yet.</p>
        )}
      </div>
    </Card>
  );
}

interface PlotProps {
  label: string;
  unit: Unit;
  data: uPlot.AlignedData;
  onPoint: (index: number | null) => void;
}

function Plot({ label, unit, data, onPoint }: PlotProps) {
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const colours = useStore(theme);
  useLayoutEffect(() => {
    const box = element.current;
    if (!box) return;
    const created = new uPlot(chartOptions(box, unit, data.length - 1, onPoint), data, box);
    const observer = new ResizeObserver(() =>
      created.setSize({ width: box.clientWidth, height: box.clientHeight }),
    );
    observer.observe(box);
    plot.current = created;
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [colours]);
  useLayoutEffect(() => plot.current?.setData(data), [data]);
  return <div class="plot" ref={element} role="img" aria-label={label} />;
}
