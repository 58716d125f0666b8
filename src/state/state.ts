// Typed access to the controller's state. A process creates one `State` for its store.
import type { Store } from '../ports/store.ts';
import { fenceStore } from './fence.ts';
import { RunResults } from './run-results.ts';
import type { StackLease } from './stack-lease.ts';

export class State {
  readonly runResults: RunResults;
  /** The leases that this process holds, by stack. */
  readonly heldLeases = new Map<string, StackLease>();

  constructor(unfenced: Store) {
    const store = fenceStore(unfenced);
    this.runResults = new RunResults(store);
  }
}
