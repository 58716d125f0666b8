// Stops the old containers whose storage a stage's one-shots mount. After a failure, the deploy starts them again.
import { hasComposeHooks } from '../../../core/diff/compose-hooks.ts';
import { listAnonymousMounts, RUNNING } from '../../../core/diff/containers.ts';
import type { Stage } from '../../../core/diff/stages.ts';
import { withStoppedServices } from '../../../core/state/applied.ts';
import { sortByStartOrder } from '../../../core/state/start-order.ts';
import type { ConvergeRun } from './converge-run.ts';
import { drainContainers, readDrain, retireContainers } from './retire.ts';

export async function stopForOneShots(run: ConvergeRun, { migrations }: Stage): Promise<void> {
  const { engine, store } = run.deps;
  const changes = run.changes.filter(({ stopsBefore }) => stopsBefore?.some((name) => migrations.includes(name)));
  if (changes.length === 0) return;
  // An earlier stage may have stopped or removed some.
  const running = (await run.observeContainers()).filter(
    ({ id, state }) => RUNNING.has(state) && changes.some((change) => change.id === id),
  );
  const startOrder = sortByStartOrder(run.desired.services).map(({ name }) => name);
  const names = [...new Set(running.map(({ service }) => service))];
  for (const name of names.sort((a, b) => startOrder.indexOf(b) - startOrder.indexOf(a))) {
    const containers = running.filter(({ service }) => service === name);
    const attempt = store.attempt(run.evaluated.name);
    if (attempt) store.putAttempt(withStoppedServices(attempt, { [name]: containers.length }));
    run.note(`stopping ${name}, which shares storage with ${migrations.join(', ')}`);
    // A drain command cannot be undone, so a failure has to bring a new container. That would lack anonymous volumes.
    if (readDrain(run.evaluated, name)?.command && containers.flatMap(listAnonymousMounts).length === 0) {
      await retireContainers(run, containers);
      run.recordStopped(containers, 'removed');
      continue;
    }
    await drainContainers(run, containers);
    if (startOrder.includes(name) && hasComposeHooks(run.getService(name)))
      await engine.stopServices(await run.buildUpInput([name]));
    else await Promise.all(containers.map(({ id }) => engine.stop(id, run.signal)));
    run.recordStopped(containers, 'exited');
  }
}
