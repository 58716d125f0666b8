// What one round of the notifier knows, and what it finds.
import type { Finding, Notice, Problem } from '../../core/notify/problem.ts';
import type { StackEvent } from '../../core/status/event.ts';
import type { ControllerScope } from '../scope.ts';

export interface Observation {
  readonly scope: ControllerScope;
  readonly problems: ReadonlyMap<string, Problem>;
  /** The events since the last round, from all processes. */
  readonly events: readonly StackEvent[];
  /** Collects the findings by problem key. */
  readonly findings: Map<string, Finding>;
  readonly notices: Notice[];
}
