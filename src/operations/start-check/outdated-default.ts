// Refuses the first install of a bundled app whose default version is outdated. Data may need that very version, so a
// stack that has any, or that continues another, is not refused.
import { listWorkloads } from '../../core/diff/workloads.ts';
import { Fault } from '../../core/fault.ts';
import { findFormerStacks } from '../../core/plan/renames.ts';
import { findOutdatedApp } from '../../core/spec/outdated-apps.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { listDefinedUses } from '../../core/storage/stack-uses.ts';
import { listInventory } from '../../state/inventory.ts';
import { listUndeclaredInventory } from '../../state/undeclared-stacks.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { awaitsRestore, isEmpty, isKnown, mayHaveArchives } from './archived-stack.ts';

export async function checkDefaultVersion(deps: Dependencies, evaluated: EvaluatedStack): Promise<Fault | null> {
  const { name, stack } = evaluated;
  if (stack.layout.kind !== 'app' || !stack.hasDefaultVersion || stack.vars['image']) return null;
  const outdated = findOutdatedApp(stack);
  if (outdated === null || !(await isFirstInstall(deps, evaluated))) return null;
  return new Fault('APP_OUTDATED', `stack ${name} has no \`version\`, and its default ${outdated.says}`, {
    data: {
      stack: name,
      cure: `${outdated.help}; to install the default anyway, write \`version: "${stack.layout.app.version}"\``,
    },
  });
}

async function isFirstInstall(deps: Dependencies, evaluated: EvaluatedStack): Promise<boolean> {
  const { name, snapshot, index, resolved } = evaluated;
  const { desired } = resolved;
  if (snapshot.origin === 'archive' || desired.sandbox || isKnown(deps, name) || awaitsRestore(deps, name))
    return false;
  if (listInventory(deps).some(({ stack }) => getProjectName(stack) === getProjectName(name))) return false;
  if (findFormerStacks(desired, listUndeclaredInventory(deps, snapshot.fleet)).length > 0) return false;
  // An app may keep all its data in its provider, which a recovery brings back first.
  const providers = Object.values(evaluated.stack.integrate).flatMap((provider) => deps.store.applied(provider) ?? []);
  if (providers.some(({ revision }) => deps.state.archive.syntheticCommits.get(revision) !== null)) return false;
  if (listWorkloads(index, desired.project).length > 0) return false;
  const uses = listDefinedUses(desired, index).filter(({ isWritable }) => isWritable);
  return (await isEmpty(deps, evaluated, uses)) && !(await mayHaveArchives(deps, name));
}
