// Merges the app's and the stack's hook actions into one numbered sequence, sorted by weight, with defaults applied.
import { parseDuration } from '../spec/duration.ts';
import { checkActionPhase, type Action as Declared, getActionVerb, type HookPhase } from '../spec/kinds/hooks.ts';
import { type ConditionTest, DEFAULT_TIMEOUT_MS, describeAction, type HookAction, type ScaleTarget } from './action.ts';
import { type JobSpec, normalizeJobEnvironment, toHttpCall } from './job.ts';
import { splitCommand } from './split-command.ts';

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
  const body = buildActionBody(input, declared, id);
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
  const unnamed: HookAction = { ...body, ...common, name: '' };
  return { ...unnamed, name: declared.name ?? describeAction(unnamed) };
}

/** Omits the common fields from each member of the union. */
type BodyOf<A> = A extends HookAction
  ? Omit<A, 'id' | 'name' | 'timeoutMs' | 'onFailure' | 'weight' | 'retries' | 'once'>
  : never;
type Body = BodyOf<HookAction>;

function buildActionBody(input: ActionLists, declared: Declared, id: string): Body {
  if ('job' in declared) {
    const job = input.jobs.get(declared.job);
    if (!job) throw new Error(`action ${id}: job ${declared.job} not found`);
    return { kind: 'job', job };
  }
  if ('scale' in declared) return { kind: 'scale', targets: declared.scale as Readonly<Record<string, ScaleTarget>> };
  if ('halt' in declared) return { kind: 'halt', reason: declared.halt === true ? '' : declared.halt };
  if ('wait-healthy' in declared) {
    const services = declared['wait-healthy'];
    return { kind: 'wait-healthy', services: services === true ? null : [services].flat() };
  }
  if ('exec' in declared) {
    const { service, command, user, environment } = declared.exec;
    return {
      kind: 'exec',
      service,
      command: splitCommand(command),
      user: user ?? null,
      environment: normalizeJobEnvironment(environment),
    };
  }
  if ('http' in declared) return { kind: 'http', call: toHttpCall(declared.http) };
  if ('backup' in declared) return { kind: 'backup', reason: declared.backup === true ? '' : declared.backup.reason };
  if ('sleep' in declared) return { kind: 'sleep', ms: parseDuration(declared.sleep) ?? 0 };
  if ('if' in declared)
    return {
      kind: 'if',
      value: declared.if.value,
      test: toConditionTest(declared.if),
      yes: numberActions(input, inheritAlways(declared.then, declared.always), `${id}/then/`),
      no: numberActions(input, inheritAlways(declared.else ?? [], declared.always), `${id}/else/`),
    };
  throw new Error(`action ${id}: unsupported action type ${getActionVerb(declared)}`);
}

const inheritAlways = (branch: readonly Declared[], always = false): readonly Declared[] =>
  branch.map((action) => ({ always, ...action }));

type DeclaredCondition = Extract<Declared, { readonly if: unknown }>['if'];

function toConditionTest(condition: DeclaredCondition): ConditionTest {
  if (condition.equals !== undefined) return { kind: 'equals', to: String(condition.equals) };
  if (condition.not_equals !== undefined) return { kind: 'not-equals', to: String(condition.not_equals) };
  if (condition.in !== undefined) return { kind: 'in', list: condition.in.map(String) };
  if (condition.empty !== undefined) return { kind: 'empty', expected: condition.empty };
  throw new Error('an `if` condition passed validation but has no comparison');
}
