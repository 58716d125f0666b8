// Gives a commit that was pushed directly the status that a merged pull request with the same change would have.
import { asFault } from '../../core/fault.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import { isRejectionReason } from '../../core/status/rejection.ts';
import { composeReport, describeFault } from '../../operations/pull-requests/compose-report.ts';
import type { PullRequestFollower } from '../../operations/pull-requests/follow.ts';
import { describePolicySection } from '../../operations/pull-requests/policy-section.ts';
import { listChangedPaths } from '../../operations/pull-requests/read-changes.ts';
import { createRequestSection } from '../../operations/pull-requests/request-section.ts';
import { remember, type Section } from '../../operations/pull-requests/section.ts';
import { createSpecSection } from '../../operations/pull-requests/spec-section.ts';
import { descendsFrom } from '../../operations/source/accept-revision.ts';
import { checkRevision } from '../../operations/source/check-revision.ts';
import type { CommitStatus, Forge } from '../../ports/forge.ts';
import type { FollowedPush } from '../../state/records/pull-request.ts';
import type { ControllerScope } from '../scope.ts';
import { getStatusContext, isOutage, SECTIONS_DEADLINE_MS, WRITE_RETRY_MS } from './forge-writes.ts';

const FAILED_THEN_SUPERSEDED = { state: 'failure', description: 'Deploy: failed, then superseded' } as const;

export class PushReporter {
  readonly #scope: ControllerScope;
  readonly #forge: Forge;
  readonly #warn: (message: string) => void;
  readonly #providers = [createRequestSection(), describePolicySection, createSpecSection()];
  readonly #changedPaths = new Map<string, readonly string[]>();
  /** By commit, the status that the forge has. */
  readonly #written = new Map<string, string>();
  /** By commit, when to try again after the forge has refused its status. */
  readonly #retryAtMs = new Map<string, number>();
  #lastWarning = '';

  constructor(scope: ControllerScope, forge: Forge, warn: (message: string) => void) {
    this.#scope = scope;
    this.#forge = forge;
    this.#warn = warn;
  }

  /**
   * Sets the status of each pushed commit, except for those in `pullHeads`, which get it from their pull requests.
   * Throws if the forge has an outage.
   */
  async report(follower: PullRequestFollower, pullHeads: ReadonlySet<string>): Promise<void> {
    await this.#reportRefusedTip(pullHeads);
    for (const push of follower.listPushes().toReversed()) {
      this.#scope.stop.throwIfAborted();
      if (!pullHeads.has(push.commit)) follower.updatePush(push.commit, await this.#reportPush(push));
    }
  }

  /** Returns the record to keep, or null once the status is final. */
  async #reportPush(push: FollowedPush): Promise<FollowedPush | null> {
    const {
      deps: { redact },
      stop,
    } = this.#scope;
    const sections = await this.#listSections(push).catch((error: unknown) => {
      stop.throwIfAborted();
      const fault = asFault(error, 'FILES_FAILED');
      this.#warnOnce(fault.code, `cannot judge commit ${push.commit.slice(0, 12)}: ${fault.message}`);
      return [describeFault(fault, redact)];
    });
    // The commit that fixes a failure does not make the broken one good.
    if (push.hasFailed && sections.some(({ isSuperseded }) => isSuperseded))
      return (await this.#write(push.commit, FAILED_THEN_SUPERSEDED)) ? null : push;
    const report = composeReport(sections, { head: push.commit, maxBytes: this.#forge.maxCommentBytes, redact });
    if (!(await this.#write(push.commit, report))) return push;
    // Even a rollback is not final, because `resume` tries the commit again.
    if (report.state === 'failure') return { ...push, hasFailed: true };
    return report.isFinal ? null : push;
  }

  async #listSections({ commit, base }: FollowedPush): Promise<readonly Section[]> {
    const {
      ctx,
      deps: { source },
      revision,
      stop,
    } = this.#scope;
    const changedPaths =
      this.#changedPaths.get(commit) ??
      remember(this.#changedPaths, commit, await listChangedPaths(source, base, commit));
    const signal = AbortSignal.any([stop, AbortSignal.timeout(SECTIONS_DEADLINE_MS)]);
    const input = {
      ctx,
      source,
      snapshot: revision.snapshot!,
      head: commit,
      base,
      changedPaths,
      mergeCommit: commit,
      signal,
    };
    const sections: (Section | null)[] = [];
    for (const provide of this.#providers) sections.push(await provide(input));
    return sections.filter((section) => section !== null);
  }

  async #reportRefusedTip(pullHeads: ReadonlySet<string>): Promise<void> {
    const { ctx, deps, revision } = this.#scope;
    if (!deps.store.conditions(FLEET).some(({ reason }) => isRejectionReason(reason))) return;
    const tip = await deps.source.tip();
    if (tip === null || pullHeads.has(tip) || this.#written.has(tip)) return;
    // A commit to which the branch was reset keeps the status of its deploy.
    if (await descendsFrom(deps, revision.commit, tip)) return;
    // The tip is checked again, because the rejection in the fleet's Ready condition may be about an earlier tip.
    const rejection = await checkRevision(ctx, tip);
    if (rejection)
      await this.#write(tip, {
        state: 'failure',
        description: `The controller refuses this commit (${rejection.code})`,
      });
  }

  /** Returns whether the forge now has the status. */
  async #write(commit: string, { state, description }: Pick<CommitStatus, 'state' | 'description'>): Promise<boolean> {
    const {
      deps: { source, clock },
      stop,
    } = this.#scope;
    const content = `${state} ${description}`;
    if (this.#written.get(commit) === content) return true;
    if (clock.nowMs() < (this.#retryAtMs.get(commit) ?? 0)) return false;
    // The last written status is forgotten first, because a write that fails may still have reached the forge.
    this.#written.delete(commit);
    try {
      await this.#forge.setCommitStatus(
        commit,
        { context: getStatusContext(source), state, description, isPush: true },
        stop,
      );
      remember(this.#written, commit, content);
      return true;
    } catch (error) {
      const fault = asFault(error, 'FORGE_UNREACHABLE');
      if (stop.aborted || isOutage(fault)) throw fault;
      remember(this.#retryAtMs, commit, clock.nowMs() + WRITE_RETRY_MS);
      this.#warnOnce(fault.code, `cannot set the status of commit ${commit.slice(0, 12)}: ${fault.message}`);
      return false;
    }
  }

  /** Does not repeat a warning, because a token that lacks a permission fails in the same way for every push. */
  #warnOnce(code: string, message: string): void {
    if (code !== this.#lastWarning) this.#warn(message);
    this.#lastWarning = code;
  }
}
