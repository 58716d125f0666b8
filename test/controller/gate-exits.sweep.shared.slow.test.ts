// Tests the operator's way past the gate, and that neither a new password nor a passing failure needs it.
import { describe, expect, it, vi } from 'vitest';
import { formatStatus } from '../../src/cli/views/status.ts';
import { Fault } from '../../src/core/fault.ts';
import { named, sweep } from '../sweep.ts';
import { compose, SlowWorkFleet, stack } from './slow-work-fleet.ts';

const GATE = 'safeUpdates: when-possible';

function skip({ sim, commands, call }: SlowWorkFleet, command = 'reconcile') {
  const input = { stacks: [stack], skipRehearsal: true, timeoutMs: 60_000, prune: false };
  return sim.run(commands.deployments[command](input, { ...call, user: 'anna' }));
}

const listOutcomes = (fleet: SlowWorkFleet, commit: string) =>
  fleet.listRuns('rehearsal').flatMap(({ revision, outcome }) => (revision === commit ? outcome : []));

describe('skipping the rehearsal', () => {
  it.each(sweep(['reconcile', 'apply'], ['reconcile']))(
    'with %s ends the running one, backs up, and is recorded',
    async (command) => {
      const fleet = await SlowWorkFleet.deploy(GATE);
      await fleet.startController();
      const backups = fleet.listRuns('backup').length;
      fleet.slowStep = 'write';
      const commit = fleet.release(3);
      await fleet.until(() => fleet.isHanging);
      await skip(fleet, command);
      await fleet.until(() => fleet.runs(3) && !fleet.isLocked);
      expect(listOutcomes(fleet, commit)).toEqual(['cancelled']);
      expect(fleet.listRuns('backup')).toHaveLength(backups + 1);
      expect(fleet.listRuns('deploy')[0].message).toContain('anna');
      expect(fleet.sim.deps.state.stack.rehearsalSkips.get(stack)).toBeNull();
    },
  );

  it.each(sweep([3, 4], [4]))(
    'obeys a hold, outlives its process, and counts for one commit (version %i)',
    async (version) => {
      const fleet = await SlowWorkFleet.deploy(GATE);
      const { sim, commands, call } = fleet;
      await sim.run(commands.stacks.suspend({ stack, reason: '', untilMs: 0 }, call));
      const skipped = fleet.release(3);
      await skip(fleet);
      const commit = version === 3 ? skipped : fleet.release(version);
      await fleet.startController('Suspended');
      expect(fleet.runs(2)).toBe(true);
      await sim.run(commands.stacks.resume({ stack }, call));
      await fleet.until(() => fleet.runs(version));
      expect(listOutcomes(fleet, commit)).toEqual(version === 3 ? [] : ['succeeded']);
    },
  );

  it('is not recorded after a declined prompt', async () => {
    const fleet = await SlowWorkFleet.deploy(GATE);
    fleet.release(3);
    vi.spyOn(fleet.call, 'confirm').mockRejectedValueOnce(new Error('declined'));
    await expect(skip(fleet, 'apply')).rejects.toThrow('declined');
    expect(fleet.sim.deps.state.stack.rehearsalSkips.get(stack)).toBeNull();
    expect(fleet.runs(2)).toBe(true);
  });

  it('is the next step after a failure, and obeys a freeze', { tags: 'release-only' }, async () => {
    const fleet = await SlowWorkFleet.deploy(GATE);
    const { sim, commands, call } = fleet;
    await fleet.startController();
    sim.source.push({
      'shop/compose.yaml': compose(3),
      'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${GATE}\nhooks: { test: [{ job: look }] }\nwindows: [{ deny: "20 0 * * *", duration: 1m }]`,
      'shop/look.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: db\nscript: echo no orders; exit 1\n',
    });
    await fleet.until(() => fleet.status.reason === 'RehearsalFailed');
    const text = formatStatus({ paint: (_, plain) => plain }, await sim.run(commands.stacks.get({ stack }, call)), 0);
    expect(text.split('the rehearsal failed')).toHaveLength(2);
    expect(text).toMatch(/the rehearsal failed.*\n\| no orders$/);
    expect(text).toMatch(/^next .*`windlass reconcile shop --skip-rehearsal`$/m);
    const events = sim.deps.store.events({ limit: 50 }).filter(({ reason }) => reason === 'RehearsalFailed');
    expect(events).toMatchObject([{ level: 'error' }]);
    sim.clock.jump(Date.UTC(2026, 0, 1, 0, 20));
    await fleet.within(6_000, () => false);
    await skip(fleet);
    await fleet.until(() => fleet.status.reason === 'OutsideWindow');
    expect(fleet.getContainer('web').spec.labels.version).toBe('2');
    await fleet.until(() => fleet.runs(3));
  });
});

it.each(
  sweep(
    [
      ['payloads', 'write', 'ENGINE_TIMEOUT'],
      ['engine', 'up', 'ENGINE_REFUSED'],
      ['payloads', 'read', 'PAYLOAD_FAILED'],
    ],
    named('engine'),
  ),
)('retries after a passing failure of %s.%s, and lets nothing through', async (port, method, code) => {
  const fleet = await SlowWorkFleet.deploy(`${GATE}\noneShotAttempts: 1\nonFailure: rollback`);
  const { sim } = fleet;
  await fleet.startController();
  const failing = vi.spyOn(sim.deps[port], method).mockImplementation(() => {
    throw new Fault(code, 'not now');
  });
  const bad = compose(3).replace('environment: {', 'command: [sh, -c, "exit 1"], environment: { PASSWORD: other,');
  sim.source.push({ 'shop/compose.yaml': bad });
  await fleet.until(() => fleet.status.reason === 'RehearsalInconclusive');
  failing.mockRestore();
  await fleet.until(() => fleet.status.reason === 'RehearsalFailed');
  expect(fleet.getContainer('web').spec.labels.version).toBe('2');
});

function logRefusedLogins({ sim }: SlowWorkFleet): void {
  vi.spyOn(sim.deps.engine, 'logs').mockImplementation(async function* () {
    yield { stream: 'stderr', text: 'Access denied for user shop' };
  });
}

it('deploys a password under an unknown name once the copy has logged a refused login', async () => {
  const fleet = await SlowWorkFleet.deploy();
  const { sim, world, commands, call } = fleet;
  const rotate = async (word: string, settings = '') => {
    world.data.set('shop_data', word);
    const commit = sim.source.push({
      'shop/compose.yaml': compose(3).replace('environment: {', `environment: { KENNWORT: ${word},`),
      'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nask: { web: { wait: 2s } }\n${settings}`,
    });
    await sim.run(commands.deployments.apply({ stacks: [], prune: false }, call));
    return commit;
  };
  await rotate('first');
  await sim.run(commands.backups.create({ stack }, call));
  sim.world.serve = ({ name, spec }) => {
    if (name.includes('-db-')) return {};
    const isRight = spec.settings.environment.KENNWORT === world.readMount(name.replace('web', 'db'), '/data');
    return { 80: () => ({ status: isRight ? 200 : 500, location: null, html: '' }) };
  };
  logRefusedLogins(fleet);
  expect(listOutcomes(fleet, await rotate('second', GATE))).toEqual(['succeeded', 'failed']);
  expect(fleet.runs(3)).toBe(true);
});

it.each(
  sweep(
    [
      ['a new refusal', 'second', ['succeeded', 'failed'], true],
      ['a new refusal of a mistyped password', 'sekond', ['failed', 'failed'], false],
      ['only a refusal that it logged before', 'quiet', ['failed'], false],
    ],
    named('a new refusal'),
  ),
)(
  "repeats a rehearsal only for a new refused login in the database's own log: %s",
  async (_, word, outcomes, isLive) => {
    const fleet = await SlowWorkFleet.deploy();
    const { sim, world, commands, call } = fleet;
    sim.world.addImage('windlass-test/mongo:1');
    const deploy = async (version: number, word: string, settings = '') => {
      const commit = sim.source.push({
        'shop/compose.yaml': compose(version)
          .replace('environment: {', `environment: { KENNWORT: ${word},`)
          .replace('windlass-test/busybox:1', 'windlass-test/mongo:1'),
        'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nask: { web: { wait: 2s } }\n${settings}`,
      });
      await sim.run(commands.deployments.apply({ stacks: [], prune: false }, call));
      return commit;
    };
    world.data.set('shop_data', 'first');
    await deploy(3, 'first');
    await sim.run(commands.backups.create({ stack }, call));
    const isAccepted = (project: string): boolean =>
      sim.world.container(`${project}-web-1`).spec.settings.environment.KENNWORT ===
      world.readMount(`${project}-db-1`, '/data');
    sim.world.serve = ({ name }) =>
      name.endsWith('-web-1')
        ? { 80: () => ({ status: isAccepted(name.replace('-web-1', '')) ? 200 : 500, location: null, html: '' }) }
        : {};
    vi.spyOn(sim.deps.engine, 'logs').mockImplementation(async function* (id) {
      if (sim.world.engine.containers.get(id)?.name !== 'shop-drill-db-1') return;
      yield { stream: 'stderr', text: `${sim.clock.nowMs()} password authentication failed for user "monitor"` };
      if (word !== 'quiet' && !isAccepted('shop-drill'))
        yield { stream: 'stderr', text: 'password authentication failed for user "shop"' };
    });
    world.data.set('shop_data', 'second');
    expect(listOutcomes(fleet, await deploy(4, word, GATE))).toEqual(outcomes);
    expect(fleet.runs(4)).toBe(isLive);
  },
);

it('stops services ever more rarely for a backup that keeps failing, but at once for a new commit', {
  tags: 'release-only',
}, async () => {
  const fleet = await SlowWorkFleet.deploy(GATE);
  const { sim } = fleet;
  await fleet.startController();
  const failing = vi.spyOn(sim.deps.payloads, 'read').mockImplementation(() => {
    throw new Fault('PAYLOAD_FAILED', 'bad sector');
  });
  const stop = vi.spyOn(sim.deps.engine, 'stop');
  fleet.release(3);
  await sim.run(sim.clock.sleep(50_000));
  expect(stop).toHaveBeenCalledTimes(3);
  expect(fleet.status.message).toContain('bad sector');
  await fleet.until(() => stop.mock.calls.length === 4 && !fleet.isLocked);
  failing.mockRestore();
  fleet.release(4);
  expect(await fleet.within(30_000, () => fleet.runs(4))).toBe(true);
});

/** Deploys versions of `web` with one more variable. `getStatus` gets its container's definition, and whether it is a copy. */
async function deploySite(getStatus: (definition: string, isCopy: boolean) => number) {
  const fleet = await SlowWorkFleet.deploy(GATE);
  const { sim, commands, call } = fleet;
  sim.world.serve = ({ name, spec }) => {
    const status = getStatus(JSON.stringify(spec), name.includes('drill'));
    return name.endsWith('web-1') ? { 80: () => ({ status, location: null, html: '' }) } : {};
  };
  const goesLive = async (version: number, variable: string): Promise<boolean> => {
    await sim.run(sim.clock.sleep(1_000));
    sim.source.push({ 'shop/compose.yaml': compose(version).replace('environment: {', `$& ${variable},`) });
    await sim.run(commands.deployments.apply({ stacks: [], prune: false }, call));
    return fleet.getContainer('web').spec.labels.version === String(version);
  };
  return { fleet, goesLive };
}

it.each(sweep(['PASSWORD', 'LOGIN'], ['PASSWORD']))(
  'holds a mistyped %s, although the old version is locked out too',
  async (name) => {
    const { fleet, goesLive } = await deploySite((definition, isCopy) => {
      const [, password] = [...fleet.world.data].findLast(([volume]) => volume.includes('drill') === isCopy);
      const isAccepted = password === 'rows' ? !/tulip|tilup/.test(definition) : definition.includes(password);
      return isAccepted ? 200 : 500;
    });
    expect(await goesLive(3, `${name}: daisy`)).toBe(true);
    fleet.world.data.set('shop_data', 'tulip');
    if (name === 'LOGIN') logRefusedLogins(fleet);
    expect(await goesLive(4, `${name}: tilup`)).toBe(false);
    expect(await goesLive(5, `${name}: tulip`)).toBe(true);
  },
);

it('deploys a password that is set in the database only after the gate has held it', async () => {
  const { fleet, goesLive } = await deploySite((definition, isCopy) => {
    const [, rows] = [...fleet.world.data].findLast(([volume]) => volume.includes('drill') === isCopy);
    return definition.includes('tulip') === (rows === 'tulip') ? 200 : 500;
  });
  expect(await goesLive(3, 'PASSWORD: tulip')).toBe(false);
  await fleet.startController('RehearsalFailed');
  const backups = fleet.listRuns('backup').length;
  await fleet.sim.run(fleet.sim.clock.sleep(40_000));
  expect(fleet.listRuns('backup')).toHaveLength(backups);
  fleet.world.data.set('shop_data', 'tulip');
  logRefusedLogins(fleet);
  await fleet.until(() => fleet.runs(3));
});

it('expects no page of later copies once a version that needs the internet has gone live', {
  tags: 'release-only',
}, async () => {
  const { fleet, goesLive } = await deploySite((definition, isCopy) =>
    isCopy && definition.includes('192.0.2.1') ? 500 : 200,
  );
  vi.spyOn(fleet.sim.deps.engine, 'logs').mockImplementation(async function* () {
    yield* Array(2).fill({ stream: 'stderr', text: 'cannot reach 192.0.2.1' });
  });
  expect(await goesLive(3, 'API_HOST: 192.0.2.1')).toBe(true);
  expect(await goesLive(4, 'API_HOST: 192.0.2.1, PASSWORD: tulip')).toBe(true);
});
