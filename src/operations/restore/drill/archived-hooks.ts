// Explains a failed `test` hook that git has changed since the backup. A drill runs the hooks of the archived version.
import { Fault, ignoreFault } from '../../../core/fault.ts';
import { isMap } from '../../../core/json.ts';
import type { LoadedStack } from '../../../core/spec/loaded.ts';
import type { OperationContext } from '../../context.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { listWords } from './sidecars.ts';

/** The `test` hooks, and the jobs that they name. The keys are sorted, because a manifest stores them that way. */
function describeTests({ hooks, jobs }: LoadedStack): string {
  const words = listWords(hooks['test'] ?? []);
  const named = Object.fromEntries(Object.entries(jobs).filter(([name]) => words.includes(name)));
  return JSON.stringify([hooks['test'], named], (_key, value: unknown) =>
    isMap(value) ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))) : value,
  );
}

/** Returns the error unchanged if git has the same hooks as `archived`, the declaration that the drill restored. */
export async function explainArchivedHooks(
  ctx: OperationContext,
  stack: string,
  archived: LoadedStack,
  error: unknown,
): Promise<unknown> {
  if (!(error instanceof Fault) || error.code !== 'HOOK_FAILED') return error;
  const declared = (await readCurrentFleet(ctx).catch(ignoreFault))?.fleet.stacks.get(stack);
  if (!declared || describeTests(declared) === describeTests(archived)) return error;
  const message = `${error.message}; these \`test\` hooks come from the archive, and git has other ones`;
  const cure = `once git's version is deployed, run \`windlass backup ${stack}\` and drill again`;
  return new Fault(error.code, message, { data: { ...error.data, cure }, cause: error });
}
