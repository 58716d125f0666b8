// Defines the hook actions, numbered and with defaults applied. They are stored as JSON and contain no secret values.
import { replaceTokens } from '../render/secrets/token.ts';
import { formatDuration } from '../spec/duration.ts';
import type { HttpCall, JobSpec } from './job.ts';

export const DEFAULT_TIMEOUT_MS = 5 * 60_000;

interface ActionCommon {
  /** The action's position in the sorted sequence, such as `3` or `3/then/1`. */
  readonly id: string;
  /** The name shown in progress, logs and history. */
  readonly name: string;
  /** The time limit for each attempt. The work is stopped when it expires. */
  readonly timeoutMs: number;
  readonly onFailure: 'abort' | 'continue';
  readonly weight: number;
  /** The number of attempts allowed after the first. */
  readonly retries: number;
  readonly once: 'revision' | null;
  /** Set if the action also runs after its operation has failed. It is otherwise absent, because actions are hashed. */
  readonly always?: true;
}

/** A replica count, or a runtime ref that resolves to one. */
export type ScaleTarget = number | string;

export type ConditionTest =
  | { readonly kind: 'equals'; readonly to: string }
  | { readonly kind: 'not-equals'; readonly to: string }
  | { readonly kind: 'in'; readonly list: readonly string[] }
  | { readonly kind: 'empty'; readonly expected: boolean };

export type HookAction = ActionCommon &
  (
    | { readonly kind: 'job'; readonly job: JobSpec }
    | { readonly kind: 'scale'; readonly targets: Readonly<Record<string, ScaleTarget>> }
    | { readonly kind: 'halt'; readonly reason: string }
    | { readonly kind: 'wait-healthy'; readonly services: readonly string[] | null }
    | {
        readonly kind: 'exec';
        readonly service: string;
        readonly command: readonly string[];
        readonly user: string | null;
        readonly environment: Readonly<Record<string, string>>;
      }
    | { readonly kind: 'http'; readonly call: HttpCall }
    | { readonly kind: 'backup'; readonly reason: string }
    | {
        readonly kind: 'if';
        readonly value: string;
        readonly test: ConditionTest;
        // This is not called `then`, because an object with a `then` property is easily mistaken for a promise.
        readonly yes: readonly HookAction[];
        readonly no: readonly HookAction[];
      }
    | { readonly kind: 'sleep'; readonly ms: number }
  );

export type ActionKind = HookAction['kind'];
export type ActionOf<Kind extends ActionKind> = Extract<HookAction, { readonly kind: Kind }>;

export const ACTION_KINDS = [
  'job',
  'scale',
  'halt',
  'wait-healthy',
  'exec',
  'http',
  'backup',
  'if',
  'sleep',
] as const satisfies readonly ActionKind[];

/** Whether the action changes nothing while it runs, so that it may end at any moment. */
export const isWait = ({ kind }: HookAction): boolean => kind === 'sleep' || kind === 'wait-healthy';

export const isHttpAction = (action: HookAction): boolean =>
  action.kind === 'http' || (action.kind === 'job' && action.job.context === 'http');

export const omitActions = (
  actions: readonly HookAction[],
  isOmitted: (action: HookAction) => boolean,
): readonly HookAction[] =>
  actions
    .filter((action) => !isOmitted(action))
    .map((action) =>
      action.kind === 'if'
        ? { ...action, yes: omitActions(action.yes, isOmitted), no: omitActions(action.no, isOmitted) }
        : action,
    );

/** Whether `action` runs a command or makes a request, and comes after a `backup` action among `actions`. */
export function followsBackup(actions: readonly HookAction[], action: HookAction): boolean {
  const all = flattenActions(actions);
  const earlier = all.slice(
    0,
    all.findIndex(({ id }) => id === action.id),
  );
  return (
    (action.kind === 'job' || action.kind === 'exec' || action.kind === 'http') &&
    earlier.some(({ kind }) => kind === 'backup')
  );
}

/** Identifies an action within one revision of a stack. */
export interface ActionAddress {
  readonly phase: string;
  readonly id: string;
}

export const omitAddressed = (
  actions: readonly HookAction[],
  phase: string,
  omitted: readonly ActionAddress[] = [],
): readonly HookAction[] =>
  omitActions(actions, ({ id }) => omitted.some((address) => address.phase === phase && address.id === id));

export const withoutHttpActions = (actions: readonly HookAction[]): readonly HookAction[] =>
  omitActions(actions, isHttpAction);

/** Lists all actions depth-first, including those in the branches of an `if`. */
export function flattenActions(actions: readonly HookAction[]): readonly HookAction[] {
  return actions.flatMap((action) =>
    action.kind === 'if' ? [action, ...flattenActions(action.yes), ...flattenActions(action.no)] : [action],
  );
}

/**
 * Describes an action in one line, showing secrets as their refs. The text is the action's default name, which
 * `actionKey` hashes: rewording it would make `once: revision` actions run again after an upgrade.
 */
export const describeAction = (action: HookAction): string => replaceTokens(formatAction(action), (ref) => ref);

function formatAction(action: HookAction): string {
  switch (action.kind) {
    case 'job':
      return `job ${action.job.name}`;
    case 'scale':
      return `scale ${Object.entries(action.targets)
        .map(([service, target]) => `${service} to ${target}`)
        .join(', ')}`;
    case 'halt':
      return action.reason === '' ? 'halt' : `halt: ${action.reason}`;
    case 'wait-healthy':
      return `wait until ${action.services === null ? 'all services are' : action.services.join(', ')} healthy`;
    case 'exec':
      return `exec in ${action.service}: ${action.command.join(' ')}`;
    case 'http':
      return `${action.call.method} ${action.call.url}`;
    case 'backup':
      return 'backup';
    case 'if':
      return `if ${action.value} ${describeTest(action.test)}`;
    case 'sleep':
      return `sleep ${formatDuration(action.ms)}`;
  }
}

function describeTest(test: ConditionTest): string {
  switch (test.kind) {
    case 'equals':
      return `is ${JSON.stringify(test.to)}`;
    case 'not-equals':
      return `is not ${JSON.stringify(test.to)}`;
    case 'in':
      return `is one of ${test.list.map((value) => JSON.stringify(value)).join(', ')}`;
    case 'empty':
      return test.expected ? 'is empty' : 'is not empty';
  }
}
