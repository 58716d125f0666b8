// The accepted revision that the controller works from, and the stacks and holds that follow from it.
import { listStacksOnNode } from '../core/spec/fleet-index.ts';
import type { LoadedStack } from '../core/spec/loaded.ts';
import type { Hold } from '../core/state/applied.ts';
import { getNodeName } from '../core/state/stack-id.ts';
import type { RevisionVerification } from '../core/status/outcome.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import { findDeployHold, NO_PENDING_RESTORES, type PendingRestores } from '../operations/reconcile/current-hold.ts';
import { isRestoredHold } from '../operations/reconcile/request-holds.ts';
import { listRequestStacks } from '../operations/reconcile/request-stacks.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';
import type { RestoreRecord } from '../state/records/restore.ts';

export class ActiveRevision {
  readonly #deps: Dependencies;
  /** Null until a commit has been read. Only the source reconciler sets it. */
  snapshot: FleetSnapshot | null = null;
  /** The verification result of the newest fetched commit, which may have been rejected. */
  verified: RevisionVerification = { kind: 'disabled' };
  #pendingRestores: PendingRestores = NO_PENDING_RESTORES;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** The accepted commit, or '' if there is none yet. */
  get commit(): string {
    return this.snapshot?.revision.commit ?? '';
  }

  /** The stacks whose first deploy must wait for an approved restore. */
  get pendingRestores(): PendingRestores {
    return this.#pendingRestores;
  }

  async loadPendingRestores(tip: string): Promise<void> {
    if (!this.#deps.trust?.anchor) return;
    const { findPendingRestores, recordPendingRestores } = await import('../operations/requests/pending-restores.ts');
    this.#pendingRestores = await findPendingRestores(this.#deps, tip);
    recordPendingRestores(this.#deps, this.#pendingRestores);
  }

  /**
   * Returns the hold that blocks the stack's deploy, if any. The hold that a restore leaves is ignored for a stack that
   * a request created and git does not declare.
   */
  findHold(stack: LoadedStack, restoring?: readonly RestoreRecord[]): Hold | null {
    const hold = findDeployHold(this.#deps, stack, this.#pendingRestores, restoring);
    return hold !== null && isRestoredHold(hold) && this.isRequestStack(stack.name) ? null : hold;
  }

  /** Returns the hold that forbids even the repair of the applied revision. The hold of a finished restore does not. */
  findHealHold(stack: LoadedStack, restoring?: readonly RestoreRecord[]): Hold | null {
    const hold = this.findHold(stack, restoring);
    return hold && !isRestoredHold(hold) ? hold : null;
  }

  blocksHeal(stack: LoadedStack): boolean {
    return this.findHealHold(stack) !== null;
  }

  /** Lists the stacks that a request created and git does not declare. */
  listRequestStacks(): readonly string[] {
    const fleet = this.snapshot?.fleet;
    return fleet ? listRequestStacks(this.#deps, fleet).map(({ stack }) => stack) : [];
  }

  /** Checks the applied record first, because that is cheap and unmanaged projects emit engine events too. */
  isRequestStack(stack: string): boolean {
    return this.#deps.store.applied(stack) !== null && this.listRequestStacks().includes(stack);
  }

  /** Lists the node's stacks that git declares, including the invalid ones, and those that a request created. */
  listManagedStacks(node: string): readonly string[] {
    const fleet = this.snapshot?.fleet;
    if (!fleet) return [];
    const others = [...fleet.broken.keys(), ...this.listRequestStacks()];
    const valid = listStacksOnNode(fleet, node).map(({ name }) => name);
    return [...valid, ...others.filter((stack) => getNodeName(stack) === node)];
  }

  isManaged(stack: string): boolean {
    const fleet = this.snapshot?.fleet;
    if (fleet === undefined) return false;
    return fleet.stacks.has(stack) || fleet.broken.has(stack) || this.isRequestStack(stack);
  }
}
