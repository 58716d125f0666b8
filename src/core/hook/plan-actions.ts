// Merges the app's and the stack's hook actions into one numbered sequence, sorted by weight, with defaults applied.
import { parseDuration } from '../spec/duration.ts';
import { type ActionVerb, type Action as Declared, getActionVerb, type HookPhase } from '../spec/kinds/hooks.ts';
import { describeAction, getDefinition, type HookAction } from './action.ts';
import { checkActionPhase } from './action-phases.ts';
import type { JobSpec } from './job.ts';

const DEFAULT_TIMEOUT_MS = 5 * 60_000;
/** The default timeout of a sleep exceeds its duration by at least this much. */
const SLEEP_SLACK_MS = 10_000;

export interface ActionLists {
  readonly phase: HookPhase;
  /** The validated lists, the app's before the stack's. Actions of equal weight run in this order. */
  readonly lists: readonly (readonly Declared[])[];
  readonly jobs: ReadonlyMap<string, JobSpec>;
}

/** Throws on an unknown job or an action that is invalid in the phase. The loader should have rejected both. */
export function planActions(input: ActionLists): readonly HookAction[] {
  return numberActions(input, input.lists.flat(), '');
}

function numberActions(input: ActionLists, declared: readonly Declared[], prefix: string): readonly HookAction[] {
  // A `rehearse` action uses up its number, but is left out of the sequence. The deploy runs it as a step of its own,
  // before the stack's files are written.
  return sortByWeight(declared).flatMap((action, index) =>
    'rehearse' in action ? [] : buildAction(input, action, `${prefix}${index + 1}`),
  );
}

/** Numbers and names the actions and those of their branches, for a reader who cannot load the stack's jobs. */
export function nameActions(declared: readonly Declared[], prefix = ''): readonly Pick<HookAction, 'id' | 'name'>[] {
  return sortByWeight(declared).flatMap((action, index) => {
    const id = `${prefix}${index + 1}`;
    if ('rehearse' in action) return [];
    if ('job' in action) return { id, name: action.name ?? `job ${action.job}` };
    // biome-ignore lint/suspicious/noThenProperty: `then` is a key of the file format
    const unbranched = 'if' in action ? { ...action, then: [], else: [] } : action;
    // The `test` phase accepts every kind of action.
    const own = { id, name: buildAction({ phase: 'test', lists: [], jobs: new Map() }, unbranched, id).name };
    if (!('if' in action)) return own;
    return [own, ...nameActions(action.then, `${id}/then/`), ...nameActions(action.else ?? [], `${id}/else/`)];
  });
}

function sortByWeight(declared: readonly Declared[]): readonly Declared[] {
  // Array sort is stable: equal weights keep their order.
  return [...declared].sort((left, right) => getWeight(left) - getWeight(right));
}

const getWeight = (action: Declared): number => ('weight' in action ? (action.weight ?? 0) : 0);

/** Maps an action ID to its path in the unsorted declaration, for example `2/then/1` to `[0, 'then', 0]`. */
export function findDeclaredPath(declared: readonly Declared[], id: string): readonly [number, ...(string | number)[]] {
  const [number = '', branch, ...rest] = id.split('/');
  const action = sortByWeight(declared)[Number(number) - 1];
  if (!action) throw new Error(`hook action ${id} not found`);
  const index = declared.indexOf(action);
  if (branch === undefined) return [index];
  const branchActions = branch === 'then' && 'if' in action ? action.then : 'if' in action ? action.else : undefined;
  return [index, branch, ...findDeclaredPath(branchActions ?? [], rest.join('/'))];
}

function buildAction(input: ActionLists, declared: Exclude<Declared, { rehearse: true }>, id: string): HookAction {
  const kind = getActionVerb(declared) as Exclude<ActionVerb, 'rehearse'>;
  const body = getDefinition({ kind }).build(declared, input.jobs);
  const branches = 'if' in declared && {
    yes: numberActions(input, inheritAlways(declared.then, declared.always), `${id}/then/`),
    no: numberActions(input, inheritAlways(declared.else ?? [], declared.always), `${id}/else/`),
  };
  const job = body.kind === 'job' ? body.job : null;
  const phaseError = checkActionPhase(input.phase, body.kind, job?.context ?? null);
  if (phaseError) throw new Error(`action ${id}: ${phaseError}`);
  const minTimeoutMs = body.kind === 'sleep' ? body.ms + SLEEP_SLACK_MS : 0;
  const common = {
    id,
    timeoutMs:
      (declared.timeout === undefined ? null : parseDuration(declared.timeout)) ??
      job?.timeoutMs ??
      Math.max(DEFAULT_TIMEOUT_MS, minTimeoutMs),
    onFailure: declared.on_failure ?? 'abort',
    weight: declared.weight ?? 0,
    retries: declared.retries ?? job?.retries ?? 0,
    once: declared.once ?? null,
    ...(declared.always && { always: true as const }),
  } as const;
  const unnamed = { ...body, ...branches, ...common, name: '' } as HookAction;
  return { ...unnamed, name: declared.name ?? describeAction(unnamed) };
}

const inheritAlways = (branch: readonly Declared[], always = false): readonly Declared[] =>
  branch.map((action) => ({ always, ...action }));
