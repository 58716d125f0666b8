// Decides which hook actions a partial restore skips, so that they do not overwrite the data that stays.
import { isWithin } from '../paths.ts';
import { type HookAction, isHttpAction } from './action.ts';
import type { HookPhase } from './phase.ts';

/** A volume or folder of the stack, or a database of another stack. */
export interface WritableData {
  readonly name: string;
  readonly goesBack: boolean;
  readonly isDatabase: boolean;
}

/** What a job or command can write. */
export interface Reach {
  readonly service: string | null;
  /** The data that it mounts, and that of the services that it uses. */
  readonly writes: readonly WritableData[];
  /** The databases that it could connect to, although nothing shows that it does. */
  readonly nearby: readonly WritableData[];
}

export interface DueAction {
  readonly phase: HookPhase;
  readonly action: HookAction;
  /** Null for an action that is neither a job nor a command. */
  readonly reach: Reach | null;
}

export interface ActionChoice {
  readonly skipped: readonly DueAction[];
  /** The actions that run although they may overwrite data that stays. */
  readonly undecided: readonly DueAction[];
}

const goesBack = (data: WritableData): boolean => data.goesBack;

function judgeAction({ reach }: DueAction): 'run' | 'skip' | 'undecided' {
  if (!reach) return 'run';
  const databases = reach.writes.filter(({ isDatabase }) => isDatabase);
  if (databases.length > 0) {
    if (databases.every(goesBack)) return 'run';
    return databases.some(goesBack) ? 'undecided' : 'skip';
  }
  const possible = [...reach.writes, ...reach.nearby];
  if (possible.every(goesBack)) return 'run';
  return reach.writes.length === 0 || possible.some(goesBack) ? 'undecided' : 'skip';
}

/** The deployed version cannot start on a database without its migration. */
const mayMigrate = ({ phase, reach }: DueAction): boolean =>
  phase === 'pre_update' &&
  [...(reach?.writes ?? []), ...(reach?.nearby ?? [])].some((data) => data.isDatabase && data.goesBack);

/** A migration runs even without its post phase. Lists the actions of such a phase that may undo a part of it. */
function listPossibleUndos(due: readonly DueAction[]): readonly DueAction[] {
  const post = due.filter(({ phase, reach }) => phase === 'post_update' && reach !== null);
  if (post.some((entry) => judgeAction(entry) !== 'skip')) return [];
  const migrations = due.filter((entry) => mayMigrate(entry) && judgeAction(entry) !== 'skip');
  const written = migrations.flatMap(({ reach }) => reach?.writes ?? []).map(({ name }) => name);
  return post.filter(({ reach }) => reach?.writes.every((data) => !data.isDatabase && written.includes(data.name)));
}

/** `due` is in running order, with both branches of each `if`. */
export function chooseActions(due: readonly DueAction[], skipsUndecided: boolean): ActionChoice {
  const undos = listPossibleUndos(due);
  const undecided = due.filter((entry) => judgeAction(entry) === 'undecided' || undos.includes(entry));
  const skipped = new Set([
    ...due.filter((entry) => judgeAction(entry) === 'skip' && !undos.includes(entry)),
    ...(skipsUndecided ? undecided : []),
  ]);
  for (let count = 0; count < skipped.size;) {
    count = skipped.size;
    for (const entry of due) if (lacksInput(entry, due, skipped) || lacksUndo(entry, due, skipped)) skipped.add(entry);
  }
  return {
    skipped: due.filter((entry) => skipped.has(entry)),
    undecided: undecided.filter((entry) => !skipped.has(entry)),
  };
}

/** Lists the names of the outputs of earlier jobs that the action reads. */
export function listReadOutputs(action: HookAction): readonly string[] {
  const text = action.kind === 'if' ? action.value : JSON.stringify(action);
  return [...text.matchAll(/ref\+hook:\/\/outputs\/([\w.-]+)/g)].map(([, name = '']) => name);
}

/** Whether the action lies in a skipped `if`, or reads an output that a skipped job may have set. */
function lacksInput(entry: DueAction, due: readonly DueAction[], skipped: ReadonlySet<DueAction>): boolean {
  const earlier = due.slice(0, due.indexOf(entry)).filter(({ phase }) => phase === entry.phase);
  if (earlier.some((outer) => skipped.has(outer) && isWithin(entry.action.id, outer.action.id))) return true;
  const programs = earlier.filter(({ reach }) => reach !== null);
  return listReadOutputs(entry.action).some((name) => {
    const setters = programs.filter(({ action }) => JSON.stringify(action).includes(`set ${name}=`));
    return (setters.length > 0 ? setters : programs).some((setter) => skipped.has(setter));
  });
}

/** A `scale` does not count, because its phase returns the service to its replica count. */
const hasLastingEffect = ({ action, reach }: DueAction): boolean => reach !== null || isHttpAction(action);

/** Whether a pre action may turn something on, such as a maintenance mode, that only a skipped action turns off. */
function lacksUndo(entry: DueAction, due: readonly DueAction[], skipped: ReadonlySet<DueAction>): boolean {
  const { phase, reach } = entry;
  if (!phase.startsWith('pre_') || !hasLastingEffect(entry) || mayMigrate(entry)) return false;
  const listLasting = (name: string) => due.filter((other) => other.phase === name && hasLastingEffect(other));
  const own = listLasting(phase.replace('pre_', 'post_'));
  const post = own.length === 0 && reach ? listLasting('post_deployed') : own;
  const isSkipped = (other: DueAction): boolean => skipped.has(other);
  // The likeliest undo is in the same service, or for an HTTP call another one.
  const alike = post.filter((other) => other.reach?.service === reach?.service);
  if (alike.length > 0) return alike.some(isSkipped);
  const lost = post.filter(isSkipped);
  if (lost.some(({ action }) => action.always)) return true;
  const names = reach?.writes.map(({ name }) => name) ?? [];
  if (names.length === 0) return lost.length > 0 && lost.length === post.length;
  return lost.some((other) => other.reach?.writes.some(({ name }) => names.includes(name)));
}
