// Tests `hooks: skip` in whole restores and recoveries, and the requests that a hook's failure prints. Signatures are mocked.
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { expect, it, onTestFinished, vi } from 'vitest';
import { openLedger } from '../../../src/adapters/sqlite/ledger.ts';
import { parseCommandLine } from '../../../src/cli/cli.ts';
import { buildRecoverDocument, buildRestoreDocument } from '../../../src/cli/commands/requests/build-document.ts';
import { formatRepeatedRestore } from '../../../src/core/request/restore-command.ts';
import type { Request, Restore } from '../../../src/core/spec/kinds/request.ts';
import { readRequest } from '../../../src/core/trust/request/request-file.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { accountForRequest } from '../../../src/operations/requests/request-account.ts';
import { computeOperationDigest } from '../../../src/operations/requests/request-operation.ts';
import { runRequests } from '../../../src/operations/requests/run-requests.ts';
import { resumeRestore } from '../../../src/operations/restore/restore.ts';
import { listUnfinishedRestores } from '../../../src/state/unfinished-restores.ts';
import { pluggedApp, uses } from '../../sim/plugged-app.ts';
import { CrashingProcess, crashPoints, never, RestoreWorld } from '../../sim/restore-world.ts';
import { everyNth, sweep } from '../../sweep.ts';
import { deploy, deployPrograms, execute, planWork, readData, STACK } from './partial-fixture.ts';
import { APPS, deployShop as deployGroup } from './recover-fixture.ts';

const trustMock = vi.hoisted(() => ({ load: (): unknown => ({}) }));
vi.mock('../../../src/operations/trust/trust-snapshot.ts', () => ({ loadTrustSnapshot: async () => trustMock.load() }));

const HEADER = { apiVersion: 'windlass/v1', reason: 'test', expires: '2040-01-01T00:00:00Z' };
const toJob = (service: string, script: string): string =>
  JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Job', service, script });

function toRequest(fields: object): Request {
  const { file, diagnostics } = readRequest('requests/r.yaml', Buffer.from(JSON.stringify({ ...HEADER, ...fields })));
  expect(diagnostics).toEqual([]);
  return file!.request;
}

/** Reads a command as a shell and the CLI would. */
function readCommand(command: string): Request {
  const words = execFileSync('sh', ['-c', `printf '%s\\0' ${command}`], { encoding: 'utf8' }).split('\0');
  const invocation = parseCommandLine(words.slice(1, -1), {});
  if (!('flags' in invocation)) throw new Error(`not a command: ${command}`);
  const { args, flags } = invocation;
  if (words[2] === 'restore') return toRequest(buildRestoreDocument(args, flags));
  const [archive, ...moreArchives] = String(flags['archive']).split(',');
  return toRequest({ ...buildRecoverDocument(args, flags), archive, moreArchives });
}

/** Returns a function that runs an approved request, and returns its state and the requests that its outcome prints. */
function openController(world: RestoreWorld) {
  const { sim } = world;
  const ledger = openLedger({ directory: sim.dir, fleet: 'f' });
  onTestFinished(() => ledger.close());
  const trust = { deploy: 'none' as const, anchor: {} as never, ledger, files: async () => ({}) };
  return async (id: string, fields: object) => {
    const request = toRequest(fields);
    const bytes = Buffer.from(JSON.stringify(request));
    const signatures = { requester: null, approvals: [], nonces: [id] };
    const evaluation = { state: 'ready', reason: '', detail: '', request, subject: hash('sha256', id), ...signatures };
    trustMock.load = () => ({
      requests: [{ id, bytes, evaluation }],
      misnamed: [],
      skippedCount: 0,
      presentIds: new Set([id]),
      objects: new Map(),
      chain: { effective: { sha256: 'p', bytes: new Uint8Array() } },
      ledger,
      tip: sim.source.head,
    });
    await sim.run(runRequests(new OperationContext({ ...sim.deps, trust }), await sim.source.fetch(), never));
    const { state, detail } = ledger.snapshot(id)!;
    const printed = [...detail.matchAll(/`(windlass request [^`]+)`/g)].map(([, command]) => readCommand(command!));
    return { state, detail, printed };
  };
}

const deployHooks = (hooks: object, more = '') =>
  deployPrograms({
    'stack.yaml': `${STACK}${more}hooks: ${JSON.stringify(hooks)}\n`,
    'fail.job.yaml': toJob('web', 'exit 3'),
    'load.job.yaml': toJob('db', 'echo hi'),
  });

const listPhases = (world: RestoreWorld, stack: string): readonly string[] =>
  world.sim.deps.store.runs(stack, 100).flatMap(({ hooks = [] }) => hooks.map(({ phase }) => phase));

it.each(
  sweep(
    [
      { phase: 'pre_restore', fields: {} },
      { phase: 'post_restore', fields: { safety: 'none', images: 'current' } },
      { phase: 'post_restore', fields: { target: 'copy', ports: { web: ['8081:80'] }, isolated: true } },
      { phase: 'post_restore', fields: { only: ['rows'], hooks: 'run' } },
    ],
    everyNth(3),
  ),
)('prints the request that gets past a failed $phase with $fields', async ({ phase, fields }) => {
  const { world, archive } = await deployHooks({ [phase]: [{ job: 'fail' }] });
  const submit = openController(world);
  const request = { kind: 'Restore', stack: 'shop', archive, ...fields };
  const failed = await submit('a', request);
  expect(failed.state).toBe('failed');
  expect(failed.printed).toEqual([{ ...HEADER, ...request, hooks: 'skip' }]);
  expect(await submit('b', failed.printed[0]!)).toMatchObject({ state: 'succeeded' });
  expect(world.readMount(`${fields.target ?? 'shop'}-db-1`, '/rows')).toBe('old rows');
});

it.each([true, false])('repeats every setting of a restore in its command, with `isolated: %s`', (isolated) => {
  const request = toRequest({
    kind: 'Restore',
    stack: 'shop@attic',
    target: 'copy',
    node: 'cellar',
    archive: 'a'.repeat(64),
    keepSecrets: ['-odd name'],
    archivedSecrets: ['PASSWORD'],
    vars: { text: "it's $HOME", digits: '12', number: 12, flag: false, empty: '', list: ['a'] },
    ports: { web: ['8081:80', '8443:443'] },
    integrate: { db: 'pg' },
    skipIntegration: ['mail'],
    images: 'current',
    isolated,
    replay: 'skip-failed',
    safety: 'none',
    // biome-ignore lint/suspicious/noThenProperty: `then` is a key of the request format
    then: 'follow-git',
    hooks: 'skip',
  });
  expect(readCommand(formatRepeatedRestore(request as Restore, { namesNodes: true }))).toEqual(request);
});

it('isolates the copy when it repeats a request that has no `isolated`', () => {
  const request = toRequest({ kind: 'Restore', stack: 'shop', target: 'copy', archive: 'a'.repeat(64) });
  const repeated = readCommand(formatRepeatedRestore(request as Restore, { namesNodes: false }));
  expect(repeated).toEqual({ ...request, isolated: true });
});

it('still runs a `backup.restore` job, and so does not offer to skip one that fails', async () => {
  const { world, archive } = await deployHooks({}, 'backup: { dump: [load], restore: [fail] }\n');
  const submit = openController(world);
  for (const [id, hooks] of [['a'], ['b', 'skip']]) {
    const { state, printed } = await submit(id!, { kind: 'Restore', stack: 'shop', archive, hooks });
    expect(state).toBe('failed');
    expect(world.sim.deps.state.request.restores.get(id!)?.fault?.code).toBe('HOOK_FAILED');
    expect(printed).toEqual([]);
  }
});

it('pins the key in the plan, names each skipped action, and leaves the later hooks as they are', async () => {
  const branch = JSON.parse('{ "if": { "value": "a", "equals": "a" }, "then": [{ "job": "load" }] }');
  const { world, archive } = await deployHooks({
    pre_restore: [{ sleep: '1s' }],
    post_restore: [branch, { job: 'fail', name: 'warm up', weight: -1 }],
    post_update: [{ job: 'load' }],
  });
  const work = await planWork(world, { archive, hooks: 'skip' });
  expect(computeOperationDigest(work)).not.toBe(computeOperationDigest(await planWork(world, { archive })));
  const request = toRequest({ kind: 'Restore', stack: 'shop', archive, hooks: 'skip' });
  for (const planned of [work, null]) {
    const { lines } = await world.sim.run(accountForRequest(world.ctx, request, planned, never));
    expect(lines.filter((line) => line.startsWith('Skipped'))).toEqual([
      'Skipped: sleep 1s in pre_restore, which `windlass hooks run shop pre_restore 1` runs',
      'Skipped: warm up in post_restore, which `windlass hooks run shop post_restore 1` runs',
      'Skipped: if a is "a" in post_restore, which `windlass hooks run shop post_restore 2` runs',
      'Skipped: job load in post_restore, which `windlass hooks run shop post_restore 2/then/1` runs',
    ]);
    expect(lines.join('\n')).toContain('loads a dump must then be run by hand');
  }
  await execute(world, work);
  expect(listPhases(world, 'shop')).toEqual([]);
  world.sim.deps.store.deleteHold('shop', 'held', '');
  await deploy(world, {
    'stack.yaml': `${STACK}replicas: { radio: 1 }\nports: { web: ["8080:80"] }\nhooks: { post_update: [{ job: load }] }\n`,
  });
  expect(listPhases(world, 'shop')).toEqual(['post_update']);
});

it('runs no hook after a crash at any point', { tags: 'release-too', timeout: 600_000 }, async () => {
  const hooks = { pre_restore: [{ job: 'fail' }], post_restore: [{ job: 'fail', always: true }] };
  const restoreIn = async (process: CrashingProcess): Promise<RestoreWorld> => {
    const { world, archive } = await deployHooks(hooks);
    const work = await planWork(world, { archive, hooks: 'skip', safety: 'none' });
    world.restart(process);
    await execute(world, work).catch(() => {});
    world.restart();
    return world;
  };
  const counting = new CrashingProcess();
  await restoreIn(counting);
  for (const call of sweep(crashPoints(counting.callLog), everyNth(20))) {
    const world = await restoreIn(new CrashingProcess(call, 'after'));
    for (const { id } of listUnfinishedRestores(world.sim.deps))
      await world.sim.run(resumeRestore(world.ctx, id, { signal: never, backup: world.backup }));
    const isRecorded = world.sim.deps.state.request.restores.get('r1') !== null;
    expect(readData(world).rows, `call ${call}`).toBe(isRecorded ? 'old rows' : 'new rows');
    expect(listPhases(world, 'shop'), `call ${call}`).toEqual([]);
  }
});

it('runs no `always` action in the rollback of a restore without hooks', async () => {
  const { world, archive } = await deployHooks({ post_restore: [{ job: 'load', always: true }] });
  const work = await planWork(world, { archive, hooks: 'skip' });
  vi.spyOn(world.sim.deps.engine, 'up').mockRejectedValueOnce(new Error('no'));
  await expect(execute(world, work)).rejects.toThrow();
  expect(readData(world).rows).toBe('new rows');
  expect(listPhases(world, 'shop')).toEqual([]);
});

const failInApi = (phase: string): Record<string, string> => ({
  ...APPS,
  ...pluggedApp('api', {
    more: `plugs: { db: { interface: it } }\nhooks: { ${phase}: [{ job: fail }] }\n`,
    environment: uses('db'),
  }),
  'apps/api/fail.job.yaml': toJob('api', 'exit 3'),
});

it.each(
  sweep(
    [
      { phase: 'pre_recover', suffix: '' },
      { phase: 'post_restore', suffix: '' },
      { phase: 'post_recover', suffix: '' },
      { phase: 'post_restore', suffix: '2' },
    ],
    everyNth(3),
  ),
)('finishes a recovery with the printed requests if $phase fails (suffix $suffix)', async ({ phase, suffix }) => {
  const stacks = ['pg', 'api', 'site'];
  const { world } = await deployGroup(failInApi(phase), stacks);
  const archives: string[] = [];
  for (const stack of stacks) {
    archives.push((await world.sim.run(backup(world.ctx, stack, { signal: never }))).archive);
    world.data.set(`${stack}_data`, 'damaged');
  }
  const submit = openController(world);
  const rename = suffix ? Object.fromEntries(stacks.map((stack) => [stack, stack + suffix])) : undefined;
  const [archive, ...moreArchives] = archives;
  const failed = await submit('a', { kind: 'Recover', stacks, archive, moreArchives, rename });
  expect(failed.printed).toMatchObject([{ stacks: ['api'], hooks: 'skip' }, { stacks: ['site'] }]);
  expect(failed.printed[1]).not.toHaveProperty('hooks');
  for (const [index, request] of failed.printed.entries()) {
    const { lines } = await world.sim.run(accountForRequest(world.ctx, request, null, never));
    expect(lines.filter((line) => line.startsWith(`Skipped: job fail in ${phase}`))).toHaveLength(1 - index);
    expect(await submit(`b${index}`, request)).toMatchObject({ state: 'succeeded' });
  }
  for (const stack of stacks) expect(world.readMount(`${stack}${suffix}-${stack}-1`, '/data')).toBe(`new ${stack}`);
  const { effects } = world.sim.deps.state.request.restores.get(`b0-api${suffix}`)!.plan;
  expect(effects?.providers).toEqual([{ plug: 'db', provider: `pg${suffix}` }]);
});

it('finishes the recovery of a dead node with the printed requests', async () => {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  for (const node of ['a', 'b']) world.addNode(node);
  const place = (name: string) => ({ [`stacks/${name}.yaml`]: `${APPS[`stacks/${name}.yaml`]}node: a\n` });
  world.sim.source.push({ ...failInApi('post_restore'), ...place('pg'), ...place('api'), ...place('site') });
  await world.sim.apply();
  const stacks = ['pg@a', 'api@a', 'site@a'];
  const archives: string[] = [];
  for (const stack of stacks) archives.push((await world.sim.run(backup(world.ctx, stack, { signal: never }))).archive);
  world.node('a').world.setReachable(false);
  const submit = openController(world);
  const [archive, ...moreArchives] = archives;
  const { printed } = await submit('a', { kind: 'Recover', stacks, archive, moreArchives, node: 'b' });
  expect(printed).toMatchObject([
    { stacks: ['api@a'], node: 'b', hooks: 'skip', integrate: { 'api@a': { db: 'pg@b' } } },
    { stacks: ['site@a'], node: 'b', integrate: { 'site@a': { backend: 'api@b' } } },
  ]);
  for (const [index, request] of printed.entries())
    expect(await submit(`b${index}`, request)).toMatchObject({ state: 'succeeded' });
});

it.each(['refuse', 'warn'])('restores the same archive twice under `onDataLeft: %s`', async (setting) => {
  const { world, archive } = await deployPrograms({ 'stack.yaml': `${STACK}onDataLeft: ${setting}\n` });
  for (const id of ['r1', 'r2']) {
    world.data.set('shop_rows', 'damaged');
    const work = await planWork(world, { archive });
    expect(JSON.stringify(work)).not.toContain('left behind');
    await execute(world, work, id);
    expect(readData(world).rows).toBe('old rows');
    expect(world.sim.deps.state.stack.storage.get('shop')?.leftBehind ?? []).toEqual([]);
  }
});
