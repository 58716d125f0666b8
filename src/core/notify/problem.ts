// Defines problems, which receivers are told about when they begin and end, and findings. A finding says whether a
// problem exists right now, and so opens or closes it.
import type { Notification } from './notification.ts';

/** A notification before it gets its ID, time and link. */
export type Draft = Omit<Notification, 'id' | 'time' | 'url'>;
export type Content = Omit<Draft, 'status'>;

/** A problem from its first sight until its end. It is stored by key, such as `stack/shop`. */
export interface Problem {
  readonly topic: string;
  readonly stack?: string;
  readonly sinceMs: number;
  /** Since when the problem has not been seen. Absent while it persists. */
  readonly clearSinceMs?: number;
  /** The IDs of the receivers that got the failure, and so get its recovery. Absent until the problem is announced. */
  readonly notified?: readonly string[];
  /**
   * The stages of the problem that were announced, such as a failed rollback after a failed deploy. Each is announced
   * once, however often the problem returns to it.
   */
  readonly stages?: readonly string[];
  /** A stage that the problem has reached, but that has not lasted long enough to be announced. */
  readonly nextStage?: { readonly name: string; readonly sinceMs: number };
  /** A summary has named the problem, so neither it nor its end gets a message of its own. */
  readonly isSummarized?: true;
}

export interface Failing {
  readonly state: 'failing';
  readonly content: Content;
  /** How long the problem must last before it is announced. */
  readonly delayMs: number;
  /** The stacks that a problem of a node affects, for the receivers' `stacks` filters. */
  readonly affected?: readonly string[];
  /** Set if the problem has stages that need different actions of the operator. */
  readonly stage?: string;
  /** Set if a summary that is sent at the same time names the problem, which then gets no message of its own. */
  readonly isSummarized?: boolean;
}

export interface Clear {
  readonly state: 'clear';
  readonly content: Content;
  /** How long the problem must stay away before it ends, so that one that comes and goes stays one problem. */
  readonly delayMs: number;
}

/** What the current state says about one problem. A state that says nothing, such as a retry, gives no finding. */
export type Finding = Failing | Clear;

/** Something that happened once. */
export interface Notice {
  readonly content: Content;
  /**
   * The keys of the problems whose recovery message says the same as this notice. The receivers that were told of those
   * problems do not get the notice.
   */
  readonly coveredBy: readonly string[];
  /** The stacks that a summary names, for the receivers' `stacks` filters. */
  readonly affected?: readonly string[];
}

export type ProblemKind =
  | 'stack'
  | 'hold'
  | 'services'
  | 'page'
  | 'drift'
  | 'images'
  | 'uninstall'
  | 'backup'
  | 'drill'
  | 'job'
  | 'protection'
  | 'replica'
  | 'replica-lag'
  | 'self-backup'
  | 'store-check'
  | 'store-key'
  | 'node'
  | 'disk'
  | 'retention'
  | 'prune'
  | 'request'
  | 'unreadable'
  | 'fleet';

export const toProblemKey = (kind: ProblemKind, subject: string): string => `${kind}/${subject}`;

/** Lists the subjects of the problems of one kind. */
export function listSubjects(problems: ReadonlyMap<string, Problem>, kind: ProblemKind): readonly string[] {
  const prefix = toProblemKey(kind, '');
  return [...problems.keys()].filter((key) => key.startsWith(prefix)).map((key) => key.slice(prefix.length));
}

export const failing = (content: Content, delayMs = 0): Failing => ({ state: 'failing', content, delayMs });

export const clear = (content: Omit<Content, 'level'>, delayMs = 0): Clear => ({
  state: 'clear',
  content: { level: 'info', ...content },
  delayMs,
});
