// The steps in which something arrives while a backup or a job runs. Neither ever ends unless the step ends it.
import { Violation } from '../judges/violation.ts';
import type { Choices } from '../model/choices.ts';
import { requireSuccess, runCommand } from '../steps/step.ts';
import { findCondition } from '../system/windlass.ts';
import { fix } from './commits.ts';
import { disturb, expectHeal, MAX_INCIDENTS } from './incidents.ts';
import { BACKUP_LOG, BACKUP_OBSTACLE, END_OF_JOB, JOB_LOG, SLOW_BACKUP } from './release.ts';
import { canRollBack, prepareRollback, rollBack } from './remedies.ts';
import { isReady, isServing, push, type Scene, type Step } from './step.ts';

type Arrival = 'crash' | 'rollback' | 'release' | 'restart' | 'fix' | 'cancel';

function drawArrival({ model, note }: Scene, choices: Choices, others: readonly Arrival[]): Arrival {
  const options: Arrival[] = [...others];
  if (isServing(model) && model.incidents < MAX_INCIDENTS) options.push('crash');
  if (canRollBack(model)) options.push('rollback');
  if (isReady(model)) options.push('release');
  const arrival = choices.pick(options);
  note(`meets a ${arrival}`);
  return arrival;
}

/** Calls a route until its work has begun, because a locked stack refuses it. The steps judge the work by its traces. */
async function startWork({ world, judge }: Scene, route: string, hasBegun: () => Promise<boolean>): Promise<void> {
  let isCalling = false;
  const endCall = (): void => {
    isCalling = false;
  };
  await judge.waitForStatus('G5', `the work of POST ${route} begins`, async () => {
    const wasCalling = isCalling;
    if (await hasBegun()) return true;
    if (wasCalling) return false;
    isCalling = true;
    world.windlass.call('POST', `stacks/${world.stack}/${route}`).then(endCall, endCall);
    return false;
  });
}

const readLines = async ({ world }: Scene, file: string): Promise<string[]> =>
  (await world.runIn('proxy', `touch ${file}; cat ${file}`)).split('\n').filter(Boolean);

/** Takes a server away, and returns its name if the heal has to wait for the end of a running hook. */
async function crash(scene: Scene, choices: Choices, { isInHook = false } = {}): Promise<string | null> {
  const action = choices.pick(['kill', 'remove']);
  const service = choices.pick(['app', 'worker']);
  await disturb(scene, action, [service]);
  if (action === 'remove' || !isInHook) return expectHeal(scene).then(() => null);
  // Docker does not say who has stopped a container, so it may have been the hook, in order to copy its data.
  await scene.judge.waitForStatus('G6', `the stopped ${service} is reported`, (status) => {
    const healthy = findCondition(status, 'Healthy');
    return healthy?.status === 'False' && healthy.message.includes(service);
  });
  return service;
}

/** Requires that an ordinary commit waits, and that the status says for what and since when. */
async function pushAndExpectWait(scene: Scene, subject: RegExp): Promise<void> {
  const { model, world, judge } = scene;
  await push(scene, 'release');
  await judge.waitForStatus('G6', `the status says since when the release waits for ${subject}`, (status) => {
    const ready = findCondition(status, 'Ready');
    return ready?.revision === world.head.commit && subject.test(ready.message) && /since \d/.test(ready.message);
  });
  await judge.expectService(model.decisions.wanted);
}

const cancel = async ({ world }: Scene): Promise<void> =>
  requireSuccess(await runCommand(world, 'stack', 'cancel', world.stack));

async function countArchives({ world }: Scene): Promise<number> {
  const archives: unknown = await world.windlass.call('GET', `backups?stack=${world.stack}`);
  if (!Array.isArray(archives)) throw new Violation('G7', `the archives are not listed: ${JSON.stringify(archives)}`);
  return archives.length;
}

async function meetBackup(scene: Scene, choices: Choices): Promise<void> {
  const { model, world, judge } = scene;
  const arrival = drawArrival(scene, choices, isServing(model) ? ['restart', 'cancel'] : ['fix']);
  if (arrival === 'rollback') await prepareRollback(scene, choices);
  if (isServing(model)) await world.runIn('app', `rm -f ${BACKUP_OBSTACLE}`);
  await world.runIn('proxy', `rm -f ${BACKUP_LOG}; touch ${SLOW_BACKUP}`);
  const expectLog = (expectation: string, test: (lines: string[]) => boolean): Promise<unknown> =>
    judge.waitForStatus('G4', expectation, async () => test(await readLines(scene, BACKUP_LOG)));
  await startWork(scene, 'backups', async () => (await readLines(scene, BACKUP_LOG)).length > 0);

  let stopped: string | null = null;
  if (arrival === 'crash') stopped = await crash(scene, choices, { isInHook: true });
  else if (arrival === 'release') await pushAndExpectWait(scene, /backup/);
  else if (arrival === 'rollback') await rollBack(scene, choices.chance(0.5));
  else if (arrival === 'restart') requireSuccess(await runCommand(world, 'stack', 'restart', world.stack, 'worker'));
  else if (arrival === 'cancel') await cancel(scene);
  else await fix(scene);

  if (arrival !== 'crash' && arrival !== 'release')
    await expectLog('the cancelled backup runs its `always` action', (lines) => lines[1] === 'end');
  else if ((await readLines(scene, BACKUP_LOG)).length > 1)
    throw new Violation('G7', `the ${arrival} has ended the backup`);
  const archives = await countArchives(scene);
  await world.runIn('proxy', `rm ${SLOW_BACKUP}`);
  const lacksMaintenanceMode = stopped === 'app' && world.head.release.hasBackupHooks;
  if (arrival !== 'cancel' && !lacksMaintenanceMode)
    await judge.waitForStatus('G7', 'the backup is completed', async () => (await countArchives(scene)) > archives);
  await expectLog('the backup ends', (lines) => lines.at(-1) === 'end');
  await (stopped ? expectHeal(scene) : judge.expectCurrent());
}

async function meetJob(scene: Scene, choices: Choices): Promise<void> {
  const { world, judge } = scene;
  const arrival = drawArrival(scene, choices, ['cancel']);
  if (arrival === 'rollback') await prepareRollback(scene, choices);
  await startWork(scene, 'jobs/export/run', async () => (await world.findJob('export')) !== undefined);

  if (arrival === 'crash') await crash(scene, choices);
  else if (arrival === 'rollback') await rollBack(scene, choices.chance(0.5));
  else if (arrival === 'release') await pushAndExpectWait(scene, /job export/);
  if (arrival === 'release' && world.head.release.hasFrequentJob) {
    const { length } = await readLines(scene, JOB_LOG);
    const hasRun = async (): Promise<boolean> => (await readLines(scene, JOB_LOG)).length > length;
    await judge.waitForStatus('G5', 'the frequent job runs beside the long one', hasRun);
  }

  const job = await world.findJob('export');
  if (!job) throw new Violation('G5', `the ${arrival} has ended the job`);
  if (arrival === 'cancel') await cancel(scene);
  else await world.runIn(job, `touch ${END_OF_JOB}`);
  await judge.waitForStatus('G5', 'the job ends', async () => (await world.findJob('export')) === undefined);
  await judge.expectCurrent();
}

export const SLOW_STEPS: readonly Step[] = [
  {
    name: 'slow backup',
    weight: 16,
    // The backup's hook runs in the proxy, which these defects leave alone.
    isPossible: (model, { head }) =>
      isServing(model) || (model.phase === 'down' && /^crashing/.test(head.release.defect ?? '')),
    run: meetBackup,
  },
  { name: 'slow job', weight: 9, isPossible: isServing, run: meetJob },
];
