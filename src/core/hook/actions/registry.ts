// Lists the kinds of hook action. An action is stored as JSON, numbered and with defaults applied, and holds no secret
// values. The deploy runs `rehearse` as a step of its own, so that is not one of them.
import type { ActionVerb } from '../../spec/kinds/hooks.ts';
import { BACKUP, type BackupBody } from './backup.ts';
import { EXEC, type ExecBody } from './exec.ts';
import { HALT, type HaltBody } from './halt.ts';
import { HTTP, type HttpBody } from './http.ts';
import { IF, type IfBody } from './if.ts';
import { JOB, type JobBody } from './job.ts';
import { SCALE, type ScaleBody } from './scale.ts';
import { SLEEP, type SleepBody } from './sleep.ts';
import { WAIT_HEALTHY, type WaitHealthyBody } from './wait-healthy.ts';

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

interface Branches {
  // This is not called `then`, because an object with a `then` property is easily mistaken for a promise.
  readonly yes: readonly HookAction[];
  readonly no: readonly HookAction[];
}

export type HookAction = ActionCommon & ActionBody;
export type ActionBody =
  JobBody | ScaleBody | HaltBody | WaitHealthyBody | ExecBody | HttpBody | BackupBody | (Branches & IfBody) | SleepBody;

export const ACTION_DEFINITIONS = {
  job: JOB,
  scale: SCALE,
  halt: HALT,
  'wait-healthy': WAIT_HEALTHY,
  exec: EXEC,
  http: HTTP,
  backup: BACKUP,
  if: IF,
  sleep: SLEEP,
} satisfies Record<Exclude<ActionVerb, 'rehearse'>, unknown> & Record<ActionBody['kind'], unknown>;
