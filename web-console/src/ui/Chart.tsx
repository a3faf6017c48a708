// Line charts of the last hour's samples.

import { Center, SegmentedControl, SimpleGrid, Text, Title, useComputedColorScheme } from '@mantine/core';
import { useElementSize } from '@mantine/hooks';
import { type ReactNode, useEffect, useRef } from 'react';
import UPlot from 'uplot';
import 'uplot/dist/uPlot.min.css';
import type { TrafficHistory } from '../api';
import { bytes, compact, duration, time } from '../lib/format';
import { timeZone } from '../lib/preferences';
import { t } from '../lib/text';
import { useQueryState } from '../lib/url';
import { Section } from './Page';

const HEIGHT = 170;
const COLOURS = {
  light: { lines: ['#0b7285', '#7048e8'], text: '#5c636a', grid: '#e9ecef' },
  dark: { lines: ['#3bc9db', '#b197fc'], text: '#adb5bd', grid: '#373a40' },
};

/** The choices of the time range, in minutes. */
const RANGES = ['5', '15', '60'];
const GRID_LINES = 4;

function useRange() {
  const [{ range }, change] = useQueryState<'range'>();
  return [RANGES.find((it) => it === range) ?? '15', (range: string) => change({ range }, true)] as const;
}

/** The smallest round distance of grid lines that reaches `max`. For bytes, powers of two are round. */
function roundStep(max: number, isBinary: boolean): number {
  const least = Math.max(1, max / GRID_LINES);
  if (isBinary) return 2 ** Math.ceil(Math.log2(least));
  const magnitude = 10 ** Math.floor(Math.log10(least));
  return magnitude * ([1, 2, 5].find((digit) => digit * magnitude >= least) ?? 10);
}

/** Charts side by side, with the choice of their time range. */
export function Charts({ title, children }: { title: string; children: ReactNode }) {
  const [range, setRange] = useRange();
  const choices = RANGES.map((value) => ({ value, label: duration(Number(value) * 60) }));
  return (
    <Section
      title={title}
      actions={<SegmentedControl size="xs" aria-label={t('Time range')} data={choices} value={range} onChange={setRange} />}
    >
      <SimpleGrid cols={{ base: 1, md: 2 }}>{children}</SimpleGrid>
    </Section>
  );
}

type Props<Sample> = {
  title: string;
  history: { interval_ms: number; samples: Sample[] };
  series: [label: string, value: (sample: Sample) => number | undefined][];
  format: (value: number) => string;
};

export function Chart<Sample extends { timestamp?: number }>({ title, history, series, format }: Props<Sample>) {
  const { ref, width } = useElementSize<HTMLDivElement>();
  const colours = COLOURS[useComputedColorScheme()];
  const holder = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot>(undefined);
  const hasLine = history.samples.length > 1;
  const [range] = useRange();
  const step = (max: number) => roundStep(max, format === bytes);

  useEffect(() => {
    if (!width || !hasLine || !holder.current) return;
    const axis = { stroke: colours.text, grid: { stroke: colours.grid, width: 1 }, ticks: { show: false } };
    const clock = (seconds: number, end = 19) => time(seconds * 1000).slice(11, end);
    const options: UPlot.Options = {
      width,
      height: HEIGHT,
      tzDate: (seconds) => UPlot.tzDate(new Date(seconds * 1000), timeZone()),
      cursor: { y: false, drag: { x: false, y: false } },
      scales: { y: { range: (_plot, _min, max) => [0, Math.max(2, Math.ceil(max / step(max))) * step(max)] } },
      axes: [
        {
          ...axis,
          size: 28,
          space: 80,
          values: (_plot, ticks, _axis, _space, step) => ticks.map((tick) => clock(tick, step < 60 ? 19 : 16)),
        },
        { ...axis, size: 68, incrs: (_plot, _axis, _min, max) => [step(max)], space: 20, values: (_plot, ticks) => ticks.map(format) },
      ],
      series: [
        { label: t('Time'), value: (plot, seconds) => clock(seconds ?? plot.data[0].at(-1) ?? 0) },
        ...series.map(([label], index): UPlot.Series => ({
          label,
          stroke: colours.lines[index],
          width: 2,
          dash: index ? [6, 3] : undefined,
          points: { show: false },
          value: (plot, value, line) => format(value ?? plot.data[line]?.at(-1) ?? 0),
        })),
      ],
    };
    plot.current = new UPlot(options, [[]], holder.current);
    return () => plot.current?.destroy();
  }, [width, colours, hasLine]);

  useEffect(() => {
    const start = (history.samples.at(-1)?.timestamp ?? 0) - Number(range) * 60_000;
    const samples = history.samples.filter(({ timestamp = 0 }) => timestamp >= start);
    // A missing sample interrupts the line.
    const points = samples.flatMap((sample, index, all) => {
      const [at, before] = [sample.timestamp ?? 0, all[index - 1]?.timestamp ?? Infinity];
      return at - before > 2.5 * history.interval_ms
        ? [
            { at: before + 1, sample: undefined },
            { at, sample },
          ]
        : [{ at, sample }];
    });
    const lines = series.map(([, value]) => points.map(({ sample }) => (sample && value(sample)) ?? null));
    if (hasLine) plot.current?.setData([points.map(({ at }) => at / 1000), ...lines]);
  }, [history, range, width, colours, hasLine]);

  return (
    <figure className="panel chart" aria-label={title}>
      <Title order={2} size="h6">
        {title}
      </Title>
      <div ref={ref}>
        <div ref={holder} />
      </div>
      {!hasLine && (
        <Center h={HEIGHT + 28}>
          <Text size="sm" c="dimmed">
            {t('The chart will appear in a few seconds.')}
          </Text>
        </Center>
      )}
    </figure>
  );
}

export function TrafficCharts({ history }: { history: TrafficHistory }) {
  return (
    <Charts title={t('Throughput')}>
      <Chart
        title={t('Records per second')}
        history={history}
        format={compact}
        series={[
          [t('Written'), (it) => it.records_in],
          [t('Read'), (it) => it.records_out],
        ]}
      />
      <Chart
        title={t('Bytes per second')}
        history={history}
        format={bytes}
        series={[
          [t('Written'), (it) => it.bytes_in],
          [t('Read'), (it) => it.bytes_out],
        ]}
      />
    </Charts>
  );
}
