// The engines and the operations of the tables that cross mounts with operations.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect } from 'vitest';
import { WAITING_REASON } from '../../../src/core/request/lifecycle.ts';
import { formatRequestTrigger } from '../../../src/core/request/run-trigger.ts';
import type { RunRecord } from '../../../src/core/status/event.ts';
import { docker } from '../../e2e/fleet.ts';
import type { Host } from '../../hosts/host.ts';
import type { RemoteFleet } from '../../hosts/remote-fleet.ts';
import { startSwarm, type TestSwarm } from '../../hosts/swarm.ts';
import { buildHelperImage } from '../../integration/switch-helper-image.ts';
import { SECRET } from './mounts.ts';

export const NAME = `wlt-table${process.pid}`;
const IMAGE = `127.0.0.1:1/${NAME}:1`;
export const ANONYMOUS = ['anonymous', 'image'];
export const HELPER = `${NAME}-helper:1`;
export const root = realpathSync(mkdtempSync(join(tmpdir(), 'wlt-table-')));
export const IDLE = {
  image: IMAGE,
  command: ['sleep', '1d'],
  stop_signal: 'SIGKILL',
  environment: { PASSWORD: SECRET },
};

export let swarm: TestSwarm<'far'>;
export let far: Host;

/** Builds the images and starts the second engine for the calling file. */
export function useEngines(): void {
  beforeAll(async () => {
    const input = `FROM windlass-test/busybox:1\nVOLUME /m/image\nLABEL table=${NAME}\n`;
    execFileSync('docker', ['build', '--quiet', '--tag', IMAGE, '-'], { input, stdio: 'pipe' });
    const starting = startSwarm(['far'], { images: [IMAGE] });
    buildHelperImage(HELPER);
    swarm = await starting;
    far = swarm.manager;
  });
  afterAll(async () => {
    await swarm?.stop();
    docker('image', 'rm', HELPER, IMAGE);
    rmSync(root, { recursive: true });
  });
}

/** The engine does not create a subpath. */
export const createSubpaths = (stack: string): string[] =>
  `run --rm --network=none --volume=${stack}-subpath:/v ${IMAGE} mkdir -p /v/part /v/part2`.split(' ');

export const declareStack = (settings: object): string =>
  JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Stack', adopt: true, ...settings });

/** The rows on deploys ask what the deploy itself does to the mounts, so no rehearsal or backup comes before it. */
export const UNGATED = { safeUpdates: false };

export const selectLines = (report: string, text: string): string =>
  report
    .split('\n')
    .filter((line) => line.includes(text))
    .join('\n');

/** Runs a command, and returns whether it succeeded and all that it printed. */
export async function tryCommand(fleet: RemoteFleet, ...args: readonly string[]) {
  const { code, out, err } = await fleet.runInProcess(...args);
  return { isDone: code === 0, report: out + err };
}

export async function runCommand(fleet: RemoteFleet, ...args: readonly string[]): Promise<string> {
  const { isDone, report } = await tryCommand(fleet, ...args);
  expect(isDone, report).toBe(true);
  return report;
}

/** The table has mounts that no setting lists, so its archive is partial. */
export async function backUp(fleet: RemoteFleet, stack: string) {
  const { isDone, report } = await tryCommand(fleet, 'backup', stack);
  expect(isDone, report).toBe(false);
  expect(report).toMatch(/^[0-9a-f]{64}/);
  return { report, archive: /^[0-9a-f]{64}/.exec(report)?.[0] ?? '' };
}

/** Lets the controller try a signed request once. The report is what the operator can read about it afterwards. */
async function tryRequest(fleet: RemoteFleet, id: string) {
  const pass = await fleet.windlass('run', '--once');
  const { snapshot, claimed } = JSON.parse(await runCommand(fleet, 'requests', id, '-o', 'json'));
  const runs: RunRecord[] = JSON.parse(await runCommand(fleet, 'history', '-o', 'json'));
  const changes = runs
    .flatMap(({ trigger, changes }) => (trigger === formatRequestTrigger(id) ? changes : []))
    .join('\n');
  return {
    state: snapshot.state,
    reason: snapshot.reason,
    claimed,
    report: `${snapshot.detail}\n${changes}`,
    log: pass.out + pass.err,
  };
}

export async function runRequest(fleet: RemoteFleet, id: string): Promise<string> {
  const { state, report, log } = await tryRequest(fleet, id);
  expect(state, report + log).toBe('succeeded');
  return report;
}

export async function expectPending(fleet: RemoteFleet, id: string): Promise<string> {
  const { state, reason, claimed, report, log } = await tryRequest(fleet, id);
  expect([reason, claimed], `${state} ${report} ${log}`).toEqual([WAITING_REASON, null]);
  return report;
}
