// The ledger grants each claim at most once, even across crashes, never goes backwards and keeps fleets apart.
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { LEDGER_FILE, openLedger } from '../../../src/adapters/sqlite/ledger.ts';
import type { RequestEvent, RequestSnapshot } from '../../../src/core/request/lifecycle.ts';
import { advanceRequest, createRequestSnapshot } from '../../../src/core/request/transitions.ts';
import type { Claim, Ledger, Receipt } from '../../../src/ports/ledger.ts';

const FLEET = 'fleet-4b1d2c';
let directory: string;
let opened: Ledger[];
let children: ChildProcess[];

beforeEach(() => {
  directory = join(mkdtempSync(join(tmpdir(), 'ledger-')), 'state');
  opened = [];
  children = [];
});
afterEach(() => {
  for (const child of children) if (child.exitCode === null && child.signalCode === null) child.kill('SIGKILL');
  for (const ledger of opened) ledger.close();
  rmSync(join(directory, '..'), { recursive: true });
});

function open(fleet = FLEET): Ledger {
  const ledger = openLedger({ directory, fleet });
  opened.push(ledger);
  return ledger;
}

const subject = (digit: string) => digit.repeat(64);
const createClaim = (id: string, more: Partial<Claim> = {}): Claim => ({
  id,
  subject: subject('a'),
  nonces: [`${id}-1`, `${id}-2`],
  tip: 'b'.repeat(40),
  policy: 'c'.repeat(64),
  plan: null,
  claimedAtMs: 5,
  ...more,
});
const snapshotAfter = (id: string, ...events: readonly RequestEvent[]): RequestSnapshot =>
  advanceRequest(createRequestSnapshot(id, subject('a'), 1), events, { atMs: 2, reason: 'authorised' });
const createReceipt = (id: string, more: Partial<Receipt> = {}): Receipt => ({
  id,
  subject: subject('a'),
  requestBase64: 'QQ==',
  statements: [{ oid: 'b'.repeat(40), type: 'commit', base64: 'QQ==' }],
  policyBase64: 'QQ==',
  tip: 'b'.repeat(40),
  plan: null,
  claimedAtMs: 1,
  outcome: null,
  detail: '',
  endedAtMs: null,
  ...more,
});
const claimed = (id: string) => snapshotAfter(id, 'VERIFY', 'SCHEDULE', 'CLAIM');

describe('a claim', () => {
  it('is made once for each id, content and nonce', () => {
    const ledger = open();
    expect(ledger.claim(createClaim('one'), claimed('one'), createReceipt('one'))).toEqual({ kind: 'claimed' });
    const again = (claim: Claim) => {
      const result = ledger.claim(claim, claimed(claim.id), createReceipt(claim.id));
      return result.kind === 'refused' ? result.reason : result.kind;
    };
    expect(again(createClaim('one'))).toBe('request-claimed');
    expect(again(createClaim('one', { subject: subject('b'), nonces: ['x'] }))).toBe('request-claimed');
    expect(again(createClaim('two'))).toBe('request-replayed');
    expect(again(createClaim('two', { subject: subject('b'), nonces: ['two', 'one-2'] }))).toBe('nonce-replayed');
    expect(again(createClaim('two', { subject: subject('b'), nonces: ['two', 'two'] }))).toBe('nonce-replayed');
    expect(again(createClaim('two', { subject: subject('b') }))).toBe('claimed');
    expect(ledger.claims().map(({ id }) => id)).toEqual(['one', 'two']);
  });

  it('writes nothing when it is refused', () => {
    const ledger = open();
    ledger.claim(createClaim('one'), claimed('one'), createReceipt('one'));
    ledger.claim(
      createClaim('two', { subject: subject('b'), nonces: ['fresh', 'one-1'] }),
      claimed('two'),
      createReceipt('two'),
    );
    expect(ledger.findClaim('two')).toBeNull();
    expect(ledger.snapshot('two')).toBeNull();
    expect(ledger.spent().nonces).toEqual(new Set(['one-1', 'one-2']));
  });

  it('stores its snapshot and marks its ID, subject and nonces as spent for other requests', () => {
    const ledger = open();
    ledger.claim(createClaim('one'), claimed('one'), createReceipt('one'));
    expect(ledger.snapshot('one')?.state).toBe('claimed');
    expect(ledger.findClaim('one')).toEqual(createClaim('one'));
    expect(ledger.spent()).toEqual({
      ids: new Set(['one']),
      subjects: new Set([subject('a')]),
      nonces: new Set(['one-1', 'one-2']),
      sinceMs: null,
    });
    expect(ledger.spent('one')).toEqual({ ids: new Set(), subjects: new Set(), nonces: new Set(), sinceMs: null });
  });

  it('is rolled back if its state transition is invalid', () => {
    const ledger = open();
    ledger.putSnapshot(snapshotAfter('one', 'VERIFY', 'REJECT'));
    expect(() => ledger.claim(createClaim('one'), claimed('one'), createReceipt('one'))).toThrow(
      'is rejected and cannot become claimed',
    );
    expect([ledger.findClaim('one'), ledger.spent().nonces.size, ledger.snapshot('one')?.state]).toEqual([
      null,
      0,
      'rejected',
    ]);
  });

  it('throws without nonces or with a mismatched snapshot', () => {
    const ledger = open();
    expect(() => ledger.claim(createClaim('one', { nonces: [] }), claimed('one'), createReceipt('one'))).toThrow(
      'claim of one',
    );
    expect(() => ledger.claim(createClaim('one'), claimed('two'), createReceipt('one'))).toThrow('claim of one');
    expect(() =>
      ledger.claim(createClaim('one'), snapshotAfter('one', 'VERIFY', 'SCHEDULE'), createReceipt('one')),
    ).toThrow('claim of one');
  });

  it('cannot be deleted; only observed and verifying requests can', () => {
    const ledger = open();
    ledger.claim(createClaim('one'), claimed('one'), createReceipt('one'));
    ledger.putSnapshot(snapshotAfter('two', 'VERIFY', 'REJECT'));
    ledger.putSnapshot(snapshotAfter('three', 'VERIFY', 'AWAIT'));
    ledger.putSnapshot(snapshotAfter('four', 'VERIFY'));
    for (const { id } of ledger.snapshots()) ledger.deleteSnapshot(id);
    expect(ledger.snapshots().map(({ id }) => id)).toEqual(['one', 'three', 'two']);
  });

  it('does not affect another fleet', () => {
    open().claim(createClaim('one'), claimed('one'), createReceipt('one'));
    const other = open('fleet-other');
    expect([other.claims(), other.spent().ids.size, other.snapshot('one')]).toEqual([[], 0, null]);
    expect(other.claim(createClaim('one'), claimed('one'), createReceipt('one'))).toEqual({ kind: 'claimed' });
  });

  it('is immediately visible to other connections', () => {
    const [first, second] = [open(), open()];
    first.claim(createClaim('one'), claimed('one'), createReceipt('one'));
    expect(second.claim(createClaim('one'), claimed('one'), createReceipt('one'))).toEqual({
      kind: 'refused',
      reason: 'request-claimed',
    });
    expect(second.spent().ids).toEqual(new Set(['one']));
  });
});

describe('claims across processes', () => {
  const start = async (id: string, nonce: string): Promise<{ child: ChildProcess; output: string }> => {
    const child = spawn(process.execPath, [join(import.meta.dirname, 'claimer.ts'), directory, id, nonce], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    children.push(child);
    const [chunk] = await once(child.stdout!, 'data');
    return { child, output: String(chunk).trim() };
  };
  const kill = async (child: ChildProcess): Promise<void> => {
    const exited = once(child, 'exit');
    process.kill(child.pid!, 'SIGKILL');
    await exited;
  };

  it('a claim survives a crash and cannot be repeated', async () => {
    const { child, output } = await start('one', 'n1');
    expect(output).toBe('claimed');
    await kill(child);
    const ledger = open();
    expect(ledger.snapshot('one')?.state).toBe('claimed');
    expect(ledger.spent()).toEqual({
      ids: new Set(['one']),
      subjects: new Set([subject('a')]),
      nonces: new Set(['n1']),
      sinceMs: null,
    });
    expect(ledger.claim(createClaim('one'), claimed('one'), createReceipt('one'))).toEqual({
      kind: 'refused',
      reason: 'request-claimed',
    });
    ledger.putSnapshot(advanceRequest(ledger.snapshot('one')!, ['DOUBT'], { atMs: 9, reason: 'interrupted' }));
    expect(ledger.snapshot('one')?.state).toBe('indeterminate');
    // A process that starts after the crash is refused too.
    const next = await start('one', 'n2');
    expect(next.output).toBe('request-claimed');
    await kill(next.child);
  });

  it('exactly one of several concurrent claims succeeds', async () => {
    const all = await Promise.all(['n1', 'n2', 'n3', 'n4'].map((nonce) => start('one', nonce)));
    for (const { child } of all) await kill(child);
    expect(all.map(({ output }) => output).sort()).toEqual([
      'claimed',
      'request-claimed',
      'request-claimed',
      'request-claimed',
    ]);
    expect(open().spent().nonces.size).toBe(1);
  });
});

describe('a snapshot', () => {
  it('must be reachable from the stored state', () => {
    const ledger = open();
    ledger.putSnapshot(snapshotAfter('one', 'VERIFY', 'AWAIT'));
    ledger.putSnapshot(snapshotAfter('one', 'VERIFY', 'SCHEDULE'));
    ledger.claim(createClaim('one'), claimed('one'), createReceipt('one'));
    expect(() => ledger.putSnapshot(snapshotAfter('one', 'VERIFY', 'AWAIT'))).toThrow(
      'is claimed and cannot become awaitingApprovals',
    );
    ledger.putSnapshot(snapshotAfter('one', 'VERIFY', 'SCHEDULE', 'CLAIM', 'EXECUTE', 'SUCCEED'));
    for (const events of [
      ['VERIFY'],
      ['VERIFY', 'SCHEDULE', 'CLAIM'],
      ['VERIFY', 'SCHEDULE', 'CLAIM', 'EXECUTE', 'FAIL'],
    ] as RequestEvent[][])
      expect(() => ledger.putSnapshot(snapshotAfter('one', ...events))).toThrow('is succeeded and cannot become');
    expect(ledger.snapshots().map(({ id, state }) => `${id} ${state}`)).toEqual(['one succeeded']);
  });

  it('cannot enter an execution state without a claim', () => {
    const ledger = open();
    for (const events of [
      ['CLAIM'],
      ['CLAIM', 'EXECUTE'],
      ['CLAIM', 'EXECUTE', 'SUCCEED'],
      ['CLAIM', 'DOUBT'],
    ] as RequestEvent[][])
      expect(() => ledger.putSnapshot(snapshotAfter('one', 'VERIFY', 'SCHEDULE', ...events))).toThrow(
        'was never claimed',
      );
    expect(ledger.snapshot('one')).toBeNull();
  });
});

describe('the ledger', () => {
  it('keeps the time at which a statement was first seen', () => {
    const ledger = open();
    expect(ledger.findFirstSeen('s')).toBeNull();
    expect([100, 50, 900].map((atMs) => ledger.firstSeen('s', atMs, 1_000))).toEqual([100, 100, 100]);
    ledger.close();
    expect(open().findFirstSeen('s')).toBe(100);
  });

  it('deletes first-seen times only long after the statement expired', () => {
    const ledger = open();
    const day = 24 * 3_600_000;
    ledger.firstSeen('short', 0, day);
    ledger.firstSeen('long', 0, 20 * day);
    ledger.firstSeen('next', 90 * day, 91 * day);
    expect(ledger.findFirstSeen('short')).toBe(0);
    ledger.firstSeen('last', 92 * day, 93 * day);
    expect(['short', 'long', 'next', 'last'].map((id) => ledger.findFirstSeen(id))).toEqual([
      null,
      0,
      90 * day,
      92 * day,
    ]);
  });

  it('keeps the exact bytes of each rejection and withdrawal, once', () => {
    const object = { oid: 'd'.repeat(40), type: 'tag' as const, bytes: Uint8Array.of(0, 255, 10) };
    const received = { statement: { id: 's1', principal: 'bert' }, rules: [] };
    open().putStop(object, received);
    open().putStop({ ...object, oid: 'e'.repeat(40) }, { ...received, rules: [{ operation: 'purge' }] });
    expect(open().stops()).toEqual([{ statementId: 's1', object, received }]);
    expect(open('fleet-other').stops()).toEqual([]);
  });

  it('updates the accepted tip by compare-and-swap', () => {
    const ledger = open();
    expect(ledger.acceptedTip()).toBeNull();
    expect(ledger.acceptTip('a'.repeat(40), 'f'.repeat(40), 1)).toBe(false);
    expect(ledger.acceptTip('a'.repeat(40), null, 7)).toBe(true);
    expect(ledger.acceptTip('b'.repeat(40), null, 8)).toBe(false);
    expect(open().acceptTip('b'.repeat(40), 'a'.repeat(40), 9)).toBe(true);
    expect(ledger.acceptedTip()).toBe('b'.repeat(40));
  });

  it('starts at the first accepted tip', () => {
    const ledger = open();
    ledger.acceptTip('a'.repeat(40), 'f'.repeat(40), 1);
    expect(ledger.spent().sinceMs).toBeNull();
    ledger.acceptTip('a'.repeat(40), null, 7_999);
    ledger.acceptTip('b'.repeat(40), 'a'.repeat(40), 9_000);
    expect(ledger.beginning()).toEqual({ atMs: 7_000, tip: 'a'.repeat(40) });
    expect([ledger.spent().sinceMs, open('fleet-other').spent().sinceMs]).toEqual([7_000, null]);
  });

  it('keeps the exact effective policy and rejects a downgrade under the same anchor', () => {
    const ledger = open();
    const createPolicy = (version: number, sha256: string, anchor = 'x') => ({
      anchor,
      version,
      sha256,
      bytes: Uint8Array.of(0, 255, version),
    });
    expect(ledger.effectivePolicy()).toBeNull();
    ledger.putEffectivePolicy(createPolicy(2, 's2'));
    ledger.putEffectivePolicy(createPolicy(2, 's2'));
    expect(() => ledger.putEffectivePolicy(createPolicy(1, 's1'))).toThrow('policy version 2 is in effect');
    expect(() => ledger.putEffectivePolicy(createPolicy(2, 'other'))).toThrow('policy version 2 is in effect');
    ledger.putEffectivePolicy(createPolicy(3, 's3'));
    expect(open().effectivePolicy()).toEqual(createPolicy(3, 's3'));
    ledger.putEffectivePolicy(createPolicy(1, 'n1', 'y'));
    expect(ledger.effectivePolicy()).toEqual(createPolicy(1, 'n1', 'y'));
  });

  it('stores a receipt with the claim and completes it only once', () => {
    const ledger = open();
    expect(() => ledger.claim(createClaim('one'), claimed('one'), createReceipt('two'))).toThrow('claim of one');
    expect(() => ledger.claim(createClaim('one'), claimed('one'), createReceipt('one', { outcome: 'failed' }))).toThrow(
      'open',
    );
    ledger.claim(createClaim('one'), claimed('one'), createReceipt('one'));
    ledger.claim(createClaim('two'), claimed('two'), createReceipt('two'));
    expect([open().receipt('one'), ledger.receipts(), ledger.receipt('two')]).toEqual([
      createReceipt('one'),
      [createReceipt('one')],
      null,
    ]);
    ledger.putSnapshot(advanceRequest(claimed('one'), ['EXECUTE'], { atMs: 3, reason: 'executing' }));
    expect(ledger.receipt('one')?.outcome).toBeNull();
    const done = advanceRequest(ledger.snapshot('one')!, ['SUCCEED'], {
      atMs: 4,
      reason: 'done',
      detail: 'removed it',
    });
    ledger.putSnapshot(done);
    ledger.putSnapshot({ ...done, detail: 'something else', sinceMs: 9 });
    expect(open().receipt('one')).toEqual(
      createReceipt('one', { outcome: 'succeeded', detail: 'removed it', endedAtMs: 4 }),
    );
  });
});

it('uses a separate owner-only file with a write-ahead log', () => {
  open().firstSeen('s', 1, 2);
  const path = join(directory, LEDGER_FILE);
  expect(statSync(path).mode & 0o777).toBe(0o600);
  const raw = new DatabaseSync(path, { readOnly: true });
  expect(raw.prepare('PRAGMA journal_mode').get()).toEqual({ journal_mode: 'wal' });
  raw.close();
});
