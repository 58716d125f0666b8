// Decides when the clients start during the deploy of a restore or of its rollback. The other services and the hooks of
// the restored stack may need a client, such as a connection pool, so the clients start as soon as the rows are ready.

import { awaitAll } from '../../../core/async/concurrency.ts';
import { listDatabaseServers } from '../../../core/databases/servers.ts';
import { isOneShot } from '../../../core/diff/one-shots.ts';
import { type Fault, ignoreFault } from '../../../core/fault.ts';
import { omitAddressed } from '../../../core/hook/action.ts';
import type { HookPhase } from '../../../core/hook/phase.ts';
import { listDeclaredActions } from '../../../core/render/hooks.ts';
import { awaitsRecovery, getClientStop } from '../../../state/stops.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import type { StoppedClients } from '../../deploy/deploy-run.ts';
import { findDuePhases, renderRestoreActions } from '../../hooks/due-phases.ts';
import { restartListed } from '../../lifecycle/stop-and-restart.ts';
import { findDatabaseClients } from '../../links/database-uses.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { isDeployedVersion } from '../partial/compare-versions.ts';
import type { RestoreJournal } from '../restore-journal.ts';
import { MAY_BE_NEEDED, mayNeedClient } from './needed-clients.ts';
import { stopOwnServices } from './own-clients.ts';
import { findAwaitedRecovery, waitForServers } from './start-clients.ts';
import { reportClient } from './stop-clients.ts';

/**
 * The records of the clients stay until `startClients`, which reports any trouble, so that no other work gets in the
 * way of a rollback that must stop them again.
 */
export class EarlyStart implements StoppedClients {
  readonly #journal: RestoreJournal;
  readonly #started = new Set<string>();
  #wasDue = false;
  #hasRetried = false;
  #isRetryDeclined = false;

  constructor(journal: RestoreJournal) {
    this.#journal = journal;
  }

  get exist(): boolean {
    return this.#listDown().length > 0;
  }

  async start(...[evaluated, unready, { signal, isOverdue }]: Parameters<StoppedClients['start']>): Promise<boolean> {
    if (this.#awaitsHook(evaluated) || this.#wasDue || !this.exist) return false;
    const { stack, resolved } = evaluated;
    const oneShots = isOverdue ? [] : resolved.desired.services.filter(({ oneShot }) => oneShot);
    const writers = [...listDatabaseServers(resolved.desired, stack), ...oneShots];
    if (writers.some(({ name }) => unready.includes(name))) return false;
    // A client that nothing needs starts after the deploy, so that a rollback discards none of its writes.
    if (unready.length === 0 && listDuePostPhases(this.#journal, evaluated).length === 0) return false;
    this.#wasDue = true;
    const due = this.#listDown().filter((client) => findRecovery(this.#journal, client) === undefined);
    await this.#startEach(due, evaluated, signal);
    return true;
  }

  async prepareRetry(evaluate: () => Promise<EvaluatedStack>, fault: Fault, signal: AbortSignal): Promise<boolean> {
    const journal = this.#journal;
    const { ctx, plan, record } = journal;
    const before = await evaluate();
    if (this.#awaitsHook(before) || this.#hasRetried) return false;
    const runtime = ctx.runtimeFor(before.stack);
    const servers = (await findDatabaseClients(ctx.unrouted, plan.target, signal))
      .map(({ server }) => server)
      .filter((server) => before.resolved.desired.services.some(({ name }) => name === server));
    if (servers.some((server) => runtime.assessService(before, server) !== 'working')) return false;
    this.#isRetryDeclined = !(await mayNeedClient(journal, before, fault));
    if (this.#isRetryDeclined) return false;
    const due: string[] = [];
    for (const client of this.#listDown()) if (await keepsItsVersion(journal, client)) due.push(client);
    await this.#startEach(due, before, signal);
    if (this.#started.size === 0) return false;
    this.#wasDue = this.#hasRetried = true;
    // A new start ends the backoff of a restart loop, and the verdict of a healthcheck.
    const after = await evaluate();
    const failed = after.resolved.desired.services
      .map(({ name }) => name)
      .filter((name) => name === fault.data['service'] || runtime.assessService(after, name) === 'down')
      .filter((name) => !servers.includes(name) && !record.brokenServices?.includes(name));
    await stopOwnServices(
      journal,
      failed.filter((name) => !isOneShot(after.applied, name)),
      signal,
    );
    return true;
  }

  reportHeld(): void {
    const journal = this.#journal;
    const { target } = journal.plan;
    if (journal.record.phase === 'back') return;
    if (this.#isRetryDeclined)
      for (const client of journal.record.clients ?? []) reportClient(journal, client, MAY_BE_NEEDED, true);
    for (const client of this.#listDown()) {
      const held = `was still stopped when ${target} failed, because`;
      if (journal.record.mayLoadRows) {
        const cure = `if ${target} needs it, restore with \`--hooks skip\`, and then run the hooks by hand`;
        reportClient(journal, client, `${held} a hook may load rows: ${cure}`, true);
      } else if (findRecovery(journal, client) !== undefined) {
        const cure = `if ${target} needs it, restore ${client} first and ${target} afterwards, each in its own request`;
        reportClient(journal, client, `${held} the recovery has yet to restore it: ${cure}`, true);
      }
    }
  }

  /** Lists the clients that only this restore keeps down. */
  #listDown(): readonly string[] {
    const { ctx, record } = this.#journal;
    return (record.clients ?? []).filter((client) => {
      const { containers = [], restores = [] } = getClientStop(ctx.deps, client) ?? {};
      return containers.length > 0 && restores.every((id) => id === record.id) && !this.#started.has(client);
    });
  }

  /** Stores the answer, because the stack's own clients must then restart after the hooks. */
  #awaitsHook(evaluated: EvaluatedStack): boolean {
    const journal = this.#journal;
    if (!mayLoadRows(journal, evaluated)) return false;
    if (!journal.record.mayLoadRows) journal.save({ mayLoadRows: true });
    return true;
  }

  async #startEach(clients: readonly string[], evaluated: EvaluatedStack, signal: AbortSignal): Promise<void> {
    const ctx = this.#journal.ctx.unrouted;
    if (clients.length === 0) return;
    await waitForServers(ctx, evaluated.stack, evaluated.resolved.desired, signal).catch(ignoreFault);
    await awaitAll(
      clients.map(async (client) => {
        this.#started.add(client);
        const { containers = [] } = getClientStop(ctx.deps, client) ?? {};
        await restartListed(ctx.forStack(client), client, containers, { signal }).catch(ignoreFault);
      }),
    );
  }
}

/** Lists the post phases of the running deploy that still have an action to run. */
function listDuePostPhases({ ctx }: RestoreJournal, evaluated: EvaluatedStack): readonly HookPhase[] {
  const attempt = ctx.deps.store.attempt(evaluated.name);
  return findDuePhases(evaluated, attempt).after.filter(
    (phase) => omitAddressed(renderRestoreActions(evaluated, phase), phase, attempt?.omittedActions).length > 0,
  );
}

/** A post hook may migrate the rows, or load the dump that a hook or job has written. A rollback loads nothing. */
function mayLoadRows(journal: RestoreJournal, evaluated: EvaluatedStack): boolean {
  if (journal.record.phase === 'back') return false;
  const phases = listDuePostPhases(journal, evaluated);
  if (journal.plan.only?.migration) return phases.includes('post_update') || phases.includes('post_restore');
  return phases.includes('post_restore') && listDeclaredActions(evaluated.stack, 'pre_backup').listed.length > 0;
}

/** Returns the ID of the recovery that has yet to restore the client. */
function findRecovery(journal: RestoreJournal, client: string): string | undefined {
  const { deps } = journal.ctx;
  const { recovery } = getClientStop(deps, client) ?? {};
  return findAwaitedRecovery(journal, client) ?? (awaitsRecovery(deps, client, recovery) ? recovery : undefined);
}

/** The version that a recovery replaces with another must never meet the restored rows. */
async function keepsItsVersion(journal: RestoreJournal, client: string): Promise<boolean> {
  const ctx = journal.ctx.unrouted;
  const id = findRecovery(journal, client);
  if (id === undefined) return true;
  const archive = ctx.deps.state.request.recoveries.get(id)?.archives?.[client];
  const applied = ctx.deps.store.applied(client);
  if (archive === undefined || !applied || ctx.deps.store.attempt(client)?.touched) return false;
  const parsed = await readArchive(requireArchiveTools(ctx.deps).archives, archive).catch(ignoreFault);
  return parsed !== null && isDeployedVersion(ctx, applied, parsed.manifest);
}
