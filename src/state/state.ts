// Typed access to the controller's state. A process creates one `State` for its store.
import type { Store } from '../ports/store.ts';
import { RunResults } from './run-results.ts';

export class State {
  readonly runResults: RunResults;

  constructor(store: Store) {
    this.runResults = new RunResults(store);
  }
}
