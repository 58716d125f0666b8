// A rollback lasts until a commit or the operator ends it, whatever happens to the values that are not in git.
import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createFileSecretProvider } from '../../src/adapters/secrets/file.ts';
import { openVault } from '../../src/adapters/vault/embedded.ts';
import { openAgeIdentity } from '../../src/adapters/vault/identity.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { createRestoredHold } from '../../src/operations/reconcile/request-holds.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { everyNth, sweep } from '../sweep.ts';
import { declare, NodeFleet, READY } from './node-fleet.ts';
import { ROLLED_BACK } from './release-fleet.ts';

const AUTOMATIC = 'onFailure: rollback';
const CRASH = { command: ['sh', '-c', 'exit 1'] };
const JOB = 'apiVersion: windlass/v1\nkind: Job\nimage: windlass-test/busybox:1\n';

/** For each kind of value outside git, how the stack and its service refer to it. */
const SOURCES = {
  'fleet secret': { settings: 'vars: { SMTP: "ref+vault://smtp" }' },
  'stack secret': { settings: 'vars: { SMTP: "ref+vault://smtp" }' },
  'secret reference': { settings: 'vars: { SMTP: "ref+file://smtp" }' },
  'host file': { settings: 'envFiles: [HOST/shop.env]' },
  overlay: { settings: '' },
};

class Shop extends NodeFleet {
  readonly #source: keyof typeof SOURCES;
  readonly #vault;

  constructor(source: keyof typeof SOURCES = 'fleet secret') {
    super();
    const { sim } = this;
    this.#source = source;
    for (const folder of ['host', 'overlay/stacks/shop']) mkdirSync(join(sim.dir, folder), { recursive: true });
    sim.useOverlay(source === 'overlay' ? join(sim.dir, 'overlay') : null, [join(sim.dir, 'host')]);
    const redactor = { add() {} };
    const identity = openAgeIdentity({ directory: sim.dir, redactor });
    this.#vault = openVault({ directory: sim.dir, clock: sim.clock, redactor, identity });
    const file = createFileSecretProvider({ directory: join(sim.dir, 'host'), redactor });
    sim.deps = { ...sim.deps, vault: this.#vault, providers: { file } };
    sim.ctx = new OperationContext(sim.deps);
    onTestFinished(async () => {
      await this.stop();
      this.#vault.close();
      sim.dispose();
    });
  }

  async setValue(value: string): Promise<void> {
    const write = (path: string, text: string): void => {
      writeFileSync(join(this.sim.dir, 'next'), text);
      renameSync(join(this.sim.dir, 'next'), join(this.sim.dir, path));
    };
    write('host/smtp', value);
    write('host/shop.env', `SMTP="${value}"\n`);
    write('overlay/stacks/shop/.env', `SMTP="${value}"\n`);
    await this.#vault.put('smtp', this.#source === 'stack secret' ? 'stack/shop' : 'fleet', value);
  }

  declare(release: number, settings = '', app: object = {}, others: object = {}): string {
    const labels = { RELEASE: `${release}`, SMTP: '$SMTP' };
    const services = { app: { image: 'windlass-test/web:1', labels, ...app }, ...others };
    const source = SOURCES[this.#source].settings.replace('HOST', join(this.sim.dir, 'host'));
    return this.push(declare('shop', `${source}\n${settings}`, JSON.stringify({ services })));
  }

  /** Deploys these releases one after another, and returns their commits. */
  async release(releases: number[], settings = ''): Promise<string[]> {
    await this.setValue('first-value');
    const commits: string[] = [];
    for (const release of releases) {
      commits.push(this.declare(release, settings));
      expect(await this.apply()).toMatchObject({ code: 0 });
    }
    return commits;
  }

  run(...args: string[]) {
    return this.sim.run(windlass(this.sim, args));
  }

  apply() {
    return this.run('apply', '--yes');
  }

  async rollBack(...flags: string[]): Promise<void> {
    const { code, err } = await this.run('rollback', 'shop', '--yes', ...flags);
    expect(code, err).toBe(0);
  }

  /** Returns the release and the value that the app's container has. */
  readApp(): string {
    const { RELEASE, SMTP } = this.sim.world.container('shop-app-1').spec.labels;
    return `${RELEASE} ${SMTP}`;
  }

  readApplied(): string | undefined {
    return this.sim.deps.store.applied('shop')?.revision;
  }
}

describe.each(sweep(Object.keys(SOURCES) as (keyof typeof SOURCES)[], ['fleet secret', 'overlay']))(
  'a new value outside git: %s',
  (source) => {
    it.each(sweep(['manual', 'automatic'], everyNth(3)))(
      'goes to the target of the %s rollback, and then to the fix',
      async (kind) => {
        const shop = new Shop(source);
        await shop.release([1], AUTOMATIC);
        shop.declare(2, AUTOMATIC, kind === 'automatic' ? CRASH : {});
        await shop.apply();
        if (kind === 'manual') await shop.rollBack();
        await shop.setValue('second-value');
        expect(await shop.apply()).toMatchObject({ code: 0 });
        expect(shop.readApp()).toBe('1 second-value');
        expect(shop.readState('shop')).toBe(ROLLED_BACK);
        shop.declare(3, AUTOMATIC);
        await shop.apply();
        expect(shop.readApp()).toBe('3 second-value');
        expect(shop.readState('shop')).toBe(READY);
      },
    );

    it.each(
      sweep(
        [
          ['starts no rollback if it fails', false],
          ['ends the rollback that an earlier release recorded for such a value', true],
        ],
        everyNth(3),
      ),
    )('%s', async (_, isRolledBack) => {
      const shop = new Shop(source);
      const { store, state } = shop.sim.deps;
      await shop.setValue('true');
      shop.declare(1, AUTOMATIC, { image: 'windlass-test/busybox:1', command: ['sh', '-c', '$SMTP; sleep 99999'] });
      expect(await shop.apply()).toMatchObject({ code: 0 });
      await shop.setValue('exit 1');
      expect(await shop.apply()).toMatchObject({ code: 1 });
      expect(state.stack.rollbacks.get('shop')).toBeNull();
      const { digest, revision } = store.attempt('shop')!;
      if (isRolledBack)
        state.stack.rollbacks.put('shop', { digest, revision, instead: revision, reason: 'app exited' });
      await shop.setValue('echo fixed');
      await shop.apply();
      expect(shop.readState('shop')).toBe(READY);
    });
  },
);

describe.each(['a freeze', 'a restore'])('a new secret that waits for the end of %s', (cause) => {
  it.each(
    sweep(
      [
        ['kill', 'first-value'],
        ['remove', 'second-value'],
      ] as const,
      everyNth(3),
    ),
  )('does not keep a server down after a %s', async (action, value) => {
    const shop = new Shop();
    const { world, deps } = shop.sim;
    const others = {
      worker: { image: 'windlass-test/web:1', labels: { SMTP: '$SMTP' } },
      migrate: { image: 'windlass-test/busybox:1', command: ['true'], labels: { SMTP: '$SMTP' } },
    };
    const app = { depends_on: { migrate: { condition: 'service_completed_successfully' } } };
    await shop.setValue('first-value');
    shop.declare(1, cause === 'a freeze' ? 'windows: [{ deny: "0 * * * *", duration: 2h }]' : '', app, others);
    expect(await shop.apply()).toMatchObject({ code: 0 });
    if (cause === 'a restore') deps.store.putHold('shop', createRestoredHold('0123456789ab', deps.clock.nowMs()));
    const listOthers = () => ['shop-worker-1', 'shop-migrate-1'].map((name) => world.container(name).id);
    const [applied, before] = [deps.store.applied('shop'), listOthers()];
    await shop.setValue('second-value');
    await shop.start();
    await shop.wait(5_000);
    world[action]('shop-app-1');
    await shop.wait(30_000);
    expect(world.container('shop-app-1').state).toBe('running');
    expect(shop.readApp()).toBe(`1 ${value}`);
    expect(listOthers()).toEqual(before);
    expect(deps.store.applied('shop')).toEqual(applied);
    expect(shop.readReady('shop')?.reason).toBe(cause === 'a freeze' ? 'OutsideWindow' : 'Held');
  });
});

describe('a rollback with a new secret', () => {
  it.each(sweep(['', 'runtime: swarm'], ['']))(
    'outlasts commits that do not change the stack, under a controller: %j',
    async (runtime) => {
      const shop = new Shop();
      const [first] = await shop.release([1, 2], runtime);
      await shop.start();
      await shop.rollBack();
      const before = shop.sim.deps.store.applied('shop')?.desired.digest;
      await shop.setValue('second-value');
      shop.declare(2, `${runtime}\n# a comment`);
      await shop.until({ shop: ROLLED_BACK });
      expect(shop.readApplied()).toBe(first);
      expect(shop.sim.deps.store.applied('shop')?.desired.digest).not.toBe(before);
      shop.declare(3, runtime);
      await shop.until({ shop: READY });
    },
  );

  it('stands if the first release stored it', async () => {
    const shop = new Shop();
    await shop.release([1, 2]);
    await shop.rollBack();
    const { rollbacks } = shop.sim.deps.state.stack;
    const { digest, revision, instead, reason } = rollbacks.get('shop')!;
    rollbacks.put('shop', { digest, revision, instead, reason });
    await shop.setValue('second-value');
    await shop.apply();
    expect(shop.readApp()).toBe('1 second-value');
  });

  it('stands if git was invalid, and returns to the rejected release', async () => {
    const shop = new Shop();
    await shop.release([1, 2]);
    shop.declare(2, 'typo: true');
    await shop.rollBack();
    await shop.setValue('second-value');
    await shop.apply();
    expect(shop.readApp()).toBe('1 second-value');
    shop.declare(2);
    await shop.apply();
    expect(shop.readApp()).toBe('1 second-value');
  });

  it('runs no hook again, and gets past the old one-shot', async () => {
    const shop = new Shop();
    const hooks = 'hooks: { pre_rollback: [{ job: down }], pre_update: [{ job: down }] }';
    const migrate = (tag: number) => ({
      migrate: {
        image: `windlass-test/busybox:${tag}`,
        command: ['sh', '-c', 'exit 0'],
        environment: ['SMTP=$SMTP'],
      },
    });
    await shop.setValue('first-value');
    shop.push({ 'stacks/shop/down.job.yaml': `${JOB.replace('busybox:1', 'busybox:2')}script: "true"\n` });
    for (const release of [1, 2]) {
      shop.declare(
        release,
        hooks,
        { depends_on: { migrate: { condition: 'service_completed_successfully' } } },
        migrate(release),
      );
      await shop.apply();
    }
    shop.sim.world.setBehaviour('windlass-test/busybox:1', { kind: 'exit', code: 1, afterMs: 0 });
    await shop.rollBack();
    shop.sim.world.setBehaviour('windlass-test/busybox:2', { kind: 'exit', code: 1, afterMs: 0 });
    await shop.setValue('second-value');
    const { code, out } = await shop.apply();
    expect(code).toBe(0);
    expect(out).not.toContain('hook');
    expect(shop.readApp()).toBe('1 second-value');
  });

  it('stands if that secret breaks its target', async () => {
    const shop = new Shop();
    await shop.setValue('true');
    for (const release of [1, 2]) {
      shop.declare(release, AUTOMATIC, {
        image: 'windlass-test/busybox:1',
        command: ['sh', '-c', '$SMTP; sleep 99999'],
      });
      await shop.apply();
    }
    await shop.rollBack();
    await shop.setValue('exit 1');
    expect(await shop.apply()).toMatchObject({ code: 1 });
    await shop.setValue('echo fixed');
    await shop.apply();
    expect(shop.readApp()).toBe('1 echo fixed');
    expect(shop.readState('shop')).toBe(ROLLED_BACK);
  });

  it('goes further back the next time', { tags: 'release-only' }, async () => {
    const shop = new Shop();
    await shop.release([1, 2, 3]);
    await shop.rollBack();
    await shop.setValue('second-value');
    await shop.apply();
    await shop.rollBack();
    expect(shop.readApp()).toBe('1 second-value');
  });
});

describe('plan and apply', () => {
  it.each(sweep([false, true], [true]))('name the rollback and the commit that waits: held %s', async (isHeld) => {
    const shop = new Shop();
    const [first = '', second = ''] = await shop.release([1, 2]);
    await shop.rollBack(...(isHeld ? ['--hold'] : []));
    const waiting = isHeld ? shop.declare(3) : second;
    shop.push({ 'README.md': 'another commit' });
    for (const line of ['plan --detailed-exitcode', 'plan -o markdown', 'diff shop', 'apply --yes']) {
      const { code, out } = await shop.run(...line.split(' '));
      expect(code).toBe(0);
      expect(out).toContain(first.slice(0, 7));
      expect(out).toContain(waiting.slice(0, 7));
      expect(out).not.toMatch(/(1|shop:) in sync/);
    }
    const rollback = { to: first, waiting: { id: waiting }, isHeld, hasFix: isHeld };
    expect(JSON.parse((await shop.run('plan', '-o', 'json')).out).stacks).toMatchObject([{ rollback }]);
    expect(JSON.parse((await shop.run('apply', '--yes', '-o', 'json')).out).rollbacks).toMatchObject({
      shop: rollback,
    });
  });
});

describe('the status', () => {
  it.each(
    sweep(
      [
        ['rollback shop --hold --yes', ROLLED_BACK],
        ['suspend shop', 'Unknown Suspended'],
        ['stack stop shop', 'False Stopped'],
      ],
      everyNth(3),
    ),
  )('says that a fix waits after `%s`', async (line, state) => {
    const shop = new Shop();
    await shop.release([1, 2]);
    await shop.start();
    await shop.run(...line.split(' '));
    await shop.until({ shop: state });
    expect(shop.readReady('shop')?.message).not.toContain('waits');
    shop.declare(3);
    await shop.until({ shop: state });
    expect(shop.readReady('shop')?.message).toContain('waits');
  });
});

describe('after a force push', () => {
  it.each(sweep([false, true], [true]))(
    'a rollback works, and stands once the push is accepted: controller %s',
    async (hasController) => {
      const shop = new Shop();
      const [first = ''] = await shop.release([1, 2]);
      if (hasController) await shop.start();
      const tip = shop.sim.source.push({ 'README.md': 'amended' }, [first]);
      await shop.rollBack();
      expect(shop.readApp()).toBe('1 first-value');
      await shop.stop();
      expect(await shop.run('trust', 'accept', tip)).toMatchObject({ code: 0 });
      await shop.setValue('second-value');
      await shop.apply();
      expect(shop.readApp()).toBe('1 second-value');
    },
  );
});

describe('a commit that changes only a job', () => {
  const job = (script: string) => ({ 'stacks/shop/clean.job.yaml': `${JOB}manual: true\nscript: "${script}"\n` });

  it.each(sweep([false, true], [false]))(
    'is undone until the job changes again: controller %s',
    async (hasController) => {
      const shop = new Shop();
      shop.push(job('echo one'));
      const [, second] = await shop.release([1, 2]);
      if (hasController) await shop.start();
      const deploy = async (files: Record<string, string>, state: string): Promise<string> => {
        const commit = shop.push(files);
        if (!hasController) await shop.apply();
        await shop.until({ shop: state });
        return commit;
      };
      await deploy(job('echo two'), READY);
      await shop.rollBack();
      expect(shop.readApplied()).toBe(second);
      await shop.setValue('second-value');
      await deploy({ 'stacks/shop/notes.md': 'no job reads this' }, ROLLED_BACK);
      expect(shop.readApplied()).toBe(second);
      const fix = await deploy(job('echo three'), READY);
      expect(shop.readApplied()).toBe(fix);
      expect(shop.sim.deps.state.stack.rollbacks.get('shop')).toBeNull();
    },
  );

  it('is one step back, unlike a change that no job reads', { tags: 'release-only' }, async () => {
    const shop = new Shop();
    const tools = { tools: { image: 'windlass-test/busybox:1', profiles: ['jobs'] } };
    const text = (script: string) =>
      `apiVersion: windlass/v1\nkind: Job\nservice: tools\nmanual: true\nscript: "${script}"\n`;
    await shop.setValue('first-value');
    const commits: string[] = [];
    for (const [release, script] of [
      [1, 'echo a'],
      [2, 'echo a'],
      [2, 'echo b'],
      [2, 'echo c'],
    ] as const) {
      shop.push({ 'stacks/shop/clean.job.yaml': text(script) });
      shop.declare(release, '', {}, tools);
      await shop.apply();
      shop.declare(release, '# a comment', {}, tools);
      await shop.apply();
      commits.push(shop.readApplied() ?? '');
    }
    for (const expected of commits.slice(0, -1).reverse()) {
      await shop.rollBack();
      expect(shop.readApplied()).toBe(expected);
    }
  });

  it('does not end the rollback of a release', async () => {
    const shop = new Shop();
    shop.push(job('echo one'));
    await shop.release([1, 2]);
    await shop.rollBack();
    shop.push(job('echo two'));
    await shop.apply();
    expect(shop.readApp()).toBe('1 first-value');
  });
});

describe('`stack start`', () => {
  async function rollBackStopped(hasController: boolean, settings = '') {
    const shop = new Shop();
    const commits = await shop.release([1, 2], settings);
    if (hasController) await shop.start();
    await shop.run('stack', 'stop', 'shop');
    await shop.rollBack();
    shop.sim.world.clearCalls();
    return { shop, commits };
  }

  it.each([false, true])('does not start the rejected release: controller %s', async (hasController) => {
    const { shop } = await rollBackStopped(hasController);
    const rejected = shop.sim.world.container('shop-app-1');
    const { startedAtMs } = rejected;
    expect(startedAtMs).toBeGreaterThan(0);
    expect(await shop.run('stack', 'start', 'shop')).toMatchObject({ code: 0 });
    expect(rejected.startedAtMs).toBe(startedAtMs);
    expect(shop.readApp()).toBe('1 first-value');
    expect(shop.sim.world.container('shop-app-1').state).toBe('running');
    await shop.until({ shop: ROLLED_BACK });
  });

  it("starts a Swarm stack at the rollback's target", async () => {
    const { shop, commits } = await rollBackStopped(false, 'runtime: swarm');
    expect(await shop.run('stack', 'start', 'shop')).toMatchObject({ code: 0 });
    expect(shop.readApplied()).toBe(commits[0]);
    expect(shop.sim.deps.store.conditions('shop')).toContainEqual(
      expect.objectContaining({ type: 'Healthy', status: 'True' }),
    );
  });

  it('starts nothing while a suspension keeps the rollback waiting', async () => {
    const { shop } = await rollBackStopped(false);
    await shop.run('suspend', 'shop');
    expect(await shop.run('stack', 'start', 'shop')).toMatchObject({ code: 6 });
    expect(shop.sim.world.mutatingCalls()).toEqual([]);
  });

  it('starts the same containers once the rollback is done', async () => {
    const shop = new Shop();
    await shop.release([1, 2]);
    await shop.rollBack();
    await shop.run('stack', 'stop', 'shop');
    expect(await shop.run('stack', 'start', 'shop')).toMatchObject({ code: 0, out: 'shop-app-1\n' });
  });
});
