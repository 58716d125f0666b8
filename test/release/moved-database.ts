// PostgreSQL under write load, which a signed request moves from an SSH node to a TLS node.
import { resolve } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import type { Host } from '../hosts/host.ts';
import { type HostSet, startHosts } from '../hosts/host-set.ts';
import { MOVE_POINTS, type MovePointName } from '../hosts/move-points.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { PROTECTED, type Settings } from '../protect.ts';

const STACK = 'wlt-nmove';
const IMAGE = 'windlass-test/postgres:15';
const REQUEST = 'relocate';
export const ALL_POINTS = Object.keys(MOVE_POINTS) as MovePointName[];
const PAUSE_HOOK = resolve(import.meta.dirname, '../hosts/pause-at-move-point.ts');

/**
 * Inserts ten rows a second through the host's published port, and prints each one only after its commit was
 * acknowledged. A login costs far more than a row, so a connection lasts until its first error, or for three seconds.
 */
const WRITER = `insert="insert into entries values ('$0-' || gen_random_uuid()) returning id, extract(epoch from clock_timestamp())"
while :; do
  printf '%s \\\\watch 0.1\\n' "$insert" | timeout 3 psql -qtAX -h 127.0.0.1 -U app 2>/dev/null
  sleep 0.1
done`;

interface AcknowledgedRow {
  readonly id: string;
  readonly host: string;
  readonly seconds: number;
}

let set: HostSet<'source' | 'target'>;
let source: Host;
let target: Host;
export let fleet: RemoteFleet;

const query = (host: Host, statement: string): Promise<string> =>
  host.docker('exec', `${STACK}-postgres-1`, 'psql', '-qtAX', '-U', 'app', '-c', statement);
const splitLines = (text: string): string[] => text.split('\n').filter(Boolean);

async function listAcknowledged(host: Host): Promise<AcknowledgedRow[]> {
  return splitLines(await host.docker('logs', 'writer')).map((line) => {
    const [id = '', seconds] = line.split('|');
    return { id, host: host.name, seconds: Number(seconds) };
  });
}

const waitForWrites = (host: Host): Promise<unknown> =>
  fleet.waitFor(
    () => listAcknowledged(host),
    (rows) => rows.length >= 5,
  );

export const startPausingAt = (point: MovePointName): void =>
  fleet.startController({ PAUSE_AT: point }, ['--import', PAUSE_HOOK]);

export const waitForPause = (point: MovePointName): Promise<unknown> =>
  fleet.waitFor(
    () => ({ point, isPaused: fleet.isControllerPaused() }),
    ({ isPaused }) => isPaused,
  );

/** Deploys the database, puts it under load and requests the move. Returns once the controller is paused at `point`. */
export async function startMove(settings: Settings, point?: MovePointName): Promise<void> {
  fleet = new RemoteFleet({ source: source.getSettings('ssh'), target: target.getSettings('tls') }, { settings });
  const vars = `{ image: "${IMAGE}" }`;
  fleet.push({
    [`stacks/${STACK}.yaml`]: `apiVersion: windlass/v1\nkind: Stack\napp: postgres\nnode: source\nvars: ${vars}\nports: { postgres: ["5432:5432"] }\n`,
  });
  await fleet.initTrust();
  if (point === undefined) fleet.startController();
  else startPausingAt(point);
  await fleet.waitForReady(fleet.push(), `${STACK}@source`);
  await query(source, 'create table entries (id text primary key)');
  const password = await source.docker('exec', `${STACK}-postgres-1`, 'sh', '-c', 'echo "$POSTGRES_PASSWORD"');
  // A writer on each host keeps trying throughout, so any moment in which a copy accepts writes is noticed.
  for (const host of [source, target]) {
    const options = ['--name=writer', '--network=host', '--entrypoint=sh', `--env=PGPASSWORD=${password}`];
    await host.docker('run', '--detach', ...options, IMAGE, '-c', WRITER, host.name);
  }
  await waitForWrites(source);
  await fleet.submitRequest(REQUEST, 'move', `${STACK}@source`, '--node', 'target');
  if (point !== undefined) await waitForPause(point);
}

export async function expectCompleteMove(): Promise<void> {
  // Polling the CLI would slow the controller down.
  const ended = new RegExp(`request ${REQUEST} (succeeded|failed|indeterminate|refused)`);
  await fleet.waitFor(() => ended.test(fleet.log), Boolean);
  expect(await fleet.readJson('requests', REQUEST), fleet.log).toMatchObject({ snapshot: { state: 'succeeded' } });
  await waitForWrites(target);

  const acknowledged = [...(await listAcknowledged(source)), ...(await listAcknowledged(target))];
  const stored = new Set(splitLines(await query(target, 'select id from entries')));
  expect(
    acknowledged.filter(({ id }) => !stored.has(id)),
    fleet.log,
  ).toEqual([]);
  // The hosts share the machine's clock.
  const writers = acknowledged.sort((left, right) => left.seconds - right.seconds).map(({ host }) => host);
  expect(writers.filter((host, index) => host !== writers[index - 1])).toEqual(['source', 'target']);

  const project = `label=com.docker.compose.project=${STACK}`;
  expect(await source.docker('ps', '--all', '--quiet', '--filter', project)).toBe('');
  expect(splitLines(await source.docker('volume', 'ls', '--quiet'))).toContain(`${STACK}_data`);
  await fleet.waitFor(
    () => fleet.readConditions('Healthy'),
    (healthy) => healthy[`${STACK}@target`]?.status === 'True',
  );
}

/** Starts both hosts for the calling file, and empties them after each test. */
export function useHosts(): void {
  beforeAll(async () => {
    set = await startHosts(['source', 'target'], { images: [IMAGE] });
    ({ source, target } = set.hosts);
  });
  afterAll(() => set?.stop());

  afterEach(async () => {
    await fleet.dispose();
    await Promise.all(
      [source, target].map(async (host) => {
        await host.restoreLink();
        const containers = splitLines(await host.docker('ps', '--all', '--quiet'));
        if (containers.length > 0) await host.docker('rm', '--force', ...containers);
        await host.docker('volume', 'prune', '--all', '--force');
        await host.docker('network', 'prune', '--force');
      }),
    );
  });
}

/** Declares a test for each point at which the move works on `node`. */
export function testLinkCuts(node: 'source' | 'target'): void {
  const points = ALL_POINTS.filter((point) => MOVE_POINTS[point].node === node);
  // Each cut has its own move, because the controller may reach the next point before it misses the link.
  it.each(points)('with the link cut at %s', async (point) => {
    await startMove(PROTECTED, point);
    const host = set.hosts[MOVE_POINTS[point].node];
    await host.cutLink();
    const logLength = fleet.log.length;
    fleet.resumeController();
    await fleet.waitFor(() => /unreachable|cannot reach/i.test(fleet.log.slice(logLength)), Boolean);
    await host.restoreLink();
    await expectCompleteMove();
  });
}
