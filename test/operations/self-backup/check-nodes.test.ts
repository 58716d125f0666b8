// Tests what a bootstrap concludes about each stack from what its node still has.
import { afterEach, expect, it } from 'vitest';
import { buildRecoverRequest } from '../../../src/app/self-backup/recover-request.ts';
import { reportStacks } from '../../../src/app/self-backup/report.ts';
import type { Manifest } from '../../../src/core/archive/manifest.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { Hold } from '../../../src/core/state/applied.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { createMovedHold, createRestoredHold } from '../../../src/operations/reconcile/request-holds.ts';
import {
  abandonRequests,
  checkNode,
  guardUncheckedNode,
  listHeldStacks,
} from '../../../src/operations/self-backup/check-nodes.ts';
import type { NodeConnection } from '../../../src/ports/node-connection.ts';
import type { RequestOperation } from '../../../src/state/records/request-intent.ts';
import type { RestoreRecord } from '../../../src/state/records/restore.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const ADDRESS = 'unix:///run/docker.sock';
const WITH_VOLUME = 'services: { app: { image: web:1, volumes: ["data:/data"] } }\nvolumes: { data: {} }\n';
const FILES = {
  'archived/compose.yaml': WITH_VOLUME,
  'unarchived/compose.yaml': WITH_VOLUME,
  'held/compose.yaml': WITH_VOLUME,
  'moved/compose.yaml': WITH_VOLUME,
  'stateless/compose.yaml': 'services: { app: { image: web:1, volumes: ["./app.ini:/app.ini"] } }\n',
  'stateless/app.ini': 'one',
};
const STACKS = ['archived', 'held', 'moved', 'stateless', 'unarchived'];
const ARCHIVES = new Map(
  ['archived', 'held', 'moved'].map((stack, index) => {
    const manifest = {
      stack,
      madeAtMs: 1,
      files: [],
      vault: { keys: [], sealed: null },
      payloads: [{}],
      images: [{ digest: 'sha256:1' }],
    } as unknown as Manifest;
    return [stack, { id: String(index).repeat(64), manifest, isPartial: false }];
  }),
);

let sim: SimEnvironment;
afterEach(() => sim.dispose());

async function deployFleet(): Promise<void> {
  sim = new SimEnvironment();
  sim.world.publish('web:1');
  sim.source.push(FILES);
  expect((await sim.apply())?.failures.size).toBe(0);
  const { store, state } = sim.deps;
  state.controller.engines.put('local', { id: 'old', hostname: 'old', address: ADDRESS });
  store.putHold('held', createRestoredHold('a'.repeat(64), 1));
  store.putHold('moved', { ...createMovedHold('moved@attic', '', 1), replacedBy: 'moved@attic' });
}

const createCheck = () => ({ stacks: STACKS, archives: ARCHIVES, formerStateDir: sim.dir });

function check(engineId: string, store = sim.deps.store): Promise<void> {
  const connection = { address: ADDRESS, identify: async () => ({ id: engineId, hostname: 'new' }) } as NodeConnection;
  const ctx = new OperationContext({ ...sim.deps, store, nodeConnections: new Map([['local', connection]]) });
  return sim.run(checkNode(ctx, 'local', createCheck()));
}

async function report() {
  const { fleet } = await sim.ctx.reader.read(await sim.source.fetch());
  return reportStacks(sim.deps, fleet, ARCHIVES);
}

const readStates = async () => Object.fromEntries((await report()).map(({ stack, state }) => [stack, state]));
const listHolds = (stack: string): Hold['kind'][] => sim.deps.store.holds(stack).map(({ kind }) => kind);
const LOST = { archived: 'waits', held: 'waits', moved: 'retired', stateless: 'new', unarchived: 'no-archive' };

it('keeps every stack of the same engine as it is', async () => {
  await deployFleet();
  const before = [sim.deps.store.allApplied(), sim.deps.store.allHolds()];
  await check('old');
  expect([sim.deps.store.allApplied(), sim.deps.store.allHolds()]).toEqual(before);
});

it('holds the stacks with data on a new engine, and requests those with an archive', async () => {
  await deployFleet();
  sim.deps.store.putHold('archived', { kind: 'held', reason: 'a restore failed', sinceMs: 1, untilMs: 0, service: '' });
  const heldStacks = listHeldStacks(sim.deps, []);
  sim.deps.state.controller.bootstrap.put({
    backupAtMs: 2,
    formerStateDir: sim.dir,
    uncheckedNodes: [],
    requestStacks: [],
    heldStacks,
  });
  await check('new');
  expect(await readStates()).toEqual(LOST);
  expect(STACKS.map(listHolds)).toEqual([['suspended', 'held'], ['held'], ['held'], [], ['held']]);
  expect(sim.deps.state.controller.engines.get('local')?.id).toBe('new');
  const request = await buildRecoverRequest(sim.ctx, await report(), ARCHIVES, () => {}, new AbortController().signal);
  expect(request?.slice(1, 11)).toEqual([
    ...['request', 'recover', '--stacks', 'archived,held'],
    ...['--archive', `${'0'.repeat(64)},${'1'.repeat(64)}`, '--hold', 'held', '--then', 'follow-git'],
  ]);

  await windlass(sim, ['resume', 'archived']);
  expect(sim.deps.store.holds('archived')).toMatchObject([{ because: 'unrestored' }]);
  await windlass(sim, ['resume', 'archived']);
  expect(listHolds('archived')).toEqual([]);
});

it('names the folder of another stack that a stack without data waits for', async () => {
  await deployFleet();
  sim.deps.state.stack.overlayPins.put('stateless', [['media', { location: '/srv/fleet/media', inode: '7' }]]);
  await check('new');
  expect((await report()).find(({ stack }) => stack === 'stateless')?.missingPaths).toEqual(['/srv/fleet/media']);
});

it('refuses the new engine until every hold is stored, and comes to the same result after a crash', async () => {
  await deployFleet();
  const { store, state } = sim.deps;
  const putHold: typeof store.putHold = (stack, hold) => {
    if (stack === 'unarchived') throw new Fault('FILES_FAILED', 'the process ends here');
    store.putHold(stack, hold);
  };
  await expect(check('new', { ...store, putHold })).rejects.toMatchObject({ code: 'FILES_FAILED' });
  expect(state.controller.engines.get('local')?.id).toBe('old');
  await check('new');
  expect(await readStates()).toEqual(LOST);
});

it('holds the stacks of a silent node only if nothing would refuse another engine', async () => {
  await deployFleet();
  guardUncheckedNode(sim.deps, 'local', createCheck());
  expect(listHolds('archived')).toEqual([]);
  sim.deps.state.controller.engines.delete('local');
  guardUncheckedNode(sim.deps, 'local', createCheck());
  expect(listHolds('archived')).toEqual(['held']);
  await check('old');
  expect(listHolds('archived')).toEqual([]);
});

it('does not continue a restore that was running, and suspends the stacks that it touched', async () => {
  await deployFleet();
  const { request } = sim.deps.state;
  const plan = { stack: 'archived', target: 'archived' };
  request.intents.put('undo', { operation: 'restore', plan } as RequestOperation);
  request.restores.put('undo', { id: 'undo', plan, phase: 'booted', endedAtMs: 0 } as RestoreRecord);
  request.switchLocks.put('undo', { restore: 'undo', stack: 'archived', dependents: ['unarchived'], locations: [] });
  abandonRequests(sim.deps);
  expect([request.intents.ids(), request.switchLocks.ids()]).toEqual([[], []]);
  expect(request.restores.get('undo')).toMatchObject({ phase: 'failed' });
  expect(['archived', 'unarchived', 'stateless'].map(listHolds)).toEqual([['suspended'], ['suspended'], []]);
});
