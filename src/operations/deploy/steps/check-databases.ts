// The deploy step that keeps a database server from starting on the files of another major version. It runs after all
// images have been pulled or built.
import type { Step } from '../../../engine/step.ts';
import {
  createHoldFault,
  isExemptFromHold,
  listGuardedServers,
  listVersionChanges,
} from '../../databases/version-change.ts';
import { type DeployRun, type DeployTarget, getEvaluation, type UpgradeDatabases } from '../deploy-run.ts';

export function checkDatabases(run: DeployRun, upgradeDatabases: UpgradeDatabases | undefined): Step<DeployTarget> {
  return {
    name: 'check-databases',
    title: 'check the versions of the databases',
    touches: 'runtime',
    async applicable({ cache }, { payload }) {
      if (upgradeDatabases) return true;
      const evaluated = await getEvaluation(run, { cache, fresh: false }, payload.stack);
      return listGuardedServers(run.deps, evaluated).length > 0 && !isExemptFromHold(run.deps, evaluated);
    },
    check: () => false,
    async execute({ cache, signal }, { payload }) {
      const evaluate = () => getEvaluation(run, { cache, fresh: true }, payload.stack);
      const evaluated = await evaluate();
      const { deps } = run.ctx.forStack(evaluated.stack);
      const changes = await listVersionChanges(deps, evaluated, { signal, mayRun: true });
      if (upgradeDatabases) {
        await upgradeDatabases(changes, evaluate, signal);
        await evaluate();
      } else if (changes[0]) throw createHoldFault(deps, evaluated, changes[0]);
    },
    verify: () => {},
  };
}
