// Publishes status documents with the real git client, and reads them in a clone.

import { generateKeyPairSync, sign } from 'node:crypto';
import { mkdirSync, mkdtempSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { openSigningKey } from '../../../src/adapters/archive/signing.ts';
import { openClone } from '../../../src/adapters/git/clone/clone.ts';
import { createStatusWriter, type StatusWriterOptions } from '../../../src/adapters/git/status/status-writer.ts';
import { run } from '../../../src/adapters/process/run.ts';
import { addOutcomes } from '../../../src/app/published/check-outcomes.ts';
import { readIdentity, readPublishedStatus } from '../../../src/app/published/read-status.ts';
import {
  getStatusRef,
  MAX_STATUS_BYTES,
  STATUS_STALE_MS,
  type StatusDocument,
  type StatusIdentity,
} from '../../../src/core/published/document.ts';
import type { Dependencies } from '../../../src/operations/dependencies.ts';
import { catchFault, serve } from '../../adapters/git/fixture.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SigningFixture } from '../../cli/signing-fixture.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const people = new SigningFixture();
const laptop = new SimEnvironment();
afterAll(() => {
  people.close();
  laptop.dispose();
});
const { signal } = new AbortController();
const remote = people.file('remote.git');
const NOW = Date.now();
const ARCHIVE = 'a'.repeat(64);
let identity: StatusIdentity | null = null;
let ref = '';
let main = '';

const open = (env: Record<string, string> = {}) =>
  openClone({ folder: people.fleet, run, env: { ...people.env, ...env } });
const read = async (env: Record<string, string> = {}) => readPublishedStatus(await open(env), Date.now());

function createWriter(options: Partial<StatusWriterOptions> = {}) {
  const key = openSigningKey(mkdtempSync(join(people.folder, 'key-')));
  const defaults = { url: remote, scratchDir: people.file('scratch'), run, key: () => key, network: {} };
  return createStatusWriter({ ...defaults, credentials: async () => ({}), ...options });
}
const [controller, attacker] = [createWriter(), createWriter()];

const archive = {
  ...({ kind: 'archive', id: ARCHIVE, stack: 'shop', group: null, purpose: 'backup' } as const),
  ...{ madeAtMs: NOW, sizeBytes: 10, blobs: 1, readAtMs: null, verifiedAtMs: null, damagedAtMs: null },
  ...{ durationMs: 5, replicas: [], wasOf: null, commit: 'c'.repeat(40), reason: 'update' as const },
};

function encode(changes: Partial<Record<keyof StatusDocument, unknown>> = {}): Uint8Array {
  const omitted = { archives: 0, requests: 0, receipts: 0 };
  const content = { commit: main, stacks: ['shop'], archives: [archive], requests: [], receipts: [], problems: [] };
  return Buffer.from(
    JSON.stringify({ format: 1, sequence: 5, publishedAtMs: NOW, identity, omitted, ...content, ...changes }),
  );
}

beforeAll(async () => {
  await people.initTrust();
  expect(
    (await people.runAs('anna', 'request', 'purge', 'shop', '--volumes', 'all', '--reason', 'r', '--id', 'old')).code,
  ).toBe(0);
  main = people.git('rev-parse', 'HEAD');
  people.sh('git', 'clone', '-q', '--bare', people.fleet, remote);
  people.sh('git', '-C', remote, 'config', 'http.receivepack', 'true');
  people.git('remote', 'add', 'origin', remote);
  identity = await readIdentity(await open(), main);
  ref = getStatusRef(identity);
}, 60_000);

beforeEach(() => {
  people.git('switch', '-q', '-C', 'main', main);
  people.tryGit('config', '--remove-section', `windlass.${ref}`);
  people.sh('git', '-C', remote, 'update-ref', '-d', ref);
});

describe('the status ref', () => {
  it('holds one commit without history, and leaves no temporary repository', async () => {
    for (const sequence of [1, 2]) await controller.publish(ref, encode({ sequence }), signal);
    expect(people.sh('git', '-C', remote, 'rev-list', '--count', ref)).toBe('1');
    expect(readdirSync(people.file('scratch'))).toEqual([]);
    expect(await read()).toMatchObject({ kind: 'verified', document: { sequence: 2 } });
  });

  it('takes two pushes at the same time', async () => {
    await Promise.all([1, 2].map((sequence) => controller.publish(ref, encode({ sequence }), signal)));
    expect(await read()).toMatchObject({ kind: 'verified' });
  });

  it('is pushed over HTTP with the write credential, which a probe tests without pushing', async () => {
    const server = await serve(people.folder);
    try {
      server.options = { authorization: `Basic ${Buffer.from('bot:write-token').toString('base64')}` };
      const withPassword = (password: string) =>
        createWriter({ url: `${server.url}/remote.git`, credentials: async () => ({ username: 'bot', password }) });
      expect((await catchFault(withPassword('read-token').probe(ref, signal))).code).toBe('GIT_AUTH');
      await withPassword('write-token').probe(ref, signal);
      expect(await read()).toMatchObject({ reason: 'not-published' });
      await withPassword('write-token').publish(ref, encode(), signal);
      expect(await read()).toMatchObject({ kind: 'verified' });
    } finally {
      await server.close();
    }
  });
});

describe('reading in a clone', () => {
  it('pins the key on first use and refuses another', async () => {
    await controller.publish(ref, encode(), signal);
    expect(await read()).toMatchObject({ isFirstUse: true, isStale: false, key: controller.fingerprint() });
    expect(await read()).toMatchObject({ kind: 'verified', isFirstUse: false });
    await attacker.publish(ref, encode({ sequence: 6 }), signal);
    expect(await read()).toMatchObject({ kind: 'unknown', reason: 'untrusted-key' });
  });

  it('trusts only the key in the environment, even on first use', async () => {
    const env = { WINDLASS_STATUS_KEY: controller.fingerprint() };
    await attacker.publish(ref, encode(), signal);
    expect(await read(env)).toMatchObject({ reason: 'untrusted-key' });
    await controller.publish(ref, encode(), signal);
    expect(await read(env)).toMatchObject({ kind: 'verified', isFirstUse: false });
  });

  it('refuses a document that is older than one already seen', async () => {
    await controller.publish(ref, encode(), signal);
    await read();
    await controller.publish(ref, encode({ sequence: 4 }), signal);
    expect(await read()).toMatchObject({ reason: 'rolled-back' });
  });

  it('remembers the newest document of each trusted key', async () => {
    const env = { WINDLASS_STATUS_KEY: `${controller.fingerprint()},${attacker.fingerprint()}` };
    for (const writer of [controller, attacker]) {
      await writer.publish(ref, encode(), signal);
      expect(await read(env)).toMatchObject({ kind: 'verified' });
    }
    await controller.publish(ref, encode({ sequence: 4 }), signal);
    expect(await read(env)).toMatchObject({ reason: 'rolled-back' });
  });

  it.each([
    ['other-fleet', () => encode({ identity: { ...identity, environment: 'staging' } })],
    ['malformed', () => Buffer.from('{')],
    ['malformed', () => encode({ publishedAtMs: 1e20 })],
    ['malformed', () => encode({ format: 2 })],
    ['oversized', () => new Uint8Array(MAX_STATUS_BYTES + 1)],
  ])('refuses a document as %s, and pins nothing', async (reason, build) => {
    await attacker.publish(ref, build(), signal);
    expect(await read()).toMatchObject({ kind: 'unknown', reason });
    expect(await (await open()).status.listPinnedKeys(ref)).toEqual([]);
  });

  it("refuses a signature that claims the controller's key", async () => {
    mkdirSync(people.file('real'));
    const real = openSigningKey(people.file('real'));
    const { privateKey } = generateKeyPairSync('ed25519');
    const forge = (bytes: Uint8Array) =>
      `windlass-signature-v1 ed25519 ${real.publicKey} ${sign(null, bytes, privateKey).toString('base64')}\n`;
    await createWriter({ key: () => ({ ...real, sign: forge }) }).publish(ref, encode(), signal);
    expect(await read()).toMatchObject({ reason: 'bad-signature' });
  });

  it('marks an old document as stale, and escapes its text', async () => {
    const publishedAtMs = NOW - STATUS_STALE_MS - 1;
    await controller.publish(ref, encode({ publishedAtMs, problems: ['a\u001b[2J\nb'] }), signal);
    expect(await read()).toMatchObject({ isStale: true, document: { problems: ['a\\u{1b}[2J b'] } });
  });
});

describe('commands in a clone', () => {
  const command = (...argv: string[]) =>
    windlass({ deps: laptop.deps, run: (work) => work }, [...argv, '--published', '-o', 'json'], { clone: open });

  it('report an unknown outcome without a document', async () => {
    expect(await command('backups', 'list')).toMatchObject({ code: 1, err: expect.stringContaining('STATUS_UNKNOWN') });
    expect((await command('requests', 'old', '--receipt')).code).toBe(1);
    expect(JSON.parse((await command('requests')).out)).toMatchObject([{ id: 'old', state: 'unknown', status: null }]);
  });

  it('find the archives of a stack on another node by its bare name', async () => {
    const remote = { ...archive, stack: 'shop@attic' };
    await controller.publish(ref, encode({ archives: [remote] }), signal);
    expect(JSON.parse((await command('backups', 'list', 'shop')).out)).toEqual([remote]);
    expect(JSON.parse((await command('backups', 'list', 'shop@cellar')).out)).toEqual([]);
  });

  it('list the published archives on a machine that has state from a trial', async () => {
    const trial = new SimEnvironment();
    onTestFinished(() => trial.dispose());
    trial.deps.state.source.lastSpec.put(trial.deps.source.spec);
    const directory = join(trial.deps.settings.stateDir, 'archives');
    const archives = { directory, store: { list: async () => [] } } as unknown as Dependencies['archives'];
    const list = () =>
      windlass({ deps: { ...trial.deps, archives }, run: (work) => work }, ['backups', 'list', '-o', 'json'], {
        clone: open,
      });
    expect(await list()).toMatchObject({ code: 0, err: expect.stringContaining('--published') });
    await controller.publish(ref, encode({ replicaOnly: null }), signal);
    expect(JSON.parse((await list()).out)).toEqual([archive]);
  });

  it('list the published archives, requests and receipts', async () => {
    const pending = JSON.parse((await command('requests', 'old')).out);
    const receipt = { id: 'old', claimedAtMs: NOW, outcome: 'succeeded' };
    await controller.publish(
      ref,
      encode({ requests: [{ ...pending, state: 'succeeded' }], receipts: [receipt] }),
      signal,
    );
    expect(JSON.parse((await command('backups', 'list', 'shop')).out)).toEqual([archive]);
    expect(JSON.parse((await command('backups', 'list', 'blog')).out)).toEqual([]);
    expect(JSON.parse((await command('requests', 'old')).out)).toMatchObject({
      state: 'succeeded',
      warnings: [],
      status: { publishedAtMs: NOW },
    });
    expect(JSON.parse((await command('requests', 'old', '--receipt')).out)).toEqual(receipt);
  });
});

describe('the requests of `check`', () => {
  const signatures = { missing: 0, mayStillSign: [], asked: 'anna', approved: [], doubts: [] };
  const row = { id: 'old', state: 'refused', reason: 'request-unsigned', detail: '', on: null, ...signatures };

  it('are unknown instead of refused once they are merged', async () => {
    const { requests } = await addOutcomes(await open(), [row, { ...row, on: 'origin/main' }], NOW);
    expect(requests.map(({ state }) => state)).toEqual(['refused', 'unknown']);
  });

  it('are unknown on main itself if they were once signed, but refused on an unmerged commit', async () => {
    const readState = async () =>
      (await addOutcomes(await open(), [{ ...row, detail: 'other-policy' }], NOW)).requests[0]?.state;
    people.git('fetch', '-q', 'origin');
    expect(await readState()).toBe('unknown');
    people.commitFile('unmerged.txt', '');
    expect(await readState()).toBe('refused');
  });

  it('get a warning for an archive that the controller lacks, unless its list is cut short', async () => {
    const fields = { apiVersion: 'windlass/v1', kind: 'Restore', stack: 'shop', archive: 'b'.repeat(64), reason: 'r' };
    const lines = Object.entries({ ...fields, expires: '2099-01-01T00:00:00Z' }).map(
      ([key, value]) => `${key}: "${value}"\n`,
    );
    people.commitFile('requests/new.yaml', lines.join(''));
    const countDoubts = async (archives: number) => {
      await controller.publish(ref, encode({ omitted: { archives, requests: 0, receipts: 0 } }), signal);
      return (await addOutcomes(await open(), [{ ...row, id: 'new' }], NOW)).requests[0]?.doubts.length;
    };
    expect([await countDoubts(0), await countDoubts(1)]).toEqual([1, 0]);
  });
});

describe('statusKeys in the policy', () => {
  it('rule out trust on first use, also while their version lacks signatures', async () => {
    const path = 'trust/policy/v0002.yaml';
    await people.windlass(['trust', 'policy', 'new']);
    people.commitFile(path, `${people.read(path)}statusKeys: ["${controller.fingerprint()}"]\n`);
    await attacker.publish(ref, encode(), signal);
    expect(await read()).toMatchObject({ reason: 'untrusted-key' });
    for (const name of ['anna', 'bert'] as const)
      expect((await people.runAs(name, 'trust', 'policy', 'sign')).code).toBe(0);
    expect(await read()).toMatchObject({ reason: 'untrusted-key' });
    await controller.publish(ref, encode(), signal);
    expect(await read()).toMatchObject({ kind: 'verified', isFirstUse: false });
  });
});
