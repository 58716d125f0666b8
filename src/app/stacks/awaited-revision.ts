// Relates the commit that someone waits for to the commits that the controller reports on, which may be later ones.
import { type Fault, ignoreFault } from '../../core/fault.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import { isRejectionReason } from '../../core/status/rejection.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listRequestStacks } from '../../operations/reconcile/request-stacks.ts';
import { checkRevision } from '../../operations/source/check-revision.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { findLastChange } from '../../operations/source/last-change.ts';

/** How far back an abbreviated ID is searched. */
const MAX_SEARCHED_COMMITS = 200;
const ASK_AGAIN_MS = 10_000;

/**
 * How a commit that the controller reports on relates to the awaited one. `same` is the awaited commit, or a later one
 * that left the stack alone. `replaced` is a later one on the branch that changed the stack.
 */
export type Relation = 'same' | 'replaced' | 'unknown';

export class AwaitedRevision {
  readonly #ctx: OperationContext;
  readonly #prefix: string;
  readonly #answers = new Map<string, { readonly answer: unknown; readonly untilMs: number }>();

  constructor(ctx: OperationContext, prefix: string) {
    this.#ctx = ctx;
    this.#prefix = prefix;
  }

  async relate(stack: string, commit: string): Promise<Relation> {
    if (commit.startsWith(this.#prefix)) return 'same';
    const awaited = await this.#findIn(commit);
    const change =
      awaited &&
      (await this.#askCached(`compare ${stack} ${commit}`, () => this.#ctx.versions.compare(stack, awaited, commit)));
    if (change === 'same') return 'same';
    return (change === 'changed' || change === 'broken') && (await this.#isOnBranch(commit)) ? 'replaced' : 'unknown';
  }

  /** After a change of `ref` or a force push, the controller may still report on a commit that the branch lacks. */
  async #isOnBranch(commit: string): Promise<boolean> {
    const { source } = this.#ctx.deps;
    const tip = await source.tip();
    if (tip === null || tip === commit) return tip !== null;
    return (await this.#askCached(`contains ${tip} ${commit}`, () => source.descends(tip, commit))) ?? false;
  }

  /**
   * Whether the awaited commit is the stack's deployed one, as `get` and `history` print it. The conditions cannot
   * tell, because they name the newest commit, which may be a later one.
   */
  async isApplied(stack: string): Promise<boolean> {
    const ctx = this.#ctx;
    const applied = ctx.deps.store.applied(stack);
    if (!applied || ctx.deps.store.attempt(stack)?.changedBy) return false;
    if ([applied.revision, applied.firstRevision].some((id) => id?.startsWith(this.#prefix))) return true;
    const change = await this.#askCached(`change ${stack} ${applied.revision}`, async () =>
      findLastChange(ctx, (await readCurrentFleet(ctx))?.fleet, stack, applied.revision),
    );
    return change?.id.startsWith(this.#prefix) ?? false;
  }

  /**
   * Whether the awaited commit, whose full ID must be known, brings nothing new for a stack whose status is of `commit`.
   * No commit does for a stack that a request has created.
   */
  async leavesAlone(stack: string, commit: string): Promise<boolean> {
    const { deps, reader, versions } = this.#ctx;
    const change = await this.#askCached(`since ${stack} ${commit}`, async () => {
      const { fleet } = await reader.read(this.#prefix);
      const isOfRequest = listRequestStacks(deps, fleet).some((created) => created.stack === stack);
      return isOfRequest ? 'same' : versions.compare(stack, commit, this.#prefix);
    });
    return change === 'same';
  }

  async isFetched(): Promise<boolean> {
    return (await this.#findIn(await this.#ctx.deps.source.tip())) !== null;
  }

  /** Returns why the controller refuses the branch, if that keeps the commit from being deployed. */
  async findRejection(): Promise<Fault | null> {
    const { store, state, source } = this.#ctx.deps;
    if (!store.conditions(FLEET).some(({ reason }) => isRejectionReason(reason))) return null;
    const tip = await source.tip();
    const accepted = state.source.acceptedCommits.get(source.spec.name);
    if (tip === null || !(await this.#findIn(tip))) return null;
    const isCurrent = accepted !== null && (accepted.startsWith(this.#prefix) || (await this.#isOnBranch(accepted)));
    if (isCurrent && (await this.#findIn(accepted))) return null;
    // The tip is checked again, because the rejection in the fleet's conditions may still describe the previous tip.
    return this.#askCached(`check ${tip}`, () => checkRevision(this.#ctx, tip));
  }

  /** Returns the full ID of the awaited commit if `tip` is that commit or descends from it. */
  async #findIn(tip: string | null): Promise<string | null> {
    const { source } = this.#ctx.deps;
    const prefix = this.#prefix;
    if (!tip) return null;
    return this.#askCached(`find ${tip}`, async () => {
      if (prefix.length === tip.length) return (await source.descends(tip, prefix)) ? prefix : null;
      const commits = new Set([tip]);
      for (const commit of commits) {
        if (commit.startsWith(prefix)) return commit;
        if (commits.size < MAX_SEARCHED_COMMITS)
          for (const parent of (await source.commit(commit)).parents) commits.add(parent);
      }
      return null;
    });
  }

  /**
   * Caches an answer from git, because a wait asks ten times a second. A failure gives null, which decides nothing and
   * is cached only briefly.
   */
  async #askCached<Answer>(key: string, ask: () => Promise<Answer>): Promise<Answer | null> {
    const { clock } = this.#ctx.deps;
    const known = this.#answers.get(key);
    if (known && clock.nowMs() < known.untilMs) return known.answer as Answer | null;
    const answer = await ask().catch(ignoreFault);
    const mayChange = answer === null || answer === 'unknown' || answer === 'broken';
    this.#answers.set(key, { answer, untilMs: mayChange ? clock.nowMs() + ASK_AGAIN_MS : Number.POSITIVE_INFINITY });
    return answer;
  }
}
