// What one round of the notifier knows, and what it finds.
import type { Finding, Notice, Problem } from '../../core/notify/problem.ts';
import type { StackEvent } from '../../core/status/event.ts';
import type { ControllerScope } from '../scope.ts';

export interface Observation {
  readonly scope: ControllerScope;
  readonly problems: ReadonlyMap<string, Problem>;
  /** The events since the last round, from all processes. */
  readonly events: readonly StackEvent[];
  /**
   * Whether each problem is failing or clear in this round, by the problem's key. The `observe` functions fill it in.
   */
  readonly findings: Map<string, Finding>;
  readonly notices: Notice[];
}
