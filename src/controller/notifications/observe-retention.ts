// Reports each store in which retention has not freed its space for days.
import { clear, failing, listSubjects, toProblemKey } from '../../core/notify/problem.ts';
import { listUnfreedWarnings } from '../../operations/archive/free-space.ts';
import type { Observation } from './observation.ts';

/** After a downtime, the controller gets this long to finish an interrupted prune. */
const DELAY_MS = 15 * 60_000;

export function observeRetention({ scope, problems, findings }: Observation): void {
  for (const store of listSubjects(problems, 'retention')) {
    const content = {
      topic: 'disk',
      reason: 'Recovered',
      title: `${store}: retention has freed its space`,
      message: '',
    };
    findings.set(toProblemKey('retention', store), clear(content));
  }
  for (const { store, message, help } of listUnfreedWarnings(scope.deps)) {
    const content = { topic: 'disk', title: `${store}: retention frees no space`, message: `${message}\n${help}` };
    findings.set(
      toProblemKey('retention', store),
      failing({ ...content, level: 'warning', reason: 'SpaceNotFreed' }, DELAY_MS),
    );
  }
}
