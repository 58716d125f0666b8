// Serves /metrics in the Prometheus text format. docs/reference/metrics.md lists the metrics.
import { Counter, Gauge, Histogram, Registry } from 'prom-client';
import type { Metrics, StackMetrics } from '../app/system/metrics.ts';
import type { Router, ServerContext } from './context.ts';

const BUCKET_SECONDS = [0.01, 0.05, 0.25, 1, 2.5, 5, 15, 30, 60, 120, 300, 600, 1_800];
/** A larger fleet's response is reused for a moment, so that frequent scrapes cannot keep the controller busy. */
const MAX_UNCACHED_STACKS = 200;
const CACHE_MS = 2_000;

type Labels = Readonly<Record<string, string>>;
/** A null value leaves the series out. */
type Sample = readonly [value: number | boolean | null, labels?: Labels];

interface GaugeDefinition {
  readonly help: string;
  readonly labelNames?: readonly string[];
  readonly read: (metrics: Metrics, context: ServerContext) => readonly Sample[];
}

const defineStackGauge = (
  help: string,
  read: (stack: StackMetrics) => readonly Sample[],
  labelNames: readonly string[] = [],
): GaugeDefinition => ({
  help,
  labelNames: ['stack', 'node', ...labelNames],
  read: ({ stacks }) =>
    stacks.flatMap((stack) =>
      read(stack).map(([value, labels]): Sample => [value, { stack: stack.stack, node: stack.node, ...labels }]),
    ),
});

const defineDiskGauge = (help: string, field: 'freeBytes' | 'totalBytes'): GaugeDefinition => ({
  help,
  labelNames: ['disk', 'name'],
  read: ({ activity }) => activity?.disks.map((disk) => [disk[field], { disk: disk.kind, name: disk.name }]) ?? [],
});

const toSeconds = (ms: number | null = null): number | null => (ms === null ? null : ms / 1_000);

const GAUGES: Readonly<Record<string, GaugeDefinition>> = {
  build_info: {
    help: 'The version of Windlass.',
    labelNames: ['version'],
    read: (_, { version }) => [[1, { version }]],
  },
  ready: { help: 'Whether the controller has finished starting.', read: ({ activity }) => [[activity !== null]] },
  queue_depth: { help: 'Stacks that wait for a reconcile.', read: ({ activity }) => [[activity?.queued ?? 0]] },
  reconciles_running: { help: 'Stacks that are being reconciled.', read: ({ activity }) => [[activity?.running ?? 0]] },
  source_reachable: {
    help: 'Whether the last fetch succeeded.',
    read: ({ activity }) => [[activity?.isSourceReachable ?? null]],
  },
  source_commit_refused: {
    help: 'Whether the newest commit is refused for its signature or a rewritten history.',
    read: ({ isCommitRefused }) => [[isCommitRefused]],
  },
  node_reachable: {
    help: "Whether the node's Docker engine answers.",
    labelNames: ['node'],
    read: ({ activity }) => activity?.nodes.map(({ node, isReachable }) => [isReachable, { node }]) ?? [],
  },
  disk_free_bytes: defineDiskGauge('Free space on the disk of the state, a store or a Docker engine.', 'freeBytes'),
  disk_size_bytes: defineDiskGauge('The size of the disk of the state, a store or a Docker engine.', 'totalBytes'),
  stacks: { help: 'The number of stacks.', read: ({ stacks }) => [[stacks.length]] },
  stack_condition: defineStackGauge(
    'The current status and reason of each condition of a stack. The value is always 1.',
    ({ conditions }) => conditions.map((condition) => [1, condition]),
    ['type', 'status', 'reason'],
  ),
  stack_held: defineStackGauge('Whether the stack is suspended, stopped or held.', ({ isHeld }) => [[isHeld]]),
  image_updates_available: defineStackGauge(
    'Services with a new image that is not deployed.',
    ({ availableUpdates }) => [[availableUpdates || null]],
  ),
  protection_state: defineStackGauge(
    "The most serious warning about the stack's data, or why there is none. The value is always 1.",
    ({ protection }) => (protection ? [[1, { state: protection.state }]] : []),
    ['state'],
  ),
  protection_warnings: defineStackGauge(
    "The number of warnings about the backups of the stack's data.",
    ({ protection }) => [[protection?.warnings.length ?? null]],
  ),
  backup_state: defineStackGauge(
    "The current state of the stack's backups. The value is always 1.",
    ({ backup }) => (backup ? [[1, { state: backup.state }]] : []),
    ['state'],
  ),
  backup_age_seconds: defineStackGauge('Time since the last successful backup.', ({ backup }) => [
    [toSeconds(backup?.ageMs)],
  ]),
  drill_age_seconds: defineStackGauge('Time since the last restore drill that passed.', ({ drill }) => [
    [toSeconds(drill?.ageMs)],
  ]),
  drill_failed: defineStackGauge('Whether the last restore drill failed.', ({ drill }) => [[drill?.hasFailed ?? null]]),
  // The job's name is in the label `name`, because Prometheus reserves the label `job` for the scrape.
  job_state: defineStackGauge(
    'The current state of each job. The value is always 1.',
    ({ jobs }) => jobs.map(({ name, state }) => [1, { name, state }]),
    ['name', 'state'],
  ),
  job_age_seconds: defineStackGauge(
    'Time since the last successful run of each job.',
    ({ jobs }) => jobs.map(({ name, ageMs }) => [toSeconds(ageMs), { name }]),
    ['name'],
  ),
  requests_pending: {
    help: 'Requests that have not finished.',
    labelNames: ['state'],
    read: ({ pendingRequests }) => Object.entries(pendingRequests).map(([state, count]) => [count, { state }]),
  },
  notifications_undelivered: {
    help: 'Notifications that wait for delivery.',
    labelNames: ['receiver'],
    read: ({ receivers }) => receivers.map(({ name, queued }) => [queued, { receiver: name }]),
  },
  resident_memory_bytes: { help: "The controller's resident memory.", read: () => [[process.memoryUsage.rss()]] },
};

export function mountMetrics(router: Router, context: ServerContext): void {
  const createHistogram = (kind: string, help: string) =>
    new Histogram({
      name: `windlass_${kind}_duration_seconds`,
      help,
      labelNames: ['node'],
      buckets: BUCKET_SECONDS,
      registers: [],
    });
  const histograms = {
    reconcile: createHistogram('reconcile', 'Time to reconcile one stack, including its deploy.'),
    resync: createHistogram('resync', 'Time to compare all stacks of a node with git.'),
  };
  context.app.system.watchTimings(({ kind, node, durationMs }) =>
    histograms[kind].observe({ node }, durationMs / 1_000),
  );

  const render = (metrics: Metrics): Promise<string> => {
    // Each scrape has its own gauges, so the series of a removed stack vanish.
    const registry = new Registry();
    for (const [name, { help, labelNames = [], read }] of Object.entries(GAUGES)) {
      const samples = read(metrics, context).filter(([value]) => value !== null);
      // A gauge without labels would default to 0.
      if (samples.length === 0 && labelNames.length === 0) continue;
      const gauge = new Gauge({ name: `windlass_${name}`, help, labelNames, registers: [registry] });
      for (const [value, labels = {}] of samples) gauge.set(labels, Number(value));
    }
    const dropped = new Counter({
      name: 'windlass_notifications_dropped_total',
      help: 'Notifications that were given up.',
      labelNames: ['receiver'],
      registers: [registry],
    });
    for (const receiver of metrics.receivers) dropped.inc({ receiver: receiver.name }, receiver.dropped);
    for (const histogram of Object.values(histograms)) registry.registerMetric(histogram);
    return registry.metrics();
  };
  let cached: { readonly text: string; readonly untilMs: number } | null = null;
  router.get('/metrics', async (request) => {
    if (!cached || performance.now() >= cached.untilMs) {
      const metrics = await context.app.system.metrics();
      const text = await render(metrics);
      cached = { text, untilMs: metrics.stacks.length > MAX_UNCACHED_STACKS ? performance.now() + CACHE_MS : 0 };
    }
    return request.body(cached.text, 200, { 'Content-Type': Registry.PROMETHEUS_CONTENT_TYPE });
  });
}
