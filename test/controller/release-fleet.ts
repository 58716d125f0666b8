// A controller with two stacks, `shop` and `staging`, that share one Compose file and one folder.
import { onTestFinished } from 'vitest';
import type { ConfirmedCall } from '../../src/app/call.ts';
import { rollBackStack } from '../../src/app/deployments/rollback.ts';
import { createSpecSection } from '../../src/operations/pull-requests/spec-section.ts';
import { createRestoredHold } from '../../src/operations/reconcile/request-holds.ts';
import { READY } from './node-fleet.ts';
import { NotifyFleet } from './notifications/notify-fleet.ts';

export type Files = Readonly<Record<string, string>>;

export const ROLLED_BACK = 'False RolledBack';
export const CRASH = 'echo key is missing; exit 1';
export const STACK = 'apiVersion: windlass/v1\nkind: Stack\n';

export const env = ({ release = 1, db = 1, command = 'sleep 99999' } = {}): string =>
  `RELEASE=${release}\nDB=${db}\nCOMMAND="${command}"\n`;

export const sharedCompose = ({ debug = 1, migrate = 1 } = {}): string => `services:
  app: { image: "windlass-test/busybox:1", command: [sh, -c, "\${COMMAND}"], environment: { RELEASE: "\${RELEASE}" } }
  db: { image: "windlass-test/web:1", environment: { VERSION: "\${DB}" } }
  debug: { image: "windlass-test/web:1", profiles: [staging], environment: { LEVEL: "${debug}" } }
  migrate: { image: "windlass-test/busybox:1", profiles: [jobs], environment: { STEP: "${migrate}" } }
`;

export const STAGING = `${STACK}files: [../shop/compose.yaml]\nenvFiles: [../shop/staging.env]\nprofiles: [staging]\n`;

export class ReleaseFleet extends NotifyFleet {
  readonly receiver = this.addReceiver('all');
  readonly #describe = createSpecSection();
  #files: Files = {};

  static async install(): Promise<ReleaseFleet> {
    const fleet = new ReleaseFleet();
    onTestFinished(() => fleet.dispose());
    fleet.push({
      'shop/compose.yaml': sharedCompose(),
      'shop/stack.yaml': `${STACK}envFiles: [prod.env]\nonFailure: rollback\nhooks: { pre_update: [{ job: migrate }] }\n`,
      'shop/migrate.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: migrate\nscript: "true"\n',
      'shop/prod.env': env(),
      'shop/staging.env': env(),
      'stacks/staging.yaml': STAGING,
    });
    await fleet.start();
    await fleet.until({ shop: READY, staging: READY });
    return fleet;
  }

  override push(files: Files): string {
    this.#files = { ...this.#files, ...files };
    return super.push(files);
  }

  /** Changes production's variables, and waits for this state. */
  async release(values: Parameters<typeof env>[0], state: string): Promise<string> {
    const commit = this.push({ 'shop/prod.env': env(values) });
    await this.until({ shop: state });
    return commit;
  }

  /** Stores the hold in the form in which every release has. */
  async holdAsRestored(): Promise<void> {
    const { ctx, source, deps, clock } = this.sim;
    const whileDeclared = (await ctx.reader.read(await source.fetch())).fleet.stacks.get('shop')!.sourceDigest;
    deps.store.putHold('shop', { ...createRestoredHold('archive', clock.nowMs()), whileDeclared });
  }

  async rollBack(hold = false): Promise<void> {
    const { signal } = new AbortController();
    const call: ConfirmedCall<unknown> = {
      signal,
      stop: signal,
      trigger: 'cli',
      user: 'anna',
      note() {},
      onPreview() {},
      async confirm() {},
    };
    await this.sim.run(rollBackStack(this.sim.ctx, { stack: 'shop', hold }, call));
    await this.until({ shop: ROLLED_BACK });
  }

  /** Commits beside the tracked branch. */
  propose(files: Files) {
    const { source } = this.sim;
    const base = source.head ?? '';
    const head = source.push(files);
    source.push(Object.fromEntries(Object.keys(files).map((path) => [path, this.#files[path] ?? null])));
    source.head = base;
    return { base, head, changedPaths: Object.keys(files) };
  }

  async report(pull: ReturnType<ReleaseFleet['propose']>, mergeCommit: string | null = null) {
    const { ctx, source } = this.sim;
    const snapshot = await ctx.reader.read(await source.fetch());
    return this.#describe({ ...pull, ctx, source, snapshot, mergeCommit, signal: new AbortController().signal });
  }

  async waitFor(isDone: () => unknown): Promise<void> {
    for (let waitedMs = 0; !isDone(); waitedMs += 500) {
      if (waitedMs > 120_000) throw new Error(JSON.stringify([this.readReady('shop'), this.receiver.take()]));
      await this.wait(500);
    }
  }

  async waitForMessage(title: string) {
    const find = () => this.receiver.delivered.find((message) => message.title === title);
    await this.waitFor(find);
    return find()!;
  }
}
