// Judges the shop by what its client, its worker and its database have seen, and by what its operator has asked for.
import { isIdle as runsNothing } from '../judges/judge.ts';
import { type Guarantee, Violation, waitFor } from '../judges/violation.ts';
import { findCondition, type StackStatus } from '../system/windlass.ts';
import type { Alert } from './alerts.ts';
import type { Decision, Decisions } from './decisions.ts';
import { OrderTracker, PARTS } from './orders.ts';
import { ATTEMPTS, DATA_KEY, type Defect, getAttemptMark, type Release, SECRET } from './release.ts';
import type { ShopWorld, Version } from './world.ts';

/** A step may build, migrate and start five services twice. This is still far below the deploy's ten minutes. */
const BOUND_MS = 240_000;
/** A rehearsal does the same on a copy first. */
const GATED_BOUND_MS = 480_000;
/** nginx needs a second to find a new container, and the worker two to reconnect. */
const ANSWER_MS = 30_000;
const POLL_MS = 500;

/** These end a deploy before it has migrated the data or replaced the app. */
const EARLY_DEFECTS: readonly (Defect | null)[] = [
  'invalid file',
  'failing build',
  'failing migration',
  'destructive migration',
];

/** What the Ready condition must say while the newest commit is kept out. */
const REASONS: Record<Decision, string> = {
  git: 'OutsideWindow',
  rollback: 'RolledBack',
  'held rollback': 'RolledBack',
  restore: 'Held',
};

const isTrue = (status: StackStatus, type: string): boolean => findCondition(status, type)?.status === 'True';
/** A slow backup that a remedy has cancelled starts again at once, and runs until its step ends it. */
const isIdle = (status: StackStatus): boolean =>
  runsNothing(status.lastRun?.operation === 'backup' ? { ...status, lastRun: null } : status);
const isRolledBack = (status: StackStatus): boolean => findCondition(status, 'Ready')?.reason === 'RolledBack';

/** Whether the docs promise that the old app serves although this release fails. */
const keepsOldApp = ({ defect, isStartFirst }: Release): boolean =>
  EARLY_DEFECTS.includes(defect) || defect === 'failing conversion' || (defect === 'crashing app' && isStartFirst);

export class ShopJudge {
  readonly orders: OrderTracker;
  readonly #world: ShopWorld;
  readonly #decisions: Decisions;
  /** The last time that the stack was Ready: its version, the number of commits, and the highest schema. */
  #last: { readonly version: Version; readonly commits: number; readonly schema: number } | undefined;

  constructor(world: ShopWorld, decisions: Decisions) {
    this.orders = new OrderTracker(world);
    this.#world = world;
    this.#decisions = decisions;
  }

  get lastGood(): Version {
    return this.#last!.version;
  }

  waitForStatus(guarantee: Guarantee, expectation: string, test: (status: StackStatus) => boolean | Promise<boolean>) {
    const probe = async () => {
      const status = await this.#world.readStatus();
      return status && (await test(status)) && status;
    };
    return waitFor(
      guarantee,
      expectation,
      probe,
      this.#world.head.release.safeUpdates ? GATED_BOUND_MS : BOUND_MS,
      POLL_MS,
    );
  }

  /** Requires that the newest commit becomes Ready, and that the shop then works. */
  async expectReady(): Promise<void> {
    const world = this.#world;
    const { commit, release } = world.head;
    await this.waitForStatus('G5', `the stack is Ready at ${commit.slice(0, 7)}`, (status) => {
      const ready = findCondition(status, 'Ready');
      if (ready?.revision !== commit || !isIdle(status)) return false;
      if (isTrue(status, 'Stalled') && commit !== this.#last?.version.commit)
        throw new Violation('G5', `a good commit has stalled: ${ready.message}`);
      if (
        status.lastRehearsal?.revision === commit &&
        status.lastRehearsal.outcome === 'inconclusive' &&
        ready.status === 'True'
      )
        throw new Violation('G5', `a good commit could not be rehearsed: ${status.lastRehearsal.message}`);
      return ready.status === 'True';
    });
    await this.expectService(release);
    await this.#requireNoOldWorker();
    const others = world.versions.slice(this.#last?.commits ?? 0, -1);
    // A commit that is broken or frozen has not run, and a request's commit repeats the release before it.
    const hasRivals = others.some(({ release: other }) => other !== release && !other.defect && !other.isFrozen);
    this.#decisions.recordDeploy(release, !hasRivals);
    this.#last = { version: world.head, commits: world.versions.length, schema: world.findHighest('schema') };
  }

  /** Requires that the version which the operator last asked for serves instead of the newest commit. */
  async expectWanted(): Promise<void> {
    const { client, head } = this.#world;
    const { last, wanted } = this.#decisions;
    const expectation = `version ${wanted.version} serves as ${REASONS[last]}, because the last decision was: ${last}`;
    await this.waitForStatus('G5', expectation, async (status) => {
      // A rollback to what git has after a revert keeps nothing out.
      const isInGit = last.includes('rollback') && head.release.version === wanted.version && isTrue(status, 'Ready');
      const isReported = isInGit || findCondition(status, 'Ready')?.reason === REASONS[last];
      return isReported && (last === 'git' || isIdle(status)) && (await client.readVersion()) === wanted.version;
    });
    await this.expectService(wanted);
  }

  /** Requires whichever of `expectReady` and `expectWanted` the operator's last decision calls for. */
  expectCurrent(): Promise<void> {
    return this.#decisions.last === 'git' && !this.#world.head.release.isFrozen
      ? this.expectReady()
      : this.expectWanted();
  }

  /** Requires that the newest commit comes to rest for this reason, and that the version before it still serves. */
  async expectKeptOut(reason: string): Promise<void> {
    const { client, head } = this.#world;
    const { wanted } = this.#decisions;
    await this.waitForStatus('G5', `the update rests as ${reason}`, async (status) => {
      if ((await client.readVersion()) === head.release.version)
        throw new Violation('G5', `version ${head.release.version} went live, although it should be ${reason}`);
      return findCondition(status, 'Ready')?.reason === reason && isIdle(status) && !status.activities?.length;
    });
    await this.expectService(wanted);
  }

  /** Requires that the newest secret reaches the version which the operator last asked for. */
  async expectSecret(): Promise<void> {
    const world = this.#world;
    const { version } = this.#decisions.wanted;
    for (const service of ['app', 'worker'])
      await this.waitForStatus('G1', `the ${service} gets the new secret`, async () => {
        const answer = await world.runIn(service, `echo $${SECRET} $(cat www/version)`).catch(() => '');
        const [secret, running] = answer.trim().split(' ');
        if (running && Number(running) !== version)
          throw new Violation('G5', `a new secret has brought version ${running} in place of ${version}`);
        return secret === world.secret;
      });
  }

  async expectSeen(commit: string): Promise<void> {
    await this.waitForStatus('G6', `the status is that of ${commit.slice(0, 7)}`, (status) =>
      status.conditions.some(({ revision }) => revision === commit),
    );
  }

  /** Requires that the status, the command's exit code and a new alert all say that the rollback has failed. */
  async expectFailedRollback(exitCode: number, earlierAlerts: number): Promise<void> {
    await this.waitForStatus('G6', 'the status says that the rollback has failed', (status) => {
      const ready = findCondition(status, 'Ready');
      return ready?.status === 'False' && ready.reason === 'RollbackFailed';
    });
    if (exitCode === 0) throw new Violation('G6', 'the command exited with 0, although the rollback has failed');
    await this.#expectAlert('the failed rollback', ({ reason }) => reason === 'RollbackFailed', earlierAlerts);
  }

  /** Waits for the outcome of a revert. If the old migration tool refuses it, the status must name the way out. */
  async isRefusedByOldTool(): Promise<boolean> {
    const { commit } = this.#world.head;
    const status = await this.waitForStatus('G5', 'the revert ends', (now) => {
      const ready = findCondition(now, 'Ready');
      return (
        ready?.revision === commit && (ready.status === 'True' || /^(OneShot|Rehearsal)Failed$/.test(ready.reason))
      );
    });
    if (isTrue(status, 'Ready')) return false;
    const { message } = findCondition(status, 'Ready')!;
    if (!message.includes('windlass rollback')) throw new Violation('G5', `the failed revert has no cure: ${message}`);
    return true;
  }

  /** Requires that this release takes an order through the proxy, has all earlier ones, and runs its worker. */
  async expectService({ version }: Release): Promise<void> {
    const { client } = this.#world;
    const expect = <T>(expectation: string, probe: () => Promise<T | false>): Promise<T> =>
      waitFor<T>('G6', expectation, () => probe().catch(() => null), ANSWER_MS, POLL_MS);
    await expect(`version ${version} answers through the proxy`, async () => (await client.readVersion()) === version);
    await expect('the shop takes an order', () => client.write());
    for (const kind of PARTS) {
      const missing = this.orders.listOwed(
        kind,
        await expect(`the shop lists its ${kind}`, () => client.listMissing(kind)),
      );
      if (missing.length > 0) throw new Violation('G2', `acknowledged ${kind} are gone: ${missing.join(', ')}`);
    }
    await expect('the app has the key of its uploads', () =>
      this.#world.runIn('app', `grep -x "$${DATA_KEY.variable}" ${DATA_KEY.file}`),
    );
    const order = client.acknowledged.at(-1)!;
    await expect('the worker ships the order', async () => (await client.list('shipped')).includes(order));
  }

  /**
   * Requires that the defect of the newest commit is reported and contained. Returns whether the last good version
   * serves. `oldApp` is what `identifyApp` returned before the commit.
   */
  async expectFailure(oldApp: string): Promise<boolean> {
    const { commit, release } = this.#world.head;
    const { defect } = release;
    await this.waitForStatus('G6', `the defect "${defect}" is reported`, (status) => {
      const ready = findCondition(status, 'Ready');
      return ready?.revision === commit && ready.status === 'False' && ready.reason !== 'DependencyNotReady';
    });
    if (release.safeUpdates && defect !== 'invalid file') {
      await this.#expectHeld(oldApp);
      return true;
    }
    if (defect !== 'invalid file' && defect !== 'failing build') {
      if (release.rollsBack) await this.#expectAutomaticRollback(commit);
      else if (keepsOldApp(release)) await this.#expectStall(release);
      else return false;
    }
    await this.expectService(this.lastGood.release);
    if (keepsOldApp(release) && (await this.identifyApp()) !== oldApp)
      throw new Violation('G5', 'the old app was stopped or replaced, although it should have kept serving');
    return true;
  }

  async expectFailedRehearsal(): Promise<void> {
    const { commit } = this.#world.head;
    const status = await this.waitForStatus('G5', 'the gate decides', (now) => {
      return isTrue(now, 'Stalled') && findCondition(now, 'Stalled')!.revision === commit && isIdle(now);
    });
    const { reason, message } = findCondition(status, 'Stalled')!;
    if (reason !== 'RehearsalFailed') throw new Violation('G6', `the rehearsal did not find the defect: ${message}`);
  }

  /** Returns a text that changes whenever the app is restarted or replaced. */
  async identifyApp(): Promise<string> {
    const app = await this.#world.findContainer('app');
    return app ? `${app.Id} ${(await this.#world.engine.get(`/containers/${app.Id}/json`)).State.StartedAt}` : '';
  }

  /** Requires that the newest commit has not been tried more often than the stack allows. */
  async requireLimitedAttempts(): Promise<void> {
    const { release } = this.#world.head;
    const database = keepsOldApp(release) && (await this.#world.findContainer(release.database));
    const log = database ? await this.#world.engine.readLog(database) : '';
    const { size } = new Set(log.match(new RegExp(`${getAttemptMark(release)}\\w+`, 'g')));
    if (size > ATTEMPTS) throw new Violation('G5', `the ${release.defect} got ${size} attempts, not ${ATTEMPTS}`);
  }

  async #expectAutomaticRollback(commit: string): Promise<void> {
    await this.waitForStatus(
      'G5',
      'the stack is rolled back and healthy',
      (status) => isRolledBack(status) && isIdle(status) && isTrue(status, 'Healthy'),
    );
    await this.#expectAlert(
      'the rollback, with the failed commit and its author',
      (alert) => alert.reason === 'RolledBack' && alert.commit?.id === commit && alert.commit.author.includes('Anna'),
    );
  }

  async #expectAlert(subject: string, test: (alert: Alert) => boolean, skipped = 0): Promise<void> {
    const listAlerts = (): readonly Alert[] => this.#world.alerts.received.slice(skipped);
    await waitFor('G6', `an alert tells of ${subject}`, async () => listAlerts().some(test)).catch(() => {
      throw new Violation('G6', `no alert tells of ${subject}; these have arrived: ${JSON.stringify(listAlerts())}`);
    });
  }

  /** The gate's backup may restart the old app, but nothing may replace it. */
  async #expectHeld(oldApp: string): Promise<void> {
    await this.expectFailedRehearsal();
    await this.expectService(this.lastGood.release);
    if ((await this.identifyApp()).split(' ')[0] !== oldApp.split(' ')[0])
      throw new Violation('G5', 'the old app was replaced, although its update failed the rehearsal');
  }

  async #expectStall({ defect }: Release): Promise<void> {
    await this.waitForStatus('G5', `the retries of the ${defect} end`, async (status) => {
      await this.requireLimitedAttempts();
      return isTrue(status, 'Stalled') && isIdle(status);
    });
  }

  /** A worker that a hook has stopped may meet a newer schema only if the deploy failed after its migration. */
  async #requireNoOldWorker(): Promise<void> {
    const { versions, client } = this.#world;
    const { commits = 0, schema = 0 } = this.#last ?? {};
    const isPromised = versions
      .slice(commits)
      .every(
        ({ release: { migration, defect } }) => migration === 'hook' && (!defect || EARLY_DEFECTS.includes(defect)),
      );
    if (!isPromised) return;
    const old = (await client.readWorkerLog()).find((run) => run.foundSchema > Math.max(schema, run.ownSchema));
    if (old)
      throw new Violation('G4', `version ${old.version} of the worker ran after the migration to ${old.foundSchema}`);
  }
}
