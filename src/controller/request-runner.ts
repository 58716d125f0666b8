// Runs the approved requests of the accepted commit.
import { asFault } from '../core/fault.ts';
import type { ActiveDeploys } from './active-deploys.ts';
import type { Recovery } from './recovery.ts';
import type { ControllerScope } from './scope.ts';

export class RequestRunner {
  readonly #scope: ControllerScope;
  readonly #deploys: ActiveDeploys;
  readonly #recovery: Recovery;

  constructor(scope: ControllerScope, deploys: ActiveDeploys, recovery: Recovery) {
    this.#scope = scope;
    this.#deploys = deploys;
    this.#recovery = recovery;
  }

  /**
   * Call this after every successful fetch, because approvals, delays and revocations need no new commit. Returns
   * whether the stacks need a resync.
   */
  async run(): Promise<boolean> {
    const { deps, ctx, revision, reporter, stop, abort } = this.#scope;
    const tip = revision.commit;
    if (tip === '' || !deps.trust?.anchor || stop.aborted) return false;
    try {
      const { runRequests } = await import('../operations/requests/run-requests.ts');
      const isBusy = (stack: string): boolean => this.#deploys.has(stack) || this.#recovery.isRecovering(stack);
      const { ran } = await runRequests(ctx, tip, abort, isBusy, (line, level = 'info') =>
        reporter.log(line, { level }),
      );
      const before = revision.pendingRestores;
      if (before.stacks.size > 0 || before.unknown !== null) await revision.loadPendingRestores(tip);
      const { stacks, unknown } = revision.pendingRestores;
      const hasFewerPending = stacks.size < before.stacks.size || (before.unknown !== null && unknown === null);
      return ran.length > 0 || hasFewerPending;
    } catch (error) {
      reporter.log(`requests: ${asFault(error, 'ENGINE_REFUSED').message}`, { level: 'error' });
      return false;
    }
  }
}
