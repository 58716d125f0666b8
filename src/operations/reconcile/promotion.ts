// Recognises a dependency that tries each release before its dependent gets it, as staging does for production.
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

const COMPOSE_FILE = /compose[^/]*\.ya?ml$/;

/** Lists the Compose files from which a stack is made, with those that it may include or extend. */
function listSources({ layout, files }: LoadedStack): readonly string[] {
  if (layout.kind === 'app') return [layout.app.template.path];
  return [...layout.files, ...files.map(({ path }) => path).filter((path) => COMPOSE_FILE.test(path))];
}

/**
 * Whether the stack depends on `provider`, and both are made from the same Compose file. They must also share most of
 * their services, because unrelated stacks may have a file of common settings.
 */
export function isPromotedFrom({ store }: Dependencies, dependent: EvaluatedStack, provider: string): boolean {
  const { stack, snapshot, resolved } = dependent;
  if (!stack.dependsOn.includes(provider)) return false;
  const other = snapshot.fleet.stacks.get(provider);
  const sources = listSources(stack);
  // A provider that cannot be loaded is judged by its deployed services alone.
  if (other && !listSources(other).some((path) => sources.includes(path))) return false;
  const ours = stack.declaredServices ?? resolved.desired.services.map(({ name }) => name);
  const theirs = other?.declaredServices ?? store.applied(provider)?.desired.services.map(({ name }) => name) ?? ours;
  return ours.filter((name) => theirs.includes(name)).length > Math.min(ours.length, theirs.length) / 2;
}

/** Whether the stack runs, or has run, the version that it is to get. A moved tag makes a version new. */
export function hasRunVersion({ store }: Dependencies, evaluated: EvaluatedStack): boolean {
  const { name, applied, resolved, images, rolledBackFrom } = evaluated;
  if (Object.keys(images.updates).length > 0) return rolledBackFrom !== null && images.isRollback;
  const { digest } = resolved.desired;
  if (applied?.desired.digest === digest) return true;
  return store.runs({ stack: name, operations: ['deploy'], outcome: 'succeeded' }).some((run) => run.digest === digest);
}

/** Whether the stack goes back to a version of its own, which `provider` need not try for it again. */
export const returnsPast = (deps: Dependencies, dependent: EvaluatedStack, provider: string): boolean =>
  (dependent.applied?.desired.digest !== dependent.resolved.desired.digest || dependent.attempt?.touched === true) &&
  isPromotedFrom(deps, dependent, provider) &&
  hasRunVersion(deps, dependent);
