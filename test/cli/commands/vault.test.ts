// Tests the vault commands against the real embedded vault, including that they never leak a secret.
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { afterEach, describe, expect, it } from 'vitest';
import { Redactor } from '../../../src/adapters/process/redact.ts';
import { createAgeEnvelope } from '../../../src/adapters/vault/age.ts';
import { type EmbeddedVault, openVault } from '../../../src/adapters/vault/embedded.ts';
import { openAgeIdentity } from '../../../src/adapters/vault/identity.ts';
import { readHidden } from '../../../src/cli/hidden-input.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import type { Scope } from '../../../src/ports/vault.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { type TerminalOptions, windlass } from '../fake-terminal.ts';

const SECRET = 'correct-horse-battery';

const open: { sim: SimEnvironment; vault: EmbeddedVault }[] = [];
afterEach(() => {
  for (const { sim, vault } of open.splice(0)) {
    vault.close();
    sim.dispose();
  }
});

interface Fixture {
  readonly dir: string;
  readonly vault: EmbeddedVault;
  readonly sim: SimEnvironment;
  run(line: string, options?: TerminalOptions): ReturnType<typeof windlass>;
}

function setUp(): Fixture {
  const sim = new SimEnvironment();
  const redactor = new Redactor();
  const identity = openAgeIdentity({ directory: sim.dir, redactor });
  const vault = openVault({ directory: sim.dir, clock: sim.clock, redactor, identity });
  open.push({ sim, vault });
  sim.deps = { ...sim.deps, vault, envelope: createAgeEnvelope(identity) };
  sim.ctx = new OperationContext(sim.deps);
  return {
    dir: sim.dir,
    vault,
    sim,
    run: (line, options) => windlass(sim, line.split(' '), { redact: (text) => redactor.redact(text), ...options }),
  };
}

describe('vault set without a scope', () => {
  /** Gives shop its own value of `password`, and declares the stacks with these references to it. */
  async function declare(references: Readonly<Record<string, string>>, scope: Scope = 'stack/shop'): Promise<Fixture> {
    const fixture = setUp();
    const files = Object.entries(references).flatMap(([name, password]) => [
      [`${name}/compose.yaml`, 'services: { web: { image: "windlass-test/web:1" } }'],
      [
        `${name}/stack.yaml`,
        JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Stack', group: name, vars: { password } }),
      ],
    ]);
    fixture.sim.source.push(Object.fromEntries(files));
    await fixture.sim.source.fetch();
    await fixture.vault.put('password', scope, 'its-own-value');
    return fixture;
  }

  it.each<[string, Scope]>([
    ['@secret!', 'stack/shop'],
    ['ref+vault://password', 'stack/shop'],
    ['ref+vault://password', 'group/shop'],
  ])('is refused if the only %s finds a value in %s', async (shop, scope) => {
    const { run, vault } = await declare({ shop }, scope);
    const { code, err } = await run('vault set password', { input: SECRET });
    expect(code).not.toBe(0);
    expect(err).toContain(`--scope ${scope}`);
    expect(await vault.find('password', ['fleet'])).toBeNull();
    expect((await run('vault set password --scope fleet', { input: SECRET })).code).toBe(0);
  });

  it('names the stacks that keep their own value if another waits for that of the fleet', async () => {
    const { run, vault } = await declare({ shop: '@secret!', blog: 'ref+vault://password' });
    expect(JSON.parse((await run('vault set password -o json', { input: SECRET })).out).keptBy).toEqual(['shop']);
    expect(await vault.find('password', ['fleet'])).toBe(SECRET);
  });

  it('is not refused for the value of a stack that is gone', async () => {
    const { run } = await declare({ blog: 'plain' });
    expect((await run('vault set password', { input: SECRET })).code).toBe(0);
  });
});

describe('vault set', () => {
  it.each([
    ['from a pipe', SECRET],
    ['without a trailing LF', `${SECRET}\n`],
    ['without a trailing CRLF', `${SECRET}\r\n`],
  ])('takes a value %s', async (_, input) => {
    const { run, vault } = setUp();
    const { code, out, err } = await run('vault set smtp --scope stack/shop', { input });
    expect([code, out, err]).toEqual([0, '', expect.stringMatching(/created .*smtp.*stack\/shop/)]);
    expect(await vault.find('smtp', ['stack/shop'])).toBe(SECRET);
  });

  it('reads a file exactly, except for its last newline', async () => {
    const { run, vault, dir } = setUp();
    const file = join(dir, 'key.pem');
    writeFileSync(file, '-----BEGIN KEY-----\n  ünd\n-----END KEY-----\n\n');
    expect((await run(`vault set tls --from-file ${file}`)).code).toBe(0);
    expect(await vault.find('tls', ['fleet'])).toBe('-----BEGIN KEY-----\n  ünd\n-----END KEY-----\n');
  });

  it('prompts on a terminal without echoing the value', async () => {
    const { run, vault } = setUp();
    const { code, out, err } = await run('vault set smtp', { tty: true, answer: SECRET });
    expect([code, out]).toEqual([0, '']);
    expect(err).toMatch(/Value of smtp \(not shown\): \n/);
    expect(err).not.toContain(SECRET);
    expect(await vault.find('smtp', ['fleet'])).toBe(SECRET);
  });

  it('rejects a value on the command line without printing it', async () => {
    const { run, vault } = setUp();
    const { code, out, err } = await run(`vault set smtp ${SECRET}`);
    expect([code, err]).toEqual([3, expect.stringMatching(/command line[\s\S]*--from-file/)]);
    expect(out + err).not.toContain(SECRET);
    expect(await vault.list()).toEqual([]);
  });

  it.each([
    ['an empty value', '', /empty/],
    ['a value that is only a newline', '\n', /empty/],
    ['a value above 64 KiB', 'x'.repeat(70_000), /larger than/],
  ])('refuses %s and keeps the old one', async (_, input, expected) => {
    const { run, vault } = setUp();
    await vault.put('smtp', 'fleet', 'before');
    const { code, err } = await run('vault set smtp', { input });
    expect([code, err]).toEqual([3, expect.stringMatching(expected)]);
    expect(await vault.find('smtp', ['fleet'])).toBe('before');
  });

  it('rejects invalid UTF-8', async () => {
    const { run, dir } = setUp();
    writeFileSync(join(dir, 'raw'), Buffer.from([0xff, 0xfe, 0x00]));
    const { code, err } = await run(`vault set smtp --from-file ${join(dir, 'raw')}`);
    expect([code, err]).toEqual([3, expect.stringMatching(/UTF-8[\s\S]*base64/)]);
  });

  it('rejects a missing file and an invalid scope', async () => {
    const { run } = setUp();
    expect((await run('vault set smtp --from-file /nowhere/at/all')).code).toBe(3);
    expect(await run('vault set smtp --scope shop', { input: SECRET })).toMatchObject({
      code: 3,
      err: expect.stringMatching(/stack\/NAME, group\/NAME or fleet, not shop/),
    });
  });

  it('reports whether the secret was created, updated or unchanged', async () => {
    const { run } = setUp();
    expect(JSON.parse((await run('vault set smtp -o json', { input: 'one one' })).out)).toEqual({
      key: 'smtp',
      scope: 'fleet',
      result: 'made',
    });
    expect((await run('vault set smtp', { input: 'two two' })).err).toMatch(/updated/);
    expect((await run('vault set smtp', { input: 'two two' })).err).toMatch(/already/);
  });

  it('records an event without the value', async () => {
    const { run, sim } = setUp();
    await run('vault set smtp --scope stack/shop', { input: SECRET });
    const [event] = sim.deps.store.events({ stack: 'shop' });
    expect(event).toMatchObject({ reason: 'SecretSet', message: expect.stringMatching(/smtp.*stack\/shop/) });
    expect(JSON.stringify(event)).not.toContain(SECRET);
  });
});

describe('vault get', () => {
  it("shows a secret's age and approximate length, but not its value", async () => {
    const { run, vault, sim } = setUp();
    await vault.put('smtp', 'fleet', SECRET);
    await sim.clock.advance(3 * 3_600_000);
    const { code, out, err } = await run('vault get smtp');
    expect([code, out, err]).toEqual([0, 'secret smtp in fleet: set 3h ago, 16 to 31 characters\n', '']);
    const json = JSON.parse((await run('vault get smtp --scope fleet -o json')).out);
    expect(json).toEqual({
      key: 'smtp',
      scope: 'fleet',
      updatedAtMs: expect.any(Number),
      length: '16 to 31 characters',
    });
  });

  it('with --reveal prints the value and nothing else, though it is redacted everywhere else', async () => {
    const { run, vault, sim } = setUp();
    await vault.put('smtp', 'fleet', SECRET);
    expect(await run('vault get smtp --reveal')).toEqual({ code: 0, out: `${SECRET}\n`, err: '' });
    expect(JSON.parse((await run('vault get smtp --reveal -o json')).out).value).toBe(SECRET);
    expect(sim.deps.store.events({}).map((event) => event.reason)).toContain('SecretRevealed');
  });

  it.each(['vault get smtp', 'vault get smtp --reveal', 'vault rm smtp --scope fleet --yes'])(
    'fails with help for a missing secret: %s',
    async (line) => {
      const { run, dir } = setUp();
      const { code, out, err } = await run(line);
      expect([code, out, err]).toEqual([1, '', expect.stringMatching(/VAULT_SECRET_MISSING[\s\S]*vault set/)]);
      expect(readdirSync(dir)).not.toContain('vault.db');
    },
  );
});

describe('vault list', () => {
  it('lists only names, filters by scope and creates no vault', async () => {
    const { run, vault, dir } = setUp();
    expect(await run('vault list')).toEqual({ code: 0, out: '', err: 'no secrets found\n' });
    expect(JSON.parse((await run('vault list -o json')).out)).toEqual([]);
    expect(readdirSync(dir)).not.toContain('vault.db');
    await vault.put('smtp', 'fleet', SECRET);
    await vault.put('db', 'stack/shop', SECRET);
    const { out } = await run('vault list');
    expect(out).toMatch(/^SCOPE +KEY +SET\nfleet +smtp .*\nstack\/shop +db /);
    expect(out).not.toContain(SECRET);
    expect(JSON.parse((await run('vault list --scope stack/shop -o json')).out)).toHaveLength(1);
  });
});

describe('vault rm', () => {
  it('removes the secret after confirmation', async () => {
    const { run, vault } = setUp();
    await vault.put('smtp', 'fleet', SECRET);
    expect((await run('vault rm smtp --scope fleet --yes -o json')).code).toBe(0);
    expect(await vault.list()).toEqual([]);
  });

  it('removes nothing without confirmation', async () => {
    const { run, vault } = setUp();
    await vault.put('smtp', 'fleet', SECRET);
    expect((await run('vault rm smtp --scope fleet')).code).toBe(3);
    expect((await run('vault rm smtp --scope fleet', { tty: true, answer: 'n' })).code).toBe(4);
    expect((await run('vault rm smtp --yes')).err).toMatch(/--scope is missing/);
    expect(await vault.list()).toHaveLength(1);
  });
});

describe('vault export and import', () => {
  it('transfer all secrets to another vault in encrypted form', async () => {
    const origin = setUp();
    const destination = setUp();
    await origin.vault.put('smtp', 'fleet', SECRET);
    await origin.vault.put('db', 'stack/shop', 'odd "value"\n€');
    const recipient = (await destination.run('vault key')).out.trim();
    expect(recipient).toMatch(/^age1[0-9a-z]{58}$/);
    const { code, out, err } = await origin.run(`vault export --recipient ${recipient}`);
    expect([code, err]).toEqual([0, '2 secrets exported for 1 recipient\n']);
    expect(out).toMatch(/^-----BEGIN AGE ENCRYPTED FILE-----\n[\s\S]*-----END AGE ENCRYPTED FILE-----\n$/);
    const file = join(destination.dir, 'in.age');
    writeFileSync(file, out);
    const imported = await destination.run(`vault import ${file} -o json`);
    expect([imported.code, JSON.parse(imported.out).made]).toEqual([
      0,
      expect.arrayContaining([{ key: 'db', scope: 'stack/shop' }]),
    ]);
    expect(await destination.vault.find('db', ['stack/shop'])).toBe('odd "value"\n€');
    expect(JSON.parse((await destination.run(`vault import ${file} -o json`)).out)).toMatchObject({
      made: [],
      changed: [],
      kept: [],
    });
  });

  it('replace a different value only with --overwrite', async () => {
    const { run, vault, dir } = setUp();
    await vault.put('smtp', 'fleet', SECRET);
    const recipient = (await run('vault key')).out.trim();
    const file = join(dir, 'out.age');
    expect((await run(`vault export --recipient ${recipient} --out ${file}`)).code).toBe(0);
    expect(statSync(file).mode & 0o777).toBe(0o600);
    expect(readFileSync(file, 'utf8')).not.toContain(SECRET);
    await vault.put('smtp', 'fleet', 'newer value');
    const { code, err } = await run(`vault import ${file}`);
    expect([code, err]).toEqual([1, expect.stringMatching(/kept .*smtp.*fleet[\s\S]*--overwrite/)]);
    expect(await vault.find('smtp', ['fleet'])).toBe('newer value');
    expect((await run(`vault import ${file} --overwrite`)).code).toBe(0);
    expect(await vault.find('smtp', ['fleet'])).toBe(SECRET);
  });

  it('work with a personal age key', async () => {
    const { run, vault, dir } = setUp();
    const identity = await generateX25519Identity();
    await vault.put('smtp', 'fleet', SECRET);
    const { out } = await run(`vault export --recipient ${await identityToRecipient(identity)}`);
    const [file, key] = [join(dir, 'out.age'), join(dir, 'mine.key')];
    writeFileSync(file, out);
    writeFileSync(key, `# mine\n${identity}\n`);
    await vault.remove('smtp', 'fleet');
    expect((await run(`vault import ${file}`)).err).toMatch(/VAULT_KEY_WRONG/);
    expect((await run(`vault import ${file} --identity ${key}`)).code).toBe(0);
    expect(await vault.find('smtp', ['fleet'])).toBe(SECRET);
  });

  it('overwrite no file and require a valid recipient', async () => {
    const { run, dir } = setUp();
    const file = join(dir, 'there');
    writeFileSync(file, 'mine');
    const recipient = (await run('vault key')).out.trim();
    expect((await run(`vault export --recipient ${recipient} --out ${file}`)).err).toMatch(/already exists/);
    expect(readFileSync(file, 'utf8')).toBe('mine');
    expect((await run('vault export')).err).toMatch(/--recipient is missing/);
    const secret = await generateX25519Identity();
    const wrong = await run(`vault export --recipient ${secret}`);
    expect([wrong.code, wrong.err]).toEqual([3, expect.stringMatching(/not a secret key/)]);
    expect(wrong.err).not.toContain(secret);
    expect((await run(`vault export --recipient age1${'q'.repeat(58)}`)).code).toBe(1);
  });

  it.each([
    ['a file that is not age-encrypted', 'hello'],
    ['an empty file', ''],
    ['a truncated age file', '-----BEGIN AGE ENCRYPTED FILE-----\nYWdlLWVuY3J5cHRpb24ub3Jn\n'],
  ])('reject %s and import nothing', async (_, text) => {
    const { run, vault, dir } = setUp();
    await run('vault key');
    writeFileSync(join(dir, 'in'), text);
    expect((await run(`vault import ${join(dir, 'in')}`)).code).toBe(1);
    expect(await vault.list()).toEqual([]);
  });

  it.each([
    ['something else', '{"hello":1}'],
    ['no JSON', SECRET],
    ['null', 'null'],
    ['an empty value', '{"windlass":"vault","version":1,"secrets":[{"key":"a","scope":"fleet","value":""}]}'],
    ['a later version', '{"windlass":"vault","version":2,"secrets":[]}'],
  ])('reject an age file with %s, without printing its content', async (_, text) => {
    const { run, vault, dir, sim } = setUp();
    const { envelope } = sim.deps;
    const recipient = (await run('vault key')).out.trim();
    writeFileSync(join(dir, 'in'), (await envelope?.seal([recipient], text)) ?? '');
    const { code, out, err } = await run(`vault import ${join(dir, 'in')}`);
    expect([code, err]).toEqual([1, expect.stringMatching(/SECRET_REFUSED/)]);
    expect(out + err).not.toContain(SECRET);
    expect(await vault.list()).toEqual([]);
  });
});

describe('vault key', () => {
  it('generates the key once and prints only the public key', async () => {
    const { run, dir } = setUp();
    const first = await run('vault key');
    expect(JSON.parse((await run('vault key -o json')).out).recipient).toBe(first.out.trim());
    expect(readFileSync(join(dir, 'age.key'), 'utf8')).toContain(first.out.trim());
    expect(first.out).not.toContain('SECRET');
  });

  it('fails if the key path is a directory', async () => {
    const { run, dir } = setUp();
    rmSync(join(dir, 'age.key'), { force: true });
    mkdirSync(join(dir, 'age.key'));
    expect((await run('vault key')).code).toBe(1);
  });
});

describe('hidden input', () => {
  const typed = async (keys: string, chunks = 1): Promise<string> => {
    const raw: boolean[] = [];
    const input = Object.assign(new PassThrough(), { isTTY: true, setRawMode: (on: boolean) => void raw.push(on) });
    const printed: string[] = [];
    const work = readHidden(input as unknown as NodeJS.ReadStream, (text) => void printed.push(text), {
      question: '? ',
      maxBytes: 100,
      signal: new AbortController().signal,
    });
    const bytes = Buffer.from(keys);
    const size = Math.ceil(bytes.length / chunks);
    for (let offset = 0; offset < bytes.length; offset += size) input.write(bytes.subarray(offset, offset + size));
    try {
      return (await work).toString('utf8');
    } finally {
      expect(raw).toEqual([true, false]);
      expect(printed).toEqual(['? ', '\n']);
    }
  };

  it.each([
    ['ends at Return', 'abc\rdef', 'abc'],
    ['ends at a line feed', 'abc\n', 'abc'],
    ['ends at Ctrl-D', 'abc\u0004', 'abc'],
    ['deletes a character on Backspace', 'abx\u007fc\r', 'abc'],
    ['deletes a whole multi-byte character', 'ab€\u007fc\r', 'abc'],
    ['ignores Backspace at the start', '\u007f\u007fabc\r', 'abc'],
  ])('%s', async (_, keys, value) => {
    expect(await typed(keys)).toBe(value);
    expect(await typed(keys, keys.length)).toBe(value);
  });

  it('is cancelled by Ctrl-C and restores echo', async () => {
    await expect(typed('abc\u0003')).rejects.toMatchObject({ code: 'CANCELLED' });
  });

  it('is bounded', async () => {
    await expect(typed('x'.repeat(200))).rejects.toMatchObject({ code: 'USAGE' });
  });
});
