// Another process can see what slow work is waiting for, and is told nothing untrue about it.
import { expect, it, vi } from 'vitest';
import { skipWaitingRehearsals } from '../../src/app/deployments/skip-rehearsal.ts';
import { listStacks } from '../../src/app/stacks/status.ts';
import { formatStatuses } from '../../src/cli/views/status.ts';
import { Semaphore } from '../../src/core/async/concurrency.ts';
import { createSupersededFault } from '../../src/core/async/superseded.ts';
import { STATUS_RULES } from '../../src/core/status/status-rules.ts';
import { reportDeploySteps } from '../../src/operations/deploy/report-steps.ts';
import { closeRunsAtStartup } from '../../src/operations/guards/interrupted-runs.ts';
import { conclude } from '../../src/operations/reconcile/conclude.ts';
import { createStepReporter, listCurrentSteps } from '../../src/state/current-steps.ts';
import { SlowWorkFleet, stack } from './slow-work-fleet.ts';

const find = ({ sim }: SlowWorkFleet, name: string) => listStacks(sim.ctx).find((status) => status.name === name);

async function listWaitNotes({ sim, commands, call }: SlowWorkFleet): Promise<string[]> {
  const notes: string[] = [];
  const input = { stacks: [stack], type: 'Stalled', timeoutMs: 4_000, revision: null, failFast: false } as const;
  await sim.run(commands.stacks.wait(input, { ...call, note: (line) => notes.push(line) }));
  return notes;
}

it('shows a fetch that hangs, and then an invalid fleet.yaml', async () => {
  const fleet = await SlowWorkFleet.deploy();
  await fleet.startController();
  const { source, clock } = fleet.sim;
  vi.spyOn(source, 'fetch').mockImplementationOnce(() => clock.sleep(15_000).then(() => source.fetch()));
  await fleet.until(() => find(fleet, '@fleet').steps);
  const [step] = find(fleet, '@fleet').steps;
  expect(step.work).toBe('fetch');
  expect(await listWaitNotes(fleet)).toContain(`@fleet: ${step.text}`);
  source.push({ 'fleet.yaml': 'apiVersion: windlass/v1\nkind: Fleet\nunknown: 1\n' });
  await fleet.until(() => find(fleet, '@fleet').conditions[0].reason === 'InvalidSpec');
  expect(find(fleet, '@fleet').steps).toBeUndefined();
  source.push({ 'fleet.yaml': null });
  await fleet.until(() => find(fleet, '@fleet').conditions[0].reason === 'Succeeded');
});

it('says that `requests` waits for its own fetch', async () => {
  const { sim, commands, call } = await SlowWorkFleet.deploy();
  const note = vi.fn();
  vi.spyOn(sim.source, 'fetch').mockImplementationOnce(async () => {
    await sim.clock.sleep(15_000);
    throw new Error('timed out');
  });
  await expect(sim.run(commands.requests.list({}, { ...call, note }))).rejects.toThrow('timed out');
  expect(note).toHaveBeenCalledOnce();
});

it('shows a running rehearsal, keeps its run open, and skips it only for the update that was named', async () => {
  const fleet = await SlowWorkFleet.deploy('safeUpdates: when-possible');
  const { sim, commands, call } = fleet;
  fleet.slowStep = 'write';
  const commit = fleet.release(3);
  fleet.start(commands.deployments.apply({ stacks: [], prune: false }, call));
  await fleet.until(() => fleet.isHanging);
  const notes = await listWaitNotes(fleet);
  const [step] = find(fleet, stack).steps;
  expect(notes).toContain(`shop: ${step.text}`);
  expect(formatStatuses({ paint: (_, text) => text, width: 80 }, listStacks(sim.ctx), 0)).toContain(step.text);

  closeRunsAtStartup(sim.deps, () => false);
  expect(fleet.listRuns('rehearsal')[0].outcome).toBe('running');

  const settings = 'apiVersion: windlass/v1\nkind: Stack\nsafeUpdates: when-possible\n';
  const skip = () => sim.run(skipWaitingRehearsals(sim.ctx, { stacks: [stack], commit }, call));
  sim.source.push({ 'shop/stack.yaml': `${settings}hooks: { pre_update: [{ job: tidy }] }` });
  await expect(skip()).rejects.toMatchObject({ code: 'PLAN_STALE' });
  sim.source.push({ 'shop/stack.yaml': settings, 'README.md': 'unrelated' });
  await skip();
  await fleet.until(() => fleet.listRuns('rehearsal')[0].outcome === 'cancelled');
});

it('says what has superseded a deploy', () => {
  const { outcome } = conclude({ hold: null }, createSupersededFault('anna has skipped the rehearsal'), {});
  const facts = { outcome, revision: 'abc' };
  const { ready } = STATUS_RULES.find(({ when }) => when(facts)).result(facts);
  expect(ready.reason).toBe('Superseded');
  expect(ready.message).toBe('anna has skipped the rehearsal');
});

it('counts down a place in the queue, and shows no warning and no step of a dead process', async () => {
  const fleet = await SlowWorkFleet.deploy();
  const { deps } = fleet.sim;
  const read = (name: string) => listCurrentSteps(deps).get(name)?.[0].text;
  const { acquireWorker, observer } = reportDeploySteps(deps, new Semaphore(1));
  const [first] = ['a', 'b', 'c'].map((name) => {
    observer.onTargetStart('', name, 0);
    return acquireWorker(new AbortController().signal, name);
  });
  await fleet.until(() => read('c')?.includes('place 2'));
  (await first)();
  await fleet.until(() => read('c')?.includes('place 1'));
  expect(read('b')).not.toContain('place');
  expect(listCurrentSteps({ ...deps, settings: { owner: '', hasEnded: () => true } }).size).toBe(0);
  observer.onRunEnd();
  expect(deps.state.stack.currentSteps.ids()).toEqual([]);

  const report = createStepReporter({ ...deps, redact: (text) => text.replace(' secret', '') }, stack, 'rehearsal');
  report('comparing secret');
  report('warning: table orders has shrunk');
  await fleet.until(() => read(stack) === 'comparing');
  report(null);
});
