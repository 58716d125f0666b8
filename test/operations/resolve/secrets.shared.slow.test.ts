// Secrets with the simulated engine and the real vault. Read-only commands generate none; a deploy generates each once.
import { createHash } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { createEnvSecretProvider } from '../../../src/adapters/secrets/env.ts';
import { createFileSecretProvider } from '../../../src/adapters/secrets/file.ts';
import { createSopsSecretProvider } from '../../../src/adapters/secrets/sops.ts';
import { deriveAgeRecipient } from '../../../src/adapters/vault/age.ts';
import { type EmbeddedVault, openVault } from '../../../src/adapters/vault/embedded.ts';
import { openAgeIdentity } from '../../../src/adapters/vault/identity.ts';
import { readBundledApps } from '../../../src/bootstrap/package-files.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { Fault } from '../../../src/core/fault.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import type { Vault } from '../../../src/ports/vault.ts';
import { sealSops } from '../../adapters/secrets/sops-encoder.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const FLEET = resolve(import.meta.dirname, '../../../fixtures/app-fleet');

const fixtures: { sim: SimEnvironment; vault: EmbeddedVault }[] = [];
afterEach(() => {
  for (const { sim, vault } of fixtures.splice(0)) {
    vault.close();
    sim.dispose();
  }
});

interface Fixture {
  readonly sim: SimEnvironment;
  readonly vault: EmbeddedVault;
  /** The models that were passed to `compose up`. */
  readonly models: readonly string[];
  run(line: string): ReturnType<typeof windlass>;
  vaultFiles(): readonly string[];
}

function setUp(
  files: Readonly<Record<string, string>> | null = null,
  wrapVault: (vault: Vault) => Vault = (vault) => vault,
): Fixture {
  const sim = new SimEnvironment();
  const added: string[] = [];
  const redactor = { add: (value: string) => void added.push(value) };
  const identity = openAgeIdentity({ directory: sim.dir, redactor });
  const vault = openVault({ directory: sim.dir, clock: sim.clock, redactor, identity });
  fixtures.push({ sim, vault });
  const { deps: house } = sim;
  for (const image of ['redis:7', 'postgres:15']) sim.world.addImage(`windlass-test/${image}`);
  const models: string[] = [];
  const runtime = {
    ...house.engine,
    up: (input: Parameters<typeof house.engine.up>[0]) => {
      models.push(input.model.text);
      return house.engine.up(input);
    },
  };
  sim.deps = {
    ...house,
    engine: runtime,
    vault: wrapVault(vault),
    settings: { ...house.settings, bundled: readBundledApps() },
  };
  sim.ctx = new OperationContext(sim.deps);
  sim.source.push(files ?? readFolder(FLEET));
  return {
    sim,
    vault,
    models,
    run: (line) =>
      windlass(sim, line.split(' '), {
        redact: (text) => added.reduce((out, secret) => out.replaceAll(secret, '[redacted]'), text),
      }),
    vaultFiles: () => readdirSync(sim.dir).filter((name) => /^vault\.db|^age\.key/.test(name)),
  };
}

function readFolder(folder: string): Record<string, string> {
  const paths = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((path) => /\.[a-z]+$/.test(path));
  return Object.fromEntries(paths.map((path) => [path, readFileSync(join(folder, path), 'utf8')]));
}

const containers = (sim: SimEnvironment): Record<string, string> =>
  Object.fromEntries([...sim.world.engine.containers.values()].map((container) => [container.spec.name, container.id]));

const MINTING = `apiVersion: windlass/v1
kind: Stack
vars: { PASSWORD: "@secret!" }
`;
const SHOP = {
  'stacks/shop/stack.yaml': MINTING,
  'stacks/shop/compose.yaml':
    'services:\n  web:\n    image: windlass-test/busybox:1\n    environment: { PASSWORD: $PASSWORD }\n',
};

describe('a read-only command', () => {
  it.each(['plan', 'plan --steps', 'validate', 'diff pg', 'render pg', 'get'])(
    '%s creates no key, vault or secret',
    async (line) => {
      const { sim, run, vaultFiles, vault } = setUp();
      const { code, err } = await run(line);
      expect([code, err]).toEqual([line.startsWith('diff') ? 2 : 0, expect.any(String)]);
      expect(vaultFiles()).toEqual([]);
      expect(await vault.list()).toEqual([]);
      expect(vaultFiles()).toEqual([]);
      expect(sim.deps.store.resolved('pg')).toBeNull();
      expect(sim.world.mutatingCalls()).toEqual([]);
    },
  );

  it('lists the secrets that a deploy would generate', async () => {
    const { run } = setUp();
    expect((await run('plan --steps')).out).toMatch(/mint-secrets .*password of stack\/pg/);
  });

  it('never prints a secret token', async () => {
    const { run } = setUp(SHOP);
    const { out } = await run('render shop');
    expect(out).toMatch(/PASSWORD: \(secret\)/);
    expect(out).not.toMatch(/WLREF/);
  });
});

describe('resolving without secrets', () => {
  const ELSEWHERE = {
    'stacks/shop/stack.yaml':
      'apiVersion: windlass/v1\nkind: Stack\nvars: { PASSWORD: "ref+vault://smtp", TOKEN: "ref+env://HOME" }\n',
    'stacks/shop/compose.yaml': `services:
  web:
    image: windlass-test/busybox:1
    environment: { PASSWORD: $PASSWORD }
configs:
  one: { content: "token: $TOKEN" }
`,
  };

  it('lets validate and render work without a vault', async () => {
    const { sim, run, vaultFiles } = setUp(ELSEWHERE);
    sim.deps = { ...sim.deps, vault: null };
    expect((await run('validate')).code).toBe(0);
    const { code, out } = await run('render shop');
    expect([code, out]).toEqual([0, expect.stringMatching(/PASSWORD: \(secret\)/)]);
    expect(out).not.toMatch(/WLREF/);
    expect(vaultFiles()).toEqual([]);
  });

  it('caches nothing that a later deploy would use', async () => {
    const { sim, vault, models } = setUp(SHOP);
    const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
    const [stack] = snapshot.fleet.stacks.values();
    if (!stack) throw new Error('no stack');
    const closed = await sim.ctx.resolver.resolve(stack, snapshot, undefined, { closed: true });
    expect(closed.unminted).toHaveLength(1);
    await expect(closed.model()).rejects.toMatchObject({ code: 'VAULT_SECRET_MISSING' });
    await vault.put('PASSWORD', 'stack/shop', 'set before the deploy');
    await sim.apply();
    expect(models.at(-1)).toContain('set before the deploy');
    const again = await sim.ctx.resolver.resolve(stack, snapshot, undefined, { closed: true });
    expect(again.unminted).toEqual([]);
  });
});

describe('a deploy', () => {
  it('generates each secret once, shared by provider and consumer, and the next plan is empty', async () => {
    const { run, vault, vaultFiles, models } = setUp();
    const { code, err } = await run('apply --yes');
    expect([code, err]).toEqual([0, expect.any(String)]);
    expect(vaultFiles()).toContain('age.key');
    const names = (await vault.list()).map(({ scope, key }) => `${scope} ${key}`);
    expect(names).toContain('stack/pg password');
    expect(models.length).toBeGreaterThan(3);
    expect(models.join()).not.toContain('WLREF');
    const { code: second, out } = await run('plan --detailed-exitcode');
    expect([second, out]).toEqual([0, expect.any(String)]);
    expect((await vault.list()).map(({ scope, key }) => `${scope} ${key}`)).toEqual(names);
  });

  it('accepts a plan that was saved before the secrets were generated', async () => {
    const { run, sim, vaultFiles } = setUp();
    const file = join(sim.dir, 'plan.json');
    expect((await run(`plan --out ${file}`)).code).toBe(0);
    expect(vaultFiles()).toEqual([]);
    const { code, err } = await run(`apply --yes ${file}`);
    expect([code, err]).toEqual([0, expect.any(String)]);
    expect((await run('plan --detailed-exitcode')).code).toBe(0);
  });

  it('accepts a saved plan after another process generated one of its secrets', async () => {
    const { run, sim, vault } = setUp(SHOP);
    const file = join(sim.dir, 'plan.json');
    expect((await run(`plan --out ${file}`)).code).toBe(0);
    const value = await vault.mint('PASSWORD', 'stack/shop', { length: 32, alphabet: 'alnum' });
    expect((await run(`apply --yes ${file}`)).code).toBe(0);
    expect(await vault.find('PASSWORD', ['stack/shop'])).toBe(value);
    expect((await run('plan --detailed-exitcode')).code).toBe(0);
  });

  it('never passes a secret token to the engine', async () => {
    const { run, models, vault } = setUp(SHOP);
    await run('apply --yes');
    expect(models).toEqual([expect.stringContaining((await vault.find('PASSWORD', ['stack/shop'])) ?? '?')]);
    expect(models[0]).not.toContain('WLREF');
  });

  it('generates nothing unless it is confirmed', async () => {
    const { run, vaultFiles } = setUp(SHOP);
    expect((await run('apply')).code).toBe(3);
    expect(vaultFiles()).toEqual([]);
  });
});

describe('a value that changes', () => {
  it('changes the desired state and is deployed', async () => {
    const { run, vault } = setUp(SHOP);
    expect((await run('apply --yes')).code).toBe(0);
    await vault.put('PASSWORD', 'stack/shop', 'chosen by a person');
    const { code, out } = await run('plan --detailed-exitcode');
    expect([code, out]).toEqual([2, expect.stringMatching(/recreate web/)]);
    expect(out).not.toContain('chosen by a person');
    expect((await run('apply --yes')).code).toBe(0);
    expect((await run('plan --detailed-exitcode')).code).toBe(0);
  });

  it('is noticed by a process that cached the old value', async () => {
    const { sim, run, vault } = setUp(SHOP);
    await run('apply --yes');
    const before = (await sim.evaluate())[0];
    await vault.put('PASSWORD', 'stack/shop', 'chosen by a person');
    const after = (await sim.evaluate())[0];
    if (before?.kind !== 'evaluated' || after?.kind !== 'evaluated') throw new Error('not evaluated');
    expect(after.resolved.desired.digest).not.toBe(before.resolved.desired.digest);
    expect((await after.resolved.model()).text).toContain('chosen by a person');
  });
});

describe('a value that Compose puts into a container as a file', () => {
  const BY_VALUE = {
    'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nvars: { T: "ref+vault://key" }\n',
  };
  const PLAIN = (value: string) => ({ 'stacks/shop/.env': `T=${value}\n` });
  const shop = (definition: string, rest = '') => ({
    'stacks/shop/compose.yaml': `services:
  peer:
    image: windlass-test/busybox:1
  web:
    image: windlass-test/busybox:1
    ${definition.startsWith('secrets') ? 'secrets' : 'configs'}: [one]
    ${rest}
${definition}
`,
  });
  const CASES = [
    ['a secret by environment', shop('secrets: { one: { environment: T } }'), '/run/secrets/one'],
    ['a config by environment', shop('configs: { one: { environment: T } }'), '/one'],
    ['a config with it inside', shop('configs: { one: { content: "pw=$T" } }'), '/one'],
    [
      'a secret of a service in the network of another',
      shop('secrets: { one: { environment: T } }', 'network_mode: "service:peer"'),
      '/run/secrets/one',
    ],
  ] as const;

  it.each(CASES)('%s from the vault is redeployed when it changes, and never exposed', async (_, compose, target) => {
    const { sim, run, vault, models } = setUp({ ...BY_VALUE, ...compose });
    await vault.put('key', 'stack/shop', 'first value');
    expect((await run('apply --yes')).code).toBe(0);
    expect((await run('plan --detailed-exitcode')).code).toBe(0);
    const before = containers(sim);
    await vault.put('key', 'stack/shop', 'second value');
    const { code, out } = await run('plan --detailed-exitcode');
    expect([code, out]).toEqual([2, expect.stringMatching(/recreate web/)]);
    expect(out).toContain(target);
    expect(out).not.toContain('second value');
    expect((await run('apply --yes')).code).toBe(0);
    const after = containers(sim);
    expect(after['shop-peer-1']).toBe(before['shop-peer-1']);
    expect(after['shop-web-1']).not.toBe(before['shop-web-1']);
    const labels = [...sim.world.engine.containers.values()].map(({ spec }) => JSON.stringify(spec.labels)).join();
    const digests = [...models.join().matchAll(/"dev\.windlass\.content":"([^"]*)"/g)].map(([, digest]) => digest);
    expect(new Set(digests).size).toBe(2);
    for (const value of ['first value', 'second value']) {
      expect(labels).not.toContain(value);
      expect(digests).not.toContain(createHash('sha256').update(value).digest('hex'));
      expect(JSON.stringify(sim.deps.store.resolved('shop'))).not.toContain(value);
    }
    expect((await run('plan --detailed-exitcode')).code).toBe(0);
  });

  it.each(CASES)('%s from a .env is redeployed when only that file changes', async (_, compose, target) => {
    const { sim, run } = setUp({ ...PLAIN('first'), ...compose });
    expect((await run('apply --yes')).code).toBe(0);
    const before = containers(sim);
    sim.source.push(PLAIN('second'));
    const { code, out } = await run('plan --detailed-exitcode');
    expect([code, out]).toEqual([2, expect.stringMatching(/recreate web/)]);
    expect(out).toContain(target);
    expect((await run('apply --yes')).code).toBe(0);
    expect(containers(sim)['shop-web-1']).not.toBe(before['shop-web-1']);
    expect((await run('plan --detailed-exitcode')).code).toBe(0);
  });

  it('a secret environment variable also redeploys a service that shares the network of another', async () => {
    const { run, vault } = setUp({
      ...BY_VALUE,
      'stacks/shop/compose.yaml': `services:
  peer: { image: "windlass-test/busybox:1" }
  web: { image: "windlass-test/busybox:1", network_mode: "service:peer", environment: { PASSWORD: $T } }
`,
    });
    await vault.put('key', 'stack/shop', 'first value');
    expect((await run('apply --yes')).code).toBe(0);
    expect((await run('plan --detailed-exitcode')).code).toBe(0);
    await vault.put('key', 'stack/shop', 'second value');
    expect((await run('plan')).out).toMatch(/recreate web/);
    expect((await run('apply --yes')).code).toBe(0);
    expect((await run('plan --detailed-exitcode')).code).toBe(0);
  });

  it('an unrelated value redeploys nothing', async () => {
    const { sim, run, vault } = setUp({ ...BY_VALUE, ...CASES[0][1] });
    await vault.put('key', 'stack/shop', 'first value');
    expect((await run('apply --yes')).code).toBe(0);
    const before = containers(sim);
    await vault.put('other', 'stack/shop', 'second value');
    sim.source.push({ 'stacks/shop/.env': 'ELSE=1\n' });
    await run('apply --yes');
    expect(containers(sim)).toEqual(before);
  });
});

describe('an unreachable vault', () => {
  it('is reported, and running containers are not touched', async () => {
    let down = false;
    const { sim, run } = setUp(SHOP, (vault) => ({
      ...vault,
      mark: async (key, scopes) => {
        if (down) throw new Fault('VAULT_UNREACHABLE', 'the vault does not answer');
        return vault.mark(key, scopes);
      },
    }));
    await run('apply --yes');
    sim.world.clearCalls();
    down = true;
    const { out, err } = await run('plan');
    expect(out + err).toMatch(/VAULT_UNREACHABLE/);
    expect(sim.world.mutatingCalls()).toEqual([]);
    down = false;
    expect((await run('plan --detailed-exitcode')).code).toBe(0);
  });
});

describe('secrets from env, file and SOPS references', () => {
  const COMPOSE = {
    'stacks/shop/compose.yaml':
      'services:\n  web:\n    image: windlass-test/busybox:1\n    environment: { PASSWORD: $PASSWORD }\n',
  };
  const stackWith = (ref: string) => ({
    ...COMPOSE,
    'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nvars: { PASSWORD: "${ref}" }\n`,
  });

  /** Adds the real secret providers to the simulation. */
  function withProviders(files: Record<string, string>, env: Record<string, string> = {}) {
    const fixture = setUp(files);
    const { sim } = fixture;
    const redactor = { add: () => {} };
    const identity = openAgeIdentity({ directory: sim.dir, redactor });
    mkdirSync(join(sim.dir, 'secrets'));
    sim.deps = {
      ...sim.deps,
      providers: {
        env: createEnvSecretProvider({ env, allowed: [], redactor }),
        file: createFileSecretProvider({ directory: join(sim.dir, 'secrets'), redactor }),
        sops: createSopsSecretProvider({
          blob: (oid, maxBytes) => sim.source.blob(oid, maxBytes),
          identity: () => identity.read(),
          env: {},
          redactor,
        }),
      },
    };
    sim.ctx = new OperationContext(sim.deps);
    return { ...fixture, identity };
  }

  it('a variable of the controller reaches the container, and its change is deployed', async () => {
    const env = { WINDLASS_SECRET_SMTP: 'first value' };
    const { run, models } = withProviders(stackWith('ref+env://WINDLASS_SECRET_SMTP'), env);
    expect((await run('apply --yes')).code).toBe(0);
    expect(models.at(-1)).toContain('first value');
    expect((await run('plan --detailed-exitcode')).code).toBe(0);
    env.WINDLASS_SECRET_SMTP = 'second value';
    expect((await run('apply --yes')).code).toBe(0);
    expect(models.at(-1)).toContain('second value');
  });

  it('a variable that is not allowed fails only its own stack, with help', async () => {
    const { run, sim } = withProviders(
      {
        ...stackWith('ref+env://HOME'),
        'stacks/blog/compose.yaml': COMPOSE['stacks/shop/compose.yaml'].replace(' $PASSWORD', ' x'),
      },
      { HOME: '/root' },
    );
    const { code, out, err } = await run('apply --yes');
    expect([code, out + err]).toEqual([1, expect.stringMatching(/SECRET_REFUSED[\s\S]*WINDLASS_SECRET_HOME/)]);
    expect([...sim.world.engine.containers.values()].map((container) => container.spec.name)).toEqual(['blog-web-1']);
  });

  it('a file of the controller reaches the container, and its change is deployed', async () => {
    const { run, models, sim } = withProviders(stackWith('ref+file://smtp'));
    const { out } = await run('plan');
    expect(out).toMatch(/\bSECRET_MISSING[\s\S]*ref\+file:\/\/smtp/);
    // The help must point to the reference, because a file secret cannot be set in the vault.
    expect(out).toMatch(/help.*reference/);
    expect(out).not.toMatch(/vault set/);
    writeFileSync(join(sim.dir, 'secrets/smtp'), 'first value\n');
    expect((await run('apply --yes')).code).toBe(0);
    expect(models.at(-1)).toContain('first value"');
    writeFileSync(join(sim.dir, 'secrets/smtp'), 'second value\n');
    expect((await run('plan --detailed-exitcode')).code).toBe(2);
  });

  it('a SOPS value comes from the commit that is evaluated', async () => {
    const { run, models, sim, identity } = withProviders(stackWith('ref+sops://secrets/shop.yaml#smtp'));
    const recipients = [await deriveAgeRecipient(await identity.readOrCreate())];
    const push = async (smtp: string) =>
      sim.source.push({ 'secrets/shop.yaml': (await sealSops({ smtp }, { recipients })).text });
    await push('first value');
    expect((await run('apply --yes')).code).toBe(0);
    expect(models.at(-1)).toContain('first value');
    await push('second value');
    const { code, out } = await run('plan --detailed-exitcode');
    expect([code, out]).toEqual([2, expect.stringMatching(/recreate web/)]);
    expect((await run('apply --yes')).code).toBe(0);
    expect(models.at(-1)).toContain('second value');
    expect((await run('plan --detailed-exitcode')).code).toBe(0);
  });
});

describe('the controller', () => {
  it('marks a stack Unknown while the vault is unreachable, changes nothing, and recovers', async () => {
    let down = false;
    const { sim } = setUp(SHOP, (vault) => ({
      ...vault,
      mark: async (key, scopes) => {
        if (down) throw new Fault('VAULT_UNREACHABLE', 'the vault does not answer');
        return vault.mark(key, scopes);
      },
    }));
    const controller = new Controller({ deps: sim.deps, pollMs: 60_000, intervalMs: 5_000, log: () => {} });
    const ready = () => sim.deps.store.conditions('shop').find((condition) => condition.type === 'Ready');
    const until = async (status: string) => {
      for (let step = 0; step < 400 && ready()?.status !== status; step++) await sim.run(sim.clock.sleep(500));
      return ready();
    };
    await sim.run(controller.start());
    expect(await until('True')).toMatchObject({ status: 'True' });
    sim.world.clearCalls();
    down = true;
    expect(await until('Unknown')).toMatchObject({ status: 'Unknown', message: expect.stringMatching(/vault/) });
    await sim.run(sim.clock.sleep(60_000));
    expect(sim.world.mutatingCalls()).toEqual([]);
    down = false;
    expect(await until('True')).toMatchObject({ status: 'True' });
    expect(sim.world.mutatingCalls()).toEqual([]);
    await sim.run(controller.stop());
  });

  it('does not roll back when the vault cannot generate a secret', async () => {
    let down = false;
    const { sim } = setUp(
      {
        ...SHOP,
        'stacks/shop/stack.yaml':
          'apiVersion: windlass/v1\nkind: Stack\nonFailure: rollback\nvars: { PASSWORD: plain }\n',
      },
      (vault) => ({
        ...vault,
        mint: async (key, scope, policy) => {
          if (down) throw new Fault('VAULT_UNREACHABLE', 'the vault does not answer');
          return vault.mint(key, scope, policy);
        },
      }),
    );
    const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 5_000, log: () => {} });
    const ready = () => sim.deps.store.conditions('shop').find((condition) => condition.type === 'Ready');
    const until = async (status: string, revision: string) => {
      const isReached = () =>
        ready()?.status === status && ready()?.revision === revision && ready()?.reason !== 'Progressing';
      for (let step = 0; step < 400 && !isReached(); step++) await sim.run(sim.clock.sleep(500));
      return ready();
    };
    await sim.run(controller.start());
    expect(await until('True', sim.source.head ?? '')).toMatchObject({ status: 'True' });
    down = true;
    sim.world.clearCalls();
    const next = sim.source.push({ 'stacks/shop/stack.yaml': MINTING });
    expect(await until('Unknown', next)).toMatchObject({ status: 'Unknown', message: expect.stringMatching(/vault/) });
    await sim.run(sim.clock.sleep(30_000));
    expect(sim.deps.store.value('refused/shop')).toBeUndefined();
    expect(sim.world.mutatingCalls()).toEqual([]);
    down = false;
    expect(await until('True', next)).toMatchObject({ status: 'True', revision: next });
    await sim.run(controller.stop());
  });
});
