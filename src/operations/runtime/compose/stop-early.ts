// Stops the old containers that share storage with the one-shots that are about to run, such as a migration. After a
// failure, the deploy starts them again.
import { RUNNING } from '../../../core/diff/containers.ts';
import type { Stage } from '../../../core/diff/stages.ts';
import { sortByStartOrder } from '../../../core/state/start-order.ts';
import { attempts } from '../../../state/attempts.ts';
import type { ConvergeRun } from './converge-run.ts';

export async function stopForOneShots(run: ConvergeRun, { migrations }: Stage): Promise<void> {
  const { store } = run.deps;
  const changes = run.changes.filter(({ stopsBefore }) => stopsBefore?.some((name) => migrations.includes(name)));
  if (changes.length === 0) return;
  // Observe again, because an earlier stage of the deploy may have stopped or removed some of the containers.
  const running = (await run.observeContainers()).filter(
    ({ id, state }) => RUNNING.has(state) && changes.some((change) => change.id === id),
  );
  const startOrder = sortByStartOrder(run.desired.services).map(({ name }) => name);
  const names = [...new Set(running.map(({ service }) => service))];
  for (const name of names.sort((a, b) => startOrder.indexOf(b) - startOrder.indexOf(a))) {
    const containers = running.filter(({ service }) => service === name);
    attempts(store, run.evaluated.name).keepStopped({ [name]: containers.length });
    run.note(`stopping ${name}, which shares storage with ${migrations.join(', ')}`);
    await run.makeWay(containers);
  }
}
