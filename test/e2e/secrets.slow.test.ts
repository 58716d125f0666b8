// Secrets on the real engine, through the CLI. Only a deploy generates them, and only containers see their values.
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { sealSops } from '../adapters/secrets/sops-encoder.ts';
import { containersOf, docker, Fleet, inspect } from './fleet.ts';

const STACK = 'wlt-secrets';
const FROM_ENV = 'from-the-environment-4711';
const FROM_SOPS = 'from-the-repository-4712';
// Contains every character that Compose escapes.
const MANUAL_VALUE = 'set-by-a-person &<>\u2028\u2029$x"\'\\ é';

describe('a stack with secrets', () => {
  let fleet: Fleet;
  const plan = (): string => join(fleet.dir, 'plan.json');
  const vaultFiles = (): readonly string[] =>
    ['vault.db', 'age.key'].filter((name) => existsSync(join(fleet.state, name)));
  const environment = (): Record<string, string> => {
    const { [`${STACK}-app-1`]: id = '' } = containersOf(STACK);
    const { Env } = inspect(id)['Config'] as { Env: readonly string[] };
    return Object.fromEntries(Env.map((line) => line.split(/=(.*)/s).slice(0, 2) as [string, string]));
  };
  const readSecretFile = (): string => docker('exec', `${STACK}-reader-1`, 'cat', '/run/secrets/password');
  /** Lists the files in the state directory that contain `value` as plaintext. */
  const findOnDisk = (value: string): readonly string[] =>
    readdirSync(fleet.state, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name))
      .filter((file) => readFileSync(file).includes(value));

  beforeAll(async () => {
    fleet = new Fleet();
    fleet.owns(STACK);
    fleet.removeLeftovers();
    process.env['WINDLASS_SECRET_TOKEN'] = FROM_ENV;
    fleet.push({
      [`stacks/${STACK}/stack.yaml`]: `apiVersion: windlass/v1
kind: Stack
vars: { PASSWORD: "@secret(40,alnum)!", TOKEN: "ref+env://WINDLASS_SECRET_TOKEN" }
`,
      [`stacks/${STACK}/compose.yaml`]: `services:
  app:
    image: windlass-test/busybox:1
    command: sleep 1d
    network_mode: none
    stop_grace_period: 0s
    environment: { PASSWORD: $PASSWORD, TOKEN: $TOKEN }
  reader:
    image: windlass-test/busybox:1
    command: sleep 1d
    network_mode: none
    stop_grace_period: 0s
    secrets: [password]
secrets: { password: { environment: PASSWORD } }
`,
    });
  });
  afterAll(async () => {
    delete process.env['WINDLASS_SECRET_TOKEN'];
    await fleet.dispose();
  });

  it('is planned, rendered, validated and compared without a vault and without a key', async () => {
    const planned = await fleet.windlass('plan', '--steps', '--out', plan());
    expect(planned.code, planned.err).toBe(0);
    expect(planned.out).toMatch(/mint-secrets .*PASSWORD of stack\/wlt-secrets/);
    for (const verb of [['validate'], ['render', STACK], ['diff', STACK], ['get']]) {
      const { out, err } = await fleet.windlass(...verb);
      expect(out + err).not.toMatch(/WLREF|from-the/);
    }
    expect(vaultFiles()).toEqual([]);
  });

  it('is deployed from a plan saved before its secrets were generated, and the next plan is empty', async () => {
    const applied = await fleet.windlass('apply', plan(), '--yes');
    expect(applied.code, applied.err).toBe(0);
    expect(vaultFiles()).toEqual(['vault.db', 'age.key']);
    const shown = await fleet.windlass('vault', 'get', 'PASSWORD', '--scope', `stack/${STACK}`, '--reveal');
    const password = shown.out.trimEnd();
    expect(password).toMatch(/^[A-Za-z0-9]{40}$/);
    expect(environment()).toMatchObject({ PASSWORD: password, TOKEN: FROM_ENV });
    expect(readSecretFile()).toBe(password);
    expect((await fleet.windlass('plan', '--detailed-exitcode')).code).toBe(0);
    expect(applied.out + applied.err).not.toMatch(new RegExp(`${password}|${FROM_ENV}`));
    expect([...findOnDisk(password), ...findOnDisk(FROM_ENV)]).toEqual([]);
  });

  it('is redeployed when the operator sets a new value, which is never printed or stored as plaintext', async () => {
    const file = join(fleet.dir, 'value');
    writeFileSync(file, `${MANUAL_VALUE}\n`);
    const set = await fleet.windlass('vault', 'set', 'PASSWORD', '--scope', `stack/${STACK}`, '--from-file', file);
    expect(set.code, set.err).toBe(0);
    const planned = await fleet.windlass('plan', '--detailed-exitcode');
    expect([planned.code, planned.out]).toEqual([
      2,
      expect.stringMatching(/recreate app[\s\S]*recreate reader .*password/),
    ]);
    const applied = await fleet.windlass('apply', '--yes');
    expect(applied.code, applied.err).toBe(0);
    expect([environment()['PASSWORD'], readSecretFile()]).toEqual([MANUAL_VALUE, MANUAL_VALUE]);
    expect((await fleet.windlass('plan', '--detailed-exitcode')).code).toBe(0);
    expect(set.out + set.err + planned.out + applied.out + applied.err).not.toContain('set-by-a-person');
    for (const value of [MANUAL_VALUE, 'set-by-a-person']) expect(findOnDisk(value)).toEqual([]);
  });

  it('takes a value from a SOPS file of the commit that is deployed', async () => {
    const recipient = (await fleet.windlass('vault', 'key')).out.trim();
    fleet.push({
      'secrets/app.enc.yaml': (await sealSops({ token: FROM_SOPS }, { recipients: [recipient] })).text,
      [`stacks/${STACK}/stack.yaml`]: `apiVersion: windlass/v1
kind: Stack
vars: { PASSWORD: "@secret(40,alnum)!", TOKEN: "ref+sops://secrets/app.enc.yaml#token" }
`,
    });
    const applied = await fleet.windlass('apply', '--yes');
    expect(applied.code, applied.err).toBe(0);
    expect(environment()).toMatchObject({ PASSWORD: MANUAL_VALUE, TOKEN: FROM_SOPS });
    expect((await fleet.windlass('plan', '--detailed-exitcode')).code).toBe(0);
    expect(findOnDisk(FROM_SOPS)).toEqual([]);
    expect(docker('ps', '-aq', '--filter', `label=com.docker.compose.project=${STACK}`).split('\n')).toHaveLength(2);
  });
});
