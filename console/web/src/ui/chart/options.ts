// The look of charts. A canvas knows no style sheet, so the colours are read from its variables.
import type uPlot from "uplot";
import { byteRate, clock, duration, seconds, shortCount, type Format } from "../../lib/format";

export interface Unit {
  format: Format;
  /** The distances between grid lines that give round labels. */
  steps?: number[];
}

const powers = (base: number, length: number) => Array.from({ length }, (_, n) => base ** n);
const decimal = powers(10, 15).flatMap((power) => [power, 2 * power, 5 * power]);

const TIME_STEPS_MS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800].map((step) => step * 1000);

export const BYTE_RATE: Unit = { format: byteRate, steps: powers(2, 48) };
export const MILLISECONDS: Unit = { format: duration };
export const RECORDS: Unit = { format: shortCount, steps: decimal };
export const SECONDS: Unit = {
  format: seconds,
  steps: [0.5, 1, 2, 5, 10, 30, 60, 120, 300, 600, 1800, 3600, 7200, 21_600, 43_200].concat(
    decimal.map((days) => days * 86_400),
  ),
};

export function chartOptions(
  box: HTMLElement,
  unit: Unit,
  lines: number,
  onPoint: (index: number | null) => void,
): uPlot.Options {
  const style = getComputedStyle(box);
  const colour = (name: string) => style.getPropertyValue(`--${name}`).trim();
  const axis = {
    stroke: colour("muted"),
    font: `11px ${style.fontFamily}`,
    ticks: { show: false },
  };
  const series = ["series-1", "series-2"]
    .slice(0, lines)
    .map(colour)
    .map((stroke, index) => ({
      stroke,
      fill: index === 0 ? `${stroke}18` : undefined,
      width: 1.5,
      points: { show: false, filter: lonePoints, size: 4, fill: stroke },
    }));
  return {
    width: box.clientWidth,
    height: box.clientHeight,
    ms: 1,
    padding: [8, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: { setCursor: [(plot) => onPoint(plot.cursor.idx ?? null)] },
    scales: { y: { range: (_plot, _min, max) => [0, Math.max(1, max * 1.15)] } },
    series: [{}, ...series],
    axes: [
      {
        ...axis,
        size: 30,
        gap: 8,
        space: 64,
        incrs: TIME_STEPS_MS,
        grid: { show: false },
        values: (_plot, times, _axis, _space, stepMs) =>
          times.map((time) => clock(time).slice(0, stepMs < 60_000 ? 8 : 5)),
      },
      {
        ...axis,
        size: (_plot, labels) =>
          28 + 6 * Math.max(3, ...(labels ?? []).map((label) => label.length)),
        space: 26,
        ...(unit.steps && { incrs: unit.steps }),
        grid: { stroke: colour("line"), width: 1 },
        values: (_plot, values) => values.map(unit.format),
      },
    ],
  };
}

/** A value between two gaps is part of no line, and needs a dot. */
function lonePoints(plot: uPlot, series: number): number[] {
  const isKnown = Array.from(plot.data[series] ?? [], (value) => value !== null);
  return [...isKnown.keys()].filter((at) => isKnown[at] && !isKnown[at - 1] && !isKnown[at + 1]);
}
