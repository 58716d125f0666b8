// Tests request authorisation and execution with real signed commits, a real ledger and a simulated engine.

import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it, vi } from 'vitest';
import { previewPrune } from '../../../src/app/deployments/prune.ts';
import { listRequests } from '../../../src/app/requests/list.ts';
import { acceptTip } from '../../../src/app/trust/accept.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { Fault } from '../../../src/core/fault.ts';
import { formatInstant } from '../../../src/core/spec/kinds/request.ts';
import type { StatementType } from '../../../src/core/trust/statement.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { runRequests } from '../../../src/operations/requests/run-requests.ts';
import { acceptRevision, checkAncestry } from '../../../src/operations/source/accept-revision.ts';
import { checkRevisionSignatures } from '../../../src/operations/source/verify-revision.ts';
import { checkTrustDocuments } from '../../../src/operations/trust/check-documents.ts';
import { loadTrustSnapshot } from '../../../src/operations/trust/trust-snapshot.ts';
import { listUnmergedRequests } from '../../../src/operations/trust/unmerged-requests.ts';
import { identifyCommitSigner, verifyDeploy } from '../../../src/operations/trust/verify-deploy.ts';
import type { FollowedPullRequest } from '../../../src/state/records/pull-request.ts';
import { recordRollback } from '../../app/record-rollback.ts';
import { type CliResult, windlass } from '../../cli/fake-terminal.ts';
import { MemoryForge } from '../../sim/memory-forge.ts';
import { type Fleet, HOUR, open, runCommand } from './signed-fleet.ts';

describe('a finished request', () => {
  it('still shows its content, reason and signers after its file is removed', async () => {
    const fleet = await open();
    const subject = fleet.request('one');
    const bert = fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
    fleet.git('rm', '-q', 'requests/one.yaml');
    fleet.commit({ 'README.md': 'tidied up\n' });
    await fleet.poll();
    const cliCtx = new OperationContext(fleet.ctx.deps);
    const [view] = await listRequests(cliCtx, { id: 'one' });
    expect(view).toMatchObject({ evaluation: null, claimed: { request: { kind: 'Purge', stack: 'shop' } } });
    const out = await showRequest(fleet, 'one');
    expect(out).toMatch(/^one {2}Purge\n {2}state {6}succeeded$/m);
    expect(out).toMatch(/^ {2}reason {5}no longer needed one$/m);
    expect(out).toMatch(/^ {2}requester +anna \([0-9a-f]{12}\)$/m);
    expect(out).toContain(`  approved   bert (${bert.slice(0, 12)})`);
    expect(out).toMatch(/^ {2}approved {3}cleo /m);
  });
});

/** What `windlass requests ID` prints. */
async function showRequest(fleet: Fleet, id: string): Promise<string> {
  return (await runCommand(fleet.ctx.deps, 'requests', id)).out;
}

describe("a signer's reason", () => {
  it('is shown truncated, even after the file is removed, but only for known keys', async () => {
    const fleet = await open();
    const subject = fleet.request('one');
    const reject = (body: string) => fleet.message('reject', subject, { body });
    fleet.commit({}, reject('Reason: mallory was here'), 'mallory');
    fleet.commit({}, fleet.message('approve', subject, { body: 'Reason: fine with\nme' }), 'bert');
    // Reasons are sorted by date, which has a resolution of one second.
    await fleet.sim.clock.advance(2_000);
    const oid = fleet.commit({}, reject(`Reason: not\twhile the audit runs ${'x'.repeat(900)}`), 'cleo').slice(0, 12);
    expect(await fleet.poll()).toEqual({ one: 'rejected rejected-by-approver' });
    const output = await showRequest(fleet, 'one');
    expect(output).toMatch(/^ {2}comment +bert \(approve, [0-9a-f]{12}\): fine with me$/m);
    expect(output).toMatch(
      new RegExp(`^ {2}comment +cleo \\(reject, ${oid}\\): not\\\\u\\{9\\}while the audit runs x{400,490}…$`, 'm'),
    );
    expect(output).not.toMatch(/mallory was here/);
    const [view] = await listRequests(new OperationContext(fleet.ctx.deps), { id: 'one' });
    expect(view?.said.map(({ type, principal }) => `${principal} ${type}`)).toEqual(['bert approve', 'cleo reject']);
    fleet.git('rm', '-q', 'requests/one.yaml');
    fleet.commit({}, 'tidy up');
    expect(await showRequest(fleet, 'one')).toMatch(/cleo \(reject, [0-9a-f]{12}\): not/);
  });
});

describe('a request', () => {
  it('waits for two approvals, runs once, and never again', async () => {
    const fleet = await open();
    const subject = fleet.request('one');
    expect(await fleet.poll()).toEqual({ one: 'awaitingApprovals approvals-missing' });
    fleet.approve(subject, 'bert');
    expect(await fleet.poll()).toEqual({ one: 'awaitingApprovals approvals-missing' });
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'anna');
    expect(await fleet.poll()).toEqual({ one: 'awaitingApprovals approvals-missing' });
    fleet.approve(subject, 'cleo');
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
    expect(fleet.removed).toEqual(['shop_data']);
    fleet.recreateVolume('shop_data');
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
    fleet.commit({ 'requests/two.yaml': fleet.file('requests/one.yaml') });
    expect(await fleet.poll()).toMatchObject({ one: 'succeeded done', two: 'refused request-replayed' });
    expect(await showRequest(fleet, 'two')).toMatch(/request-replayed: ran as one \(succeeded\)/);
    expect(fleet.removed).toEqual(['shop_data']);
    const receipt = fleet.ctx.deps.trust!.ledger!.receipt('one');
    expect(receipt).toMatchObject({ outcome: 'succeeded', detail: 'removed shop_data' });
    expect(receipt?.statements).toHaveLength(3);
  });

  it('is blocked, together with an identical file, until one of them is removed', async () => {
    const fleet = await open();
    const subject = fleet.request('q9');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    fleet.commit({ 'requests/a0.yaml': fleet.file('requests/q9.yaml') }, 'by nobody');
    const held = { a0: 'verifying request-copied', q9: 'verifying request-copied' };
    expect(await fleet.poll()).toEqual(held);
    expect(fleet.removed).toEqual([]);
    expect(await showRequest(fleet, 'q9')).toMatch(/request-copied: .*requests\/a0\.yaml[\s\S]*anna[\s\S]*bert/);
    expect(await showRequest(fleet, 'a0')).toMatch(/request-copied: .*requests\/q9\.yaml/);
    fleet.git('rm', '-q', 'requests/a0.yaml');
    fleet.commit({}, 'remove the copy');
    expect(await fleet.poll()).toMatchObject({ q9: 'succeeded done' });
    expect(fleet.ctx.deps.trust!.ledger!.claims().map(({ id }) => id)).toEqual(['q9']);
  });

  it('can be rejected while it has a duplicate, and ignores duplicates once claimed', async () => {
    const fleet = await open();
    const subject = fleet.request('one');
    fleet.commit({ 'requests/copy.yaml': fleet.file('requests/one.yaml') });
    expect(await fleet.poll()).toMatchObject({ one: 'verifying request-copied' });
    fleet.commit({}, fleet.message('reject', subject), 'cleo');
    expect(await fleet.poll()).toMatchObject({
      one: 'rejected rejected-by-approver',
      copy: 'rejected rejected-by-approver',
    });
    const two = fleet.request('two');
    fleet.approve(two, 'bert');
    fleet.approve(two, 'cleo');
    const { deps } = fleet.ctx;
    fleet.commit({ 'requests/a2.yaml': fleet.file('requests/two.yaml') });
    const tip = await deps.source.fetch();
    const standing = async (except?: string) =>
      (await loadTrustSnapshot(deps, tip, except === undefined ? {} : { except })).requests.find(
        ({ id }) => id === 'two',
      )?.evaluation.state;
    expect([await standing(), await standing('two')]).toEqual(['refused', 'ready']);
  });

  it('ignores approvals that are unsigned, use unknown or revoked keys, or name another fleet or environment', async () => {
    const fleet = await open();
    const subject = fleet.request('one');
    fleet.approve(subject, 'mallory');
    fleet.commit({}, fleet.message('approve', subject));
    fleet.approve(subject, 'bert', { environment: 'staging' });
    fleet.approve(subject, 'cleo', { fleet: 'fleet-0002' });
    expect(await fleet.poll()).toEqual({ one: 'awaitingApprovals approvals-missing' });
    fleet.approve(subject, 'bert');
    writeFileSync(join(fleet.dir, 'revoked'), readFileSync(join(fleet.dir, 'cleo.pub')));
    fleet.approve(subject, 'cleo');
    expect(await fleet.poll()).toEqual({ one: 'awaitingApprovals approvals-missing' });
    expect(fleet.removed).toEqual([]);
  });

  it('loses its approvals when it is altered', async () => {
    const fleet = await open();
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    fleet.commit({ 'requests/one.yaml': fleet.file('requests/one.yaml').replace('stack: shop', 'stack: bank') });
    const list = vi.spyOn(fleet.ctx.deps.source, 'list');
    for (const again of [1, 2]) {
      list.mockClear();
      expect((await fleet.poll())['one']).toMatch(/^(verifying|refused) request-altered/);
      // The trees of earlier commits are large, and never change.
      const trees = new Set(list.mock.calls.map(([commit]) => commit)).size;
      expect([again, trees > 1]).toEqual([again, again === 1]);
      const { detail } = fleet.ctx.deps.trust!.ledger!.snapshot('one')!;
      expect(`${again} ${detail}`).toMatch(
        new RegExp(`${again} changed after [0-9a-f]{12} \\((cleo|bert|anna)\\) .*${subject}`),
      );
    }
    expect(await showRequest(fleet, 'one')).toMatch(/request-altered: changed after/);
    expect(fleet.removed).toEqual([]);
    fleet.commit({ 'requests/one.yaml': fleet.file('requests/one.yaml').replace('stack: bank', 'stack: shop') });
    expect((await fleet.poll())['one']).toBe('succeeded done');
  });

  it('is reported as altered once the signed tree is readable', async () => {
    const fleet = await open();
    fleet.request('one');
    fleet.commit({ 'requests/one.yaml': fleet.file('requests/one.yaml').replace('stack: shop', 'stack: bank') });
    const { source } = fleet.ctx.deps;
    const tip = await source.fetch();
    const { list } = source;
    const away = vi.spyOn(source, 'list').mockImplementation(async (commit) => {
      if (commit !== tip) throw new Fault('GIT_OBJECT_MISSING', 'a tree is not there');
      return list.call(source, commit);
    });
    expect((await fleet.poll())['one']).toBe('verifying request-unsigned');
    away.mockRestore();
    expect((await fleet.poll())['one']).toBe('verifying request-altered');
  });

  it('is not reported as altered if only an unknown key signed it', async () => {
    const fleet = await open();
    fleet.request('one', 'mallory');
    fleet.commit({ 'requests/one.yaml': fleet.file('requests/one.yaml').replace('stack: shop', 'stack: bank') });
    expect((await fleet.poll())['one']).toBe('verifying request-unsigned');
  });

  it('needs a signature even if deploys do not', async () => {
    const fleet = await open();
    fleet.approve(fleet.request('one', null), 'bert');
    expect((await fleet.poll())['one']).toMatch(/request-unsigned/);
  });

  it('shows how to replace signatures lost in a squash, and runs once they are replaced', {
    tags: 'release-only',
  }, async () => {
    const fleet = await open();
    fleet.git('switch', '-q', '-c', 'pr');
    const text = `apiVersion: windlass/v1\nkind: Purge\nstack: shop\nvolumes: all\nreason: squashed\nexpires: ${formatInstant(Math.floor((fleet.sim.clock.nowMs() + 48 * HOUR) / 1000) * 1000)}\n`;
    const subject = createHash('sha256').update(text).digest('hex');
    const asked = fleet.message('request', subject);
    fleet.git('switch', '-q', 'main');
    fleet.commit({ 'requests/one.yaml': text }, `squashed (#7)\n\n${asked}`);
    expect((await fleet.poll())['one']).toMatch(/request-unsigned/);
    expect(await showRequest(fleet, 'one')).toMatch(/unsigned .* squash[\s\S]*fix +windlass request sign one --tag/);
    const file = join(fleet.dir, 'tag');
    for (const [type, key] of [
      ['request', 'anna'],
      ['approve', 'bert'],
      ['approve', 'cleo'],
    ] as const) {
      writeFileSync(file, fleet.message(type, subject));
      fleet.git('tag', '-u', join(fleet.dir, key), '--cleanup=verbatim', '-F', file, `windlass/one/${key}`);
    }
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
  });

  it('shows specific help for an unknown key, a revoked key and an invalid revocation list', {
    tags: 'release-only',
  }, async () => {
    const fleet = await open();
    const revoked = join(fleet.dir, 'revoked');
    const subject = fleet.request('one', 'mallory');
    await fleet.poll();
    let output = await showRequest(fleet, 'one');
    expect(output).toMatch(/untrusted +[0-9a-f]{12}[\s\S]*fix .*key.*policy/);
    expect(output).not.toMatch(/squash|--tag/);
    fleet.commit({}, fleet.message('request', subject), 'anna');
    fleet.approve(subject, 'cleo');
    writeFileSync(revoked, readFileSync(join(fleet.dir, 'cleo.pub')));
    await fleet.poll();
    output = await showRequest(fleet, 'one');
    expect(output).toMatch(/revoked +[0-9a-f]{12} [\s\S]*fix .* windlass approve one .*key/);
    expect(output).not.toMatch(/squash|request sign/);
    writeFileSync(revoked, 'no key at all\n');
    await fleet.poll();
    output = await showRequest(fleet, 'one');
    expect(output).toMatch(/unverified .*revocation list[\s\S]*fix .*trust\.revokedFile/);
    expect(output).not.toMatch(/squash|request sign|windlass approve/);
  });

  it('is not disturbed by malformed commits anywhere in the history', async () => {
    const fleet = await open();
    const tree = fleet.git('rev-parse', 'HEAD^{tree}');
    const parent = fleet.git('rev-parse', 'HEAD');
    const odd = join(fleet.dir, 'odd');
    for (const lines of [
      `tree ${tree}\nparent ${parent}\nauthor A <a> 1 +0000\nauthor B <b> 2 +0000\ncommitter C <c> 3 +0000\ngpgsig -----BEGIN SSH SIGNATURE-----\n nonsense\n\nWindlass-Type: approve\n`,
      `tree ${tree}\nparent ${parent}\nauthor  <> 99999999999999999999 +9999\ncommitter x <y> z\n\n\u00ff\u0000`,
    ]) {
      writeFileSync(odd, Buffer.from(lines, 'latin1'));
      const oid = fleet.git('hash-object', '-t', 'commit', '-w', '--literally', odd);
      fleet.git('update-ref', 'HEAD', fleet.git('commit-tree', tree, '-p', 'HEAD', '-p', oid, '-m', 'merge'));
    }
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
  });

  it('runs at the evaluated commit even if the branch moves', async () => {
    const fleet = await open();
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    const tip = fleet.approve(subject, 'cleo');
    const { deps } = fleet.ctx;
    await acceptRevision(deps, await deps.source.fetch());
    fleet.onRemove = () => {
      fleet.commit({ 'requests/one.yaml': fleet.file('requests/one.yaml').replace('stack: shop', 'stack: bank') });
    };
    await fleet.sim.run(runRequests(fleet.ctx, tip, new AbortController().signal));
    expect([fleet.removed, fleet.states()]).toEqual([['shop_data'], { one: 'succeeded done' }]);
    expect(deps.trust!.ledger!.receipt('one')?.tip).toBe(tip);
  });

  it('ignores approvals by a key that a newer policy removed', async () => {
    const fleet = await open();
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', 'cleo', '-f', join(fleet.dir, 'cleo2')]);
    const key = (name: string) => readFileSync(join(fleet.dir, `${name}.pub`), 'utf8').trim();
    fleet.commit({ 'trust/policy/v0002.yaml': fleet.policy(2).replace(key('cleo'), key('cleo2')) });
    const policy = fleet.subject('trust/policy/v0002.yaml');
    for (const admin of ['anna', 'bert']) fleet.commit({}, fleet.message('policy', policy), admin);
    const subject = fleet.request('one', 'anna', 'all', { policy });
    fleet.approve(subject, 'bert', { policy });
    fleet.approve(subject, 'cleo', { policy });
    fleet.approve(subject, 'cleo');
    expect(await fleet.poll()).toEqual({ one: 'awaitingApprovals approvals-missing' });
    fleet.approve(subject, 'cleo2', { policy });
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
  });

  it('does not run while its file is removed from the branch', async () => {
    const fleet = await open({ minDelay: '2h' });
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    expect(await fleet.poll()).toEqual({ one: 'scheduled delay-running' });
    fleet.git('rm', '-q', 'requests/one.yaml');
    fleet.commit({}, 'tidy up');
    await fleet.sim.clock.advance(3 * HOUR);
    expect(await showRequest(fleet, 'one')).toMatch(/state +gone\n.*left-the-branch/);
    expect(await fleet.poll()).toEqual({ one: 'verifying left-the-branch' });
    const tip = fleet.git('rev-parse', '--short=12', 'HEAD');
    // Later commits must neither change the reported commit nor repeat the event.
    fleet.commit({}, 'unrelated');
    await fleet.poll();
    const ledger = fleet.ctx.deps.trust!.ledger!;
    const { removedAtCommit, ...olderFormat } = ledger.snapshot('one')!;
    expect(removedAtCommit).toBe(fleet.git('rev-parse', tip));
    ledger.putSnapshot(olderFormat);
    await fleet.poll();
    const expected = `left-the-branch: .*requests/one.yaml .*${tip}`;
    expect(await showRequest(fleet, 'one')).toMatch(new RegExp(`state +gone\n.*${expected}\n`));
    const events = () => fleet.ctx.deps.store.events({}).filter(({ message }) => message.includes('left-the-branch'));
    expect(events()).toMatchObject([{ level: 'warning', message: expect.stringMatching(`^one ${expected}$`) }]);
    expect(fleet.removed).toEqual([]);
    fleet.git('revert', '--no-edit', '--no-gpg-sign', tip);
    fleet.commit({}, 'bring it back');
    expect(await fleet.poll()).toEqual({ one: 'verifying request-cancelled' });
    expect(fleet.removed).toEqual([]);
  });

  it('that ran after a rename and new signatures shows the new ID under its old ID', {
    tags: 'release-only',
  }, async () => {
    const fleet = await open();
    const subject = fleet.request('q9');
    fleet.approve(subject, 'bert');
    await fleet.poll();
    fleet.approve(subject, 'cleo');
    fleet.git('mv', 'requests/q9.yaml', 'requests/a0.yaml');
    fleet.commit({}, 'another name');
    expect(await fleet.poll()).toEqual({ a0: 'verifying request-cancelled', q9: 'verifying left-the-branch' });
    await fleet.sim.clock.advance(1_000);
    fleet.commit({}, fleet.message('request', subject), 'anna');
    for (const key of ['bert', 'cleo']) fleet.approve(subject, key);
    expect(await fleet.poll()).toEqual({ a0: 'succeeded done', q9: 'verifying left-the-branch' });
    expect(await showRequest(fleet, 'q9')).toMatch(/left-the-branch: .*a0 \(succeeded\)/);
  });

  it('is deleted from the ledger if it was invalid and is removed, but never after a claim', async () => {
    const fleet = await open();
    fleet.commit({ 'requests/bad.yaml': 'kind: Purge\n' });
    expect(await fleet.poll()).toEqual({ bad: 'verifying request-invalid' });
    fleet.git('rm', '-q', 'requests/bad.yaml');
    fleet.commit({}, 'revert');
    expect(await fleet.poll()).toEqual({});
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    await fleet.poll();
    const ledger = fleet.ctx.deps.trust!.ledger!;
    ledger.deleteSnapshot('one');
    expect(ledger.snapshot('one')?.state).toBe('succeeded');
  });

  it('waits for minDelay after the last required approval', async () => {
    const fleet = await open({ minDelay: '2h' });
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    expect(await fleet.poll()).toEqual({ one: 'scheduled delay-running' });
    await fleet.sim.clock.advance(HOUR);
    expect(await fleet.poll()).toEqual({ one: 'scheduled delay-running' });
    await fleet.sim.clock.advance(HOUR + 1000);
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
  });

  it('honours a rejection that was pushed while the previous request ran', async () => {
    const fleet = await open();
    fleet.recreateVolume('shop_more');
    const [one, two] = [fleet.request('one', 'anna', '[shop_data]'), fleet.request('two', 'anna', '[shop_more]')];
    for (const key of ['bert', 'cleo']) for (const subject of [one, two]) fleet.approve(subject, key);
    fleet.onRemove = () => void fleet.commit({}, fleet.message('reject', two), 'cleo');
    await fleet.poll();
    fleet.onRemove = () => {};
    expect(await fleet.poll()).toEqual({ one: 'succeeded done', two: 'rejected rejected-by-approver' });
    expect(fleet.removed).toEqual(['shop_data']);
  });

  it('runs after another request in the same poll if nothing was pushed', async () => {
    const fleet = await open();
    fleet.recreateVolume('shop_more');
    const [one, two] = [fleet.request('one', 'anna', '[shop_data]'), fleet.request('two', 'anna', '[shop_more]')];
    for (const key of ['bert', 'cleo']) for (const subject of [one, two]) fleet.approve(subject, key);
    expect(await fleet.poll()).toEqual({ one: 'succeeded done', two: 'succeeded done' });
  });

  it('ends when it is rejected or withdrawn', async () => {
    const fleet = await open();
    const one = fleet.request('one');
    fleet.approve(one, 'bert');
    fleet.commit({}, fleet.message('reject', one), 'cleo');
    const two = fleet.request('two');
    fleet.commit({}, fleet.message('withdraw', two), 'anna');
    expect(await fleet.poll()).toEqual({
      one: 'rejected rejected-by-approver',
      two: 'withdrawn withdrawn-by-requester',
    });
    fleet.approve(one, 'cleo');
    expect((await fleet.poll())['one']).toBe('rejected rejected-by-approver');
  });

  it('keeps a withdrawal or rejection whose tag is later overwritten', async () => {
    const fleet = await open();
    const tag = (type: StatementType, subject: string, key: string): void => {
      const file = join(fleet.dir, 'tag');
      writeFileSync(file, fleet.message(type, subject));
      fleet.git('tag', '-f', '-u', join(fleet.dir, key), '--cleanup=verbatim', '-F', file, 'windlass/said');
    };
    const one = fleet.request('one');
    fleet.approve(one, 'cleo');
    tag('withdraw', one, 'cleo');
    await fleet.poll();
    // Without a request statement, the rejection does not end the request yet.
    const two = fleet.request('two', null);
    tag('reject', two, 'bert');
    expect(await fleet.poll()).toMatchObject({ two: expect.stringMatching(/^verifying/) });
    tag('policy', one, 'mallory');
    fleet.approve(one, 'bert');
    fleet.commit({}, fleet.message('request', two), 'anna');
    for (const name of ['bert', 'cleo']) fleet.approve(two, name);
    expect(await fleet.poll()).toEqual({
      one: 'awaitingApprovals approvals-missing',
      two: 'rejected rejected-by-approver',
    });
  });

  it('is known before its merge from its signed tag, until it is withdrawn or expires', async () => {
    const fleet = await open();
    const main = fleet.git('rev-parse', 'HEAD');
    const subjects = ['one', 'two', 'forged'].map((id) => {
      const subject = fleet.request(id, null);
      fleet.tag(fleet.message('request', subject), id === 'forged' ? 'mallory' : 'anna');
      fleet.git('reset', '-q', '--hard', main);
      return subject;
    });
    const listIds = async (): Promise<string[]> => {
      await fleet.poll();
      const found = await listUnmergedRequests(fleet.ctx.deps, await loadTrustSnapshot(fleet.ctx.deps, main));
      return found.map(({ id }) => id).sort();
    };
    expect(await listIds()).toEqual(['one', 'two']);
    fleet.tag(fleet.message('withdraw', subjects[1]), 'anna');
    expect(await listIds()).toEqual(['one']);
    await fleet.sim.clock.advance(49 * HOUR);
    expect(await listIds()).toEqual([]);
  });

  describe('with a cancellation that was fetched before the merge', () => {
    const revoke = (fleet: Fleet, key: string): void =>
      writeFileSync(join(fleet.dir, 'revoked'), readFileSync(join(fleet.dir, `${key}.pub`)));
    const text = (fleet: Fleet): string =>
      `apiVersion: windlass/v1\nkind: Purge\nstack: shop\nvolumes: all\nreason: old\nexpires: ${formatInstant(Math.floor((fleet.sim.clock.nowMs() + 48 * HOUR) / 1000) * 1000)}\n`;
    const publishPolicy = (fleet: Fleet, version: number, approvers: string): string => {
      const path = `trust/policy/v000${version}.yaml`;
      const previous = fleet.subject(`trust/policy/v000${version - 1}.yaml`);
      const rule = `approvers: [${approvers}]\n    threshold: 1`;
      fleet.commit({ [path]: fleet.policy(version).replace('approvers: [bert, cleo]\n    threshold: 2', rule) });
      for (const admin of ['anna', 'bert'])
        fleet.commit({}, fleet.message('policy', fleet.subject(path), { policy: previous }), admin);
      return fleet.subject(path);
    };
    const downgradeLedger = (fleet: Fleet): void => {
      fleet.ctx.deps.trust!.ledger!.close();
      const raw = new DatabaseSync(join(fleet.sim.dir, 'ledger.db'));
      raw.exec('ALTER TABLE stops DROP COLUMN received; PRAGMA user_version=5;');
      raw.close();
      fleet.open();
    };

    it.each([
      ['its key is revoked', 'reject', 'cleo', 'rejected rejected-by-approver'],
      ['its key is revoked before an upgrade', 'reject', 'cleo', 'rejected rejected-by-approver'],
      ['its signer stops being an approver', 'reject', 'cleo', 'rejected rejected-by-approver'],
      ['the requester gets another key', 'withdraw', 'anna', 'withdrawn withdrawn-by-requester'],
      ['its signer never was an approver', 'reject', 'anna', 'succeeded done'],
    ])('when %s', async (change, type, signer, outcome) => {
      const fleet = await open();
      let policy = publishPolicy(fleet, 2, 'bert, cleo');
      const file = text(fleet);
      const subject = createHash('sha256').update(file).digest('hex');
      const tag = fleet.tag(fleet.message(type, subject, { policy }), signer);
      await fleet.poll();
      fleet.git('tag', '-d', tag);
      let requester = 'anna';
      if (change.includes('upgrade')) downgradeLedger(fleet);
      if (change.includes('revoked')) revoke(fleet, signer);
      else if (change.includes('approver')) policy = publishPolicy(fleet, 3, 'bert');
      else {
        const key = (name: string): string => readFileSync(join(fleet.dir, `${name}.pub`), 'utf8').trim();
        const path = 'trust/policy/v0003.yaml';
        requester = 'mallory';
        fleet.commit({ [path]: fleet.policy(3).replace(key('anna'), key(requester)) });
        for (const admin of ['anna', 'bert', requester])
          fleet.commit({}, fleet.message('policy', fleet.subject(path), { policy }), admin);
        policy = fleet.subject(path);
      }
      fleet.commit({ 'requests/one.yaml': file }, fleet.message('request', subject, { policy }), requester);
      fleet.approve(subject, 'bert', { policy });
      expect(await fleet.poll()).toEqual({ one: outcome });
      expect(fleet.removed).toEqual(outcome === 'succeeded done' ? ['shop_data'] : []);
    });
  });

  it('waits unclaimed while a container uses the volume', async () => {
    const fleet = await open();
    fleet.commit({
      'stacks/shop/compose.yaml':
        'services:\n  web:\n    image: windlass-test/busybox:1\n    volumes: [data:/d]\nvolumes: { data: {} }\n',
    });
    const { sim } = fleet;
    sim.source.push({ 'stacks/shop/compose.yaml': fleet.file('stacks/shop/compose.yaml') });
    await sim.apply();
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    expect(await fleet.poll()).toEqual({ one: 'scheduled waits' });
    const countEvents = () => fleet.ctx.deps.store.events({}).filter(({ reason }) => reason === 'Request').length;
    const before = countEvents();
    expect(await fleet.poll()).toEqual({ one: 'scheduled waits' });
    expect([countEvents(), fleet.ctx.deps.trust!.ledger!.claims()]).toEqual([before, []]);
    sim.world.remove('shop-web-1');
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
  });
});

describe('a misnamed request file', () => {
  it('causes one warning, is listed with its reason and fails the check', async () => {
    const fleet = await open();
    const text = 'apiVersion: windlass/v1\nkind: Purge\n';
    const paths = ['requests/Purge.yaml', 'requests/a b.yaml', 'requests/old/one.yaml', 'requests/two.yml'];
    fleet.commit(Object.fromEntries([...paths, 'requests/README.md'].map((path) => [path, text])));
    await fleet.poll();
    await fleet.poll();
    const { deps } = fleet.ctx;
    const events = deps.store.events({}).filter(({ level, reason }) => level === 'warning' && reason === 'Request');
    expect(events.map(({ message }) => message.match(/"[^"]+"/g))).toEqual([paths.map((path) => `"${path}"`)]);
    const { misnamed } = await loadTrustSnapshot(deps, (await deps.source.tip())!);
    expect(misnamed.map(({ id, evaluation }) => `${id} ${evaluation.reason}`)).toEqual(
      paths.map((path) => `${path} request-path`),
    );
    const { entries } = await deps.source.list((await deps.source.tip())!);
    expect((await checkTrustDocuments(deps, entries)).map(({ place }) => place?.file)).toEqual(paths);
  });
});

describe('the volumes of a purge', () => {
  const purge = async (fleet: Fleet, id: string, volumes: string): Promise<string> => {
    const subject = fleet.request(id, 'anna', volumes);
    for (const name of ['bert', 'cleo']) fleet.approve(subject, name);
    await fleet.poll();
    const { state, reason, detail } = fleet.ctx.deps.trust!.ledger!.snapshot(id)!;
    return `${state} ${reason}: ${detail}`;
  };

  it('are selected by Docker name, or by Compose key for all generations', async () => {
    const fleet = await open();
    fleet.recreateVolume('shop_data-2');
    fleet.sim.world.engine.addVolume('bank_data', {
      'com.docker.compose.project': 'bank',
      'com.docker.compose.volume': 'data',
    });
    expect(await purge(fleet, 'one', '[shop_data-2]')).toBe('succeeded done: removed shop_data-2');
    fleet.recreateVolume('shop_data-3');
    expect(await purge(fleet, 'two', '[data]')).toBe('succeeded done: removed shop_data, shop_data-3');
    expect([...fleet.sim.world.engine.volumes.keys()]).toEqual(['bank_data']);
  });

  it('are shown with their size before, during and after the purge', { tags: 'release-only' }, async () => {
    const fleet = await open();
    const { payloads } = fleet.ctx.deps;
    const sizes = { volumeSizeBytes: async () => 3 * 1024 * 1024 };
    const removeVolume = payloads!.removeVolume.bind(payloads);
    const gone = { ...sizes, removeVolume: () => Promise.reject(new Fault('ENGINE_UNREACHABLE', 'it is away')) };
    Object.assign(payloads!, gone);
    const readLines = async (): Promise<readonly string[]> =>
      (await showRequest(fleet, 'one')).split('\n').filter((line) => /shop_data/.test(line));
    const subject = fleet.request('one', 'anna', '[data]');
    const discards = expect.stringMatching(/^ {2}discards +.*volume shop_data \(up to 3\.0 MiB\)/);
    expect(await readLines()).toEqual([discards]);
    for (const name of ['bert', 'cleo']) fleet.approve(subject, name);
    await fleet.poll().catch(() => {});
    expect(fleet.states()).toEqual({ one: 'executing executing' });
    expect(await readLines()).toEqual([discards]);
    Object.assign(payloads!, { removeVolume });
    await fleet.poll();
    expect(await readLines()).toEqual([
      expect.stringMatching(/done: .*shop_data$/),
      expect.stringMatching(/^ {2}discarded +volume shop_data \(up to 3\.0 MiB\)/),
    ]);
    const later = fleet.request('two', 'anna', '[data]');
    expect(await showRequest(fleet, 'two')).toMatch(/discards +unknown.*volumes/);
    expect(later).not.toBe(subject);
  });

  it('are logged once when missing, as are missing approvals', { tags: 'release-only' }, async () => {
    const fleet = await open();
    const { deps } = fleet.ctx;
    const readLines = async (): Promise<readonly string[]> => {
      const lines: string[] = [];
      const log = (line: string): void => void lines.push(line);
      await runRequests(fleet.ctx, await deps.source.fetch(), new AbortController().signal, undefined, log);
      return lines;
    };
    const subject = fleet.request('one', 'anna', '[pgdata]');
    await acceptRevision(deps, await deps.source.fetch());
    expect(await readLines()).toEqual(['request one awaitingApprovals: approvals-missing: 2 more']);
    for (const name of ['bert', 'cleo']) fleet.approve(subject, name);
    expect(await readLines()).toEqual([
      'request one scheduled: authorised',
      expect.stringMatching(/^request one scheduled: waits: .*no volume pgdata.*data \(shop_data\)$/),
    ]);
    expect(await readLines()).toEqual([]);
  });

  it('must exist and belong to the stack, or the request waits unclaimed', async () => {
    const fleet = await open();
    expect(await purge(fleet, 'one', '[data, pgdata]')).toMatch(
      /^scheduled waits: .*no volume pgdata.*data \(shop_data\)$/,
    );
    fleet.sim.world.engine.addVolume('pgdata', { 'com.docker.compose.project': 'bank' });
    await fleet.poll();
    const { ledger } = fleet.ctx.deps.trust!;
    expect(ledger!.snapshot('one')?.detail).toMatch(/pgdata does not belong .*shop/);
    expect([ledger!.claims(), fleet.removed]).toEqual([[], []]);
    const events = fleet.ctx.deps.store.events({}).filter(({ message }) => message.includes('waits: stack shop'));
    expect(events.length).toBe(1);
    fleet.sim.world.engine.volumes.delete('shop_data');
    expect(await purge(fleet, 'two', 'all')).toMatch(/^scheduled waits: .*shop has no volumes/);
  });
});

describe('a used request ID', () => {
  it('does not run new content, and causes one warning', async () => {
    const fleet = await open();
    const ask = () => {
      const subject = fleet.request('one', 'anna', 'all');
      for (const key of ['bert', 'cleo']) fleet.approve(subject, key);
      return subject;
    };
    ask();
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
    fleet.recreateVolume('shop_data');
    await fleet.sim.clock.advance(60_000);
    const subject = ask();
    await fleet.poll();
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
    expect(fleet.removed).toEqual(['shop_data']);
    const events = fleet.ctx.deps.store
      .events({})
      .filter(({ level, reason }) => level === 'warning' && reason === 'Request');
    expect(events.map(({ message }) => message)).toEqual([
      expect.stringMatching(/^requests\/one\.yaml .*one \(succeeded\)/),
    ]);
    expect(await showRequest(fleet, 'one')).toContain(`(sha256:${subject})`);
  });
});

describe('a manual reconcile without a controller', () => {
  it('lists the ready requests but does not run them', async () => {
    const fleet = await open();
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    fleet.request('two');
    const reconcile = async (): Promise<CliResult> => {
      return windlass({ deps: fleet.ctx.deps, run: (work) => fleet.sim.run(work) }, ['reconcile', '--all']);
    };
    expect((await reconcile()).err).not.toMatch(/not executed/);
    fleet.approve(subject, 'cleo');
    expect((await reconcile()).err).toMatch(/not executed: one;/);
    expect(fleet.removed).toEqual([]);
    expect(await fleet.poll()).toMatchObject({ one: 'succeeded done' });
    expect((await reconcile()).err).not.toMatch(/not executed/);
  });
});

describe('a waiting request that is edited and approved again', () => {
  it('runs and is recorded with its new content', async () => {
    const fleet = await open();
    const one = fleet.request('one', 'anna', '[other]');
    for (const key of ['bert', 'cleo']) fleet.approve(one, key);
    expect(await fleet.poll()).toEqual({ one: 'scheduled waits' });
    const two = fleet.request('one', 'anna', 'all');
    for (const key of ['bert', 'cleo']) fleet.approve(two, key);
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
    const { ledger } = fleet.ctx.deps.trust!;
    expect([ledger!.snapshot('one')?.subject, ledger!.findClaim('one')?.subject]).toEqual([two, two]);
  });
});

describe('the accepted tip', () => {
  it('survives in the ledger when state is lost, so a rewritten branch needs an explicit accept', async () => {
    const fleet = await open();
    const good = fleet.commit({ 'a.txt': '1' });
    await fleet.poll();
    const { deps } = fleet.ctx;
    deps.state.source.acceptedCommits.delete('main');
    fleet.git('reset', '-q', '--hard', `${good}~1`);
    const evil = fleet.commit({ 'a.txt': '2' });
    await deps.source.fetch();
    expect((await checkAncestry(deps, evil))?.code).toBe('HISTORY_REWRITTEN');
    await expect(acceptRevision(deps, evil)).rejects.toMatchObject({ code: 'HISTORY_REWRITTEN' });
    expect(deps.trust!.ledger!.acceptedTip()).toBe(good);
    await acceptTip(new OperationContext(deps), { tip: evil });
    expect(deps.trust!.ledger!.acceptedTip()).toBe(evil);
  });

  it('is not moved by a process that loses the race', async () => {
    const fleet = await open();
    const { deps } = fleet.ctx;
    const ledger = deps.trust!.ledger!;
    const first = ledger.acceptedTip();
    const tip = fleet.commit({ 'a.txt': '1' });
    await deps.source.fetch();
    const late = { ...deps, trust: { ...deps.trust!, ledger: { ...ledger, acceptTip: () => false } } };
    await expect(acceptRevision(late, tip)).rejects.toMatchObject({ code: 'PLAN_STALE' });
    expect([ledger.acceptedTip(), deps.state.source.acceptedCommits.get('main')]).toEqual([first, first]);
  });
});

describe('a statement tag under another name', () => {
  const evaluate = async ({ ctx: { deps } }: Fleet) =>
    (await loadTrustSnapshot(deps, await deps.source.fetch())).requests[0]?.evaluation;

  it('does not approve, and a copy does not cancel the original', async () => {
    const fleet = await open();
    const subject = fleet.request('one');
    const tag = fleet.tag(fleet.message('approve', subject), 'bert');
    fleet.renameTag(tag, 'windlass/other');
    expect(await evaluate(fleet)).toMatchObject({ missing: 2, ignored: [{ reason: 'tag-name-mismatch' }] });
    fleet.git('tag', tag, 'windlass/other');
    expect(await evaluate(fleet)).toMatchObject({ missing: 1, ignored: [] });
  });

  it('still rejects', async () => {
    const fleet = await open();
    const subject = fleet.request('one');
    for (const name of ['bert', 'cleo']) fleet.approve(subject, name);
    fleet.renameTag(fleet.tag(fleet.message('reject', subject), 'bert'), 'windlass/other');
    expect(await evaluate(fleet)).toMatchObject({ state: 'rejected' });
  });
});

/** Returns `ok`, or the reason code and message with which the tip is refused. */
async function verifyTip(fleet: Fleet): Promise<string> {
  const { deps, reader } = fleet.ctx;
  const fault = await checkRevisionSignatures(fleet.ctx, await reader.read(await deps.source.fetch()));
  return fault === null ? 'ok' : `${fault.data['reason']}: ${fault.message}`;
}

it('shows the signers of a request that is not merged, and records nothing about it', async () => {
  const fleet = await open();
  const main = fleet.git('rev-parse', 'HEAD');
  const subject = fleet.request('open');
  fleet.tag(fleet.message('request', subject), 'anna');
  fleet.tag(fleet.message('approve', subject, { body: 'Reason: agreed' }), 'bert');
  fleet.git('reset', '-q', '--hard', main);
  const { code, out } = await runCommand(fleet.ctx.deps, 'requests', 'open', '-o', 'json');
  expect([code, JSON.parse(out)]).toMatchObject([
    0,
    { isUnmerged: true, evaluation: { approvals: [{ principal: 'bert' }], missing: 1 }, said: [{ reason: 'agreed' }] },
  ]);
  expect(fleet.states()).toEqual({});
});

it('lists a request that waits in an open pull request', async () => {
  const fleet = await open();
  const main = fleet.git('rev-parse', 'HEAD');
  fleet.tag(fleet.message('request', fleet.request('open')), 'anna');
  fleet.git('reset', '-q', '--hard', main);
  const deps = { ...fleet.ctx.deps, forge: new MemoryForge() };
  const summary = { id: 'open', state: 'awaitingApprovals', requester: 'anna' };
  const record = { number: 7, merge: null, requests: [{ summary }] } as unknown as FollowedPullRequest;
  deps.state.source.pullRequests.put(`${deps.forge.repository}:main:7`, record);
  const { out } = await runCommand(deps, 'requests', '-o', 'json');
  expect(JSON.parse(out)).toMatchObject([{ id: 'open', isUnmerged: true, pullRequest: 7 }]);
});

describe('a deploy that needs signatures', () => {
  it('head: accepts only a tip signed by a deployer', async () => {
    const fleet = await open({ deploy: 'head' });
    const verdict = () => verifyTip(fleet);
    const compose = { 'stacks/shop/compose.yaml': 'services: { web: { image: "windlass-test/busybox:1" } }\n' };
    fleet.commit(compose);
    expect(await verdict()).toMatch(/^no-signature:/);
    fleet.commit({ 'a.txt': '1' }, 'change', 'mallory');
    expect(await verdict()).toMatch(/^unknown-key:/);
    fleet.commit({ 'a.txt': '2' }, 'change', 'bert');
    expect(await verdict()).toMatch(/^not-a-deployer: .*bert .*anything/);
    fleet.commit({ 'a.txt': '3' }, 'change', 'anna');
    expect(await verdict()).toBe('ok');
  });

  it('head: the commit of a request does not vouch for the unsigned ones below it', async () => {
    const fleet = await open({ deploy: 'head' });
    fleet.request('unsigned', null);
    fleet.request('first');
    expect(await verifyTip(fleet)).toBe('ok');
    const hidden = fleet.commit({ 'a.txt': '1' });
    const refused = new RegExp(`^no-signature: commit ${hidden.slice(0, 12)}`);
    const subject = fleet.request('second');
    expect(await verifyTip(fleet)).toMatch(refused);
    fleet.approve(subject, 'anna');
    expect(await verifyTip(fleet)).toMatch(refused);
    fleet.commit({ 'requests/third.yaml': fleet.file('requests/second.yaml') }, 'Add request third', 'anna');
    expect(await verifyTip(fleet)).toMatch(refused);
    fleet.commit({}, 'Accept', 'anna');
    fleet.request('fourth');
    expect(await verifyTip(fleet)).toBe('ok');
  });

  it('head: a permission applies only after the commit that grants it', async () => {
    const fleet = await open({ deploy: 'head' });
    const verdict = () => verifyTip(fleet);
    const compose = { 'stacks/shop/compose.yaml': 'services: { web: { image: "windlass-test/busybox:1" } }\n' };
    const text = fleet
      .policy(2)
      .replace('stacks: ["*"], requesters: [anna]', 'stacks: ["*"], requesters: [anna, bert]');
    const subject = createHash('sha256').update(text).digest('hex');
    const policy = fleet.subject('trust/policy/v0001.yaml');
    fleet.commit({ 'trust/policy/v0002.yaml': text }, fleet.message('policy', subject, { policy }), 'anna');
    fleet.commit(compose, fleet.message('policy', subject, { policy }), 'bert');
    expect(await verdict()).toMatch(/^not-a-deployer: .*bert .*anything/);
    // The same applies once the new version is stored in the ledger.
    const { deps } = fleet.ctx;
    expect((await loadTrustSnapshot(deps, (await deps.source.tip())!)).chain.effective?.version).toBe(2);
    expect(await verdict()).toMatch(/^not-a-deployer: .*bert .*anything/);
    fleet.commit({ 'a.txt': '1' }, 'change', 'bert');
    expect(await verdict()).toBe('ok');
  });

  it('head: a version signed by tags does not apply to the commit that adds it', async () => {
    const fleet = await open({ deploy: 'head' });
    const text = fleet
      .policy(2)
      .replace('stacks: ["*"], requesters: [anna]', 'stacks: ["*"], requesters: [anna, bert]');
    const subject = createHash('sha256').update(text).digest('hex');
    fleet.commit({ 'trust/policy/v0002.yaml': text, 'a.txt': '1' }, 'grant and use', 'bert');
    const file = join(fleet.dir, 'tag');
    for (const key of ['anna', 'bert']) {
      writeFileSync(file, fleet.message('policy', subject));
      fleet.git('tag', '-u', join(fleet.dir, key), '--cleanup=verbatim', '-F', file, `windlass/policy/${key}`);
    }
    expect(await verifyTip(fleet)).toMatch(/^not-a-deployer: .*bert .*anything/);
  });

  describe('with a policy that changes', () => {
    const compose = { 'stacks/shop/compose.yaml': 'services: { web: { image: "windlass-test/busybox:1" } }\n' };
    const DEPLOYERS = 'stacks: ["*"], requesters: [anna]';
    const sha = (text: string) => createHash('sha256').update(text).digest('hex');
    const verdict = async (fleet: Fleet): Promise<string> => {
      const result = await verifyTip(fleet);
      if (result === 'ok') await fleet.poll();
      return result;
    };
    /** Signs as both admins with tags, so that the branch does not move. */
    const sign = (fleet: Fleet, subject: string, policy: string): void => {
      for (const key of ['anna', 'bert']) {
        const file = join(fleet.dir, 'tag');
        writeFileSync(file, fleet.message('policy', subject, { policy }));
        const name = `windlass/policy/${key}-${subject.slice(0, 8)}`;
        fleet.git('tag', '-u', join(fleet.dir, key), '--cleanup=verbatim', '-F', file, name);
      }
    };
    const begin = async (deploy: 'head' | 'all'): Promise<Fleet> => {
      const fleet = await open();
      fleet.commit({}, 'vouch', 'anna');
      fleet.open(deploy);
      await fleet.poll();
      return fleet;
    };

    it('all: the tag of a signing commit does not make its permission start earlier', async () => {
      const fleet = await begin('all');
      const text = fleet.policy(2).replace(DEPLOYERS, 'stacks: ["*"], requesters: [anna, bert]');
      fleet.commit({ 'trust/policy/v0002.yaml': text }, 'propose', 'anna');
      fleet.tag(fleet.message('policy', sha(text)), 'bert');
      fleet.commit(compose, 'use it', 'bert');
      const message = fleet.message('policy', sha(text));
      fleet.commit({}, message, 'anna');
      fleet.tag(message, 'anna');
      expect(await verdict(fleet)).toMatch(/^not-a-deployer: /);
    });

    it('all: within one push, a permission applies only after it is granted', async () => {
      const fleet = await begin('all');
      const text = fleet.policy(2).replace(DEPLOYERS, 'stacks: ["*"], requesters: [anna, bert]');
      const start = fleet.git('rev-parse', 'HEAD');
      const policy = fleet.subject('trust/policy/v0001.yaml');
      fleet.commit(compose, 'use it', 'bert');
      fleet.commit({ 'trust/policy/v0002.yaml': text }, 'grant it', 'anna');
      sign(fleet, sha(text), policy);
      expect(await verdict(fleet)).toMatch(/^not-a-deployer: .*bert .*anything/);
      fleet.git('reset', '-q', '--hard', start);
      fleet.commit({ 'trust/policy/v0002.yaml': text }, 'grant it', 'anna');
      fleet.commit(compose, 'use it', 'bert');
      expect(await verdict(fleet)).toBe('ok');
    });

    it('head: the deployer of one stack cannot change the hooks or settings of another', async () => {
      const fleet = await begin('head');
      const text = `${fleet.policy(2)}  - { operation: deploy, stacks: [shop], requesters: [anna, bert] }\n`.replace(
        DEPLOYERS,
        'stacks: [bank], requesters: [anna]',
      );
      const bank = 'apiVersion: windlass/v1\nkind: Stack\napp: bank\n';
      const app = {
        'apps/bank/app.yaml': 'apiVersion: windlass/v1\nkind: App\nversion: "1"\n',
        'apps/bank/compose.yaml': compose['stacks/shop/compose.yaml'],
      };
      fleet.commit({ ...app, 'stacks/bank.yaml': bank, 'trust/policy/v0002.yaml': text }, 'grant', 'anna');
      sign(fleet, sha(text), fleet.subject('trust/policy/v0001.yaml'));
      expect(await verdict(fleet)).toBe('ok');
      fleet.commit(compose, 'his own', 'bert');
      expect(await verdict(fleet)).toBe('ok');
      for (const line of ['hooks: { pre_backup: [{ sleep: 1s }] }', 'backup: { keep: { last: 1 } }']) {
        fleet.commit({ 'stacks/bank.yaml': `${bank}${line}\n` }, 'not his', 'bert');
        expect(await verdict(fleet)).toMatch(/^not-a-deployer: .*bert.* bank/);
      }
      // Configuring the node later would deploy this stack without another verification.
      fleet.commit({ 'stacks/bank.yaml': bank, 'stacks/safe.yaml': `${bank}node: barn\n` }, 'elsewhere', 'bert');
      expect(await verdict(fleet)).toMatch(/^not-a-deployer: .*bert.* safe@barn/);
    });

    it('`trace` identifies the signer of a commit by key', async () => {
      const fleet = await begin('head');
      const commits = ['bert', 'mallory', undefined].map((key) => fleet.commit({}, 'change', key));
      await fleet.poll();
      expect(await Promise.all(commits.map((oid) => identifyCommitSigner(fleet.ctx.deps, oid)))).toEqual([
        'bert',
        null,
        null,
      ]);
    });

    it('all: a permission does not apply before its last required signature', async () => {
      const fleet = await begin('all');
      const deploys = (who: string) => `stacks: ["*"], requesters: [${who}]`;
      const two = fleet.policy(2).replace(DEPLOYERS, deploys('anna, bert'));
      const one = fleet.subject('trust/policy/v0001.yaml');
      fleet.commit({ 'trust/policy/v0002.yaml': two }, 'draft', 'anna');
      sign(fleet, sha(two), one);
      expect(await verdict(fleet)).toBe('ok');
      const start = fleet.git('rev-parse', 'HEAD');
      const three = fleet.policy(3).replace(DEPLOYERS, deploys('anna, bert, cleo'));
      const buildMessage = () => fleet.message('policy', sha(three), { policy: sha(two) });
      fleet.commit({ 'trust/policy/v0003.yaml': three }, buildMessage(), 'anna');
      fleet.commit(compose, 'use it', 'cleo');
      fleet.commit({}, buildMessage(), 'bert');
      expect(await verdict(fleet)).toMatch(/^not-a-deployer: .*cleo .*anything/);
      fleet.git('reset', '-q', '--hard', start);
      fleet.commit({ 'trust/policy/v0003.yaml': three }, buildMessage(), 'anna');
      fleet.commit({}, buildMessage(), 'bert');
      fleet.commit(compose, 'use it', 'cleo');
      expect(await verdict(fleet)).toBe('ok');
    });

    it('all: removing a policy file does not hide the early use of a permission', async () => {
      const fleet = await begin('all');
      const text = fleet.policy(2).replace(DEPLOYERS, 'stacks: ["*"], requesters: [anna, bert]');
      const policy = fleet.subject('trust/policy/v0001.yaml');
      fleet.commit({ ...compose, 'trust/policy/v0002.yaml': text }, 'grant and use', 'bert');
      sign(fleet, sha(text), policy);
      expect(await verdict(fleet)).toMatch(/^not-a-deployer: .*bert .*anything/);
      fleet.git('rm', '-q', 'trust/policy/v0002.yaml');
      fleet.commit({}, 'hide it', 'anna');
      expect(await verdict(fleet)).toMatch(/^not-a-deployer: .*bert .*anything/);
    });

    it('head: two versions added in one commit do not apply to that commit', async () => {
      const fleet = await begin('head');
      const two = fleet.policy(2).replace(DEPLOYERS, 'stacks: ["*"], requesters: [anna, bert]');
      const one = fleet.subject('trust/policy/v0001.yaml');
      const three = two.replace('version: 2', 'version: 3').replace(one, sha(two));
      sign(fleet, sha(two), one);
      sign(fleet, sha(three), sha(two));
      fleet.commit(
        { ...compose, 'trust/policy/v0002.yaml': two, 'trust/policy/v0003.yaml': three },
        'grant and use',
        'bert',
      );
      expect(await verdict(fleet)).toMatch(/^not-a-deployer: .*bert .*anything/);
    });

    it.each(['head', 'all'] as const)(
      '%s: a removed deployer cannot regain the permission by signing the policy again',
      async (deploy) => {
        const fleet = await begin(deploy);
        const two = fleet.policy(2).replace(DEPLOYERS, 'stacks: ["*"], requesters: [anna, bert]');
        const one = fleet.subject('trust/policy/v0001.yaml');
        fleet.commit({ 'trust/policy/v0002.yaml': two }, 'grant', 'anna');
        sign(fleet, sha(two), one);
        expect(await verdict(fleet)).toBe('ok');
        const three = fleet.policy(3).replace(DEPLOYERS, 'stacks: ["*"], requesters: [anna]');
        fleet.commit({ 'trust/policy/v0003.yaml': three }, 'take away', 'anna');
        sign(fleet, sha(three), sha(two));
        expect(await verdict(fleet)).toBe('ok');
        fleet.commit(compose, fleet.message('policy', sha(three), { policy: sha(two) }), 'bert');
        expect(await verdict(fleet)).toMatch(/^not-a-deployer: .*bert .*anything/);
      },
    );

    it('all: a permission removed at the tip applies to no commit of the push', async () => {
      const fleet = await begin('all');
      const two = fleet.policy(2).replace(DEPLOYERS, 'stacks: ["*"], requesters: [anna, bert]');
      const one = fleet.subject('trust/policy/v0001.yaml');
      fleet.commit({ 'trust/policy/v0002.yaml': two }, 'grant', 'anna');
      sign(fleet, sha(two), one);
      expect(await verdict(fleet)).toBe('ok');
      const three = fleet.policy(3).replace(DEPLOYERS, 'stacks: ["*"], requesters: [anna]');
      fleet.commit(compose, 'while it holds', 'bert');
      fleet.commit({ 'trust/policy/v0003.yaml': three }, 'take away', 'anna');
      sign(fleet, sha(three), sha(two));
      expect(await verdict(fleet)).toMatch(/^not-a-deployer: .*bert .*anything/);
    });
  });

  it('head: rollback, prune and accept cannot bypass verification', async () => {
    const fleet = await open({ deploy: 'head' });
    const compose = (version: number) => ({
      'stacks/shop/compose.yaml': `services: { web: { image: "windlass-test/busybox:${version}" } }\n`,
    });
    const good = fleet.commit(compose(1), 'change', 'anna');
    await fleet.poll();
    const evil = fleet.commit(compose(2));
    const { deps } = fleet.ctx;
    const cliCtx = new OperationContext(deps);
    await expect(previewPrune(cliCtx)).rejects.toMatchObject({ code: 'NOT_VERIFIED' });
    await expect(recordRollback(cliCtx, 'shop', undefined)).rejects.toMatchObject({ code: 'NOT_VERIFIED' });
    await expect(acceptTip(cliCtx, { tip: evil })).rejects.toMatchObject({ code: 'NOT_VERIFIED' });
    expect(deps.state.stack.rollbacks.list()).toEqual([]);
    fleet.git('reset', '-q', '--hard', good);
    fleet.commit({ 'a.txt': '1' }, 'change', 'anna');
    await deps.source.fetch();
    await expect(recordRollback(cliCtx, 'shop', evil)).rejects.toMatchObject({ code: 'NOT_VERIFIED' });
  });

  it('runs no request while the tip is refused, so an unsigned commit cannot hide a rejection', async () => {
    const fleet = await open({ deploy: 'head', minDelay: '2m' });
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    fleet.commit({}, 'vouch', 'anna');
    const { sim } = fleet;
    const controller = new Controller({ deps: fleet.ctx.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
    try {
      await sim.run(controller.start());
      expect(fleet.states()).toEqual({ one: 'scheduled delay-running' });
      fleet.commit({}, fleet.message('reject', subject), 'cleo');
      fleet.commit({ 'a.txt': 'anything' });
      await sim.clock.advance(10 * 60_000);
      await sim.run(controller.refresh('poll'));
      expect([fleet.removed, fleet.states()]).toEqual([[], { one: 'scheduled delay-running' }]);
      const ready = () =>
        fleet.ctx.deps.store
          .conditions('@fleet')
          .map(({ status, reason, message }) => `${status} ${reason} ${message}`);
      const denied = fleet.git('rev-parse', '--short=12', 'HEAD');
      expect(ready()).toEqual([expect.stringMatching(`^False NotVerified .*${denied}.*not signed`)]);
      const next = fleet.commit({ 'a.txt': 'anything else' });
      await sim.run(controller.refresh('poll'));
      expect(ready()).toEqual([expect.stringContaining(next.slice(0, 12))]);
      fleet.commit({}, 'vouch', 'anna');
      await sim.run(controller.refresh('poll'));
      expect(ready()).toEqual(['True Succeeded ']);
      fleet.commit({}, 'vouch', 'anna');
      await sim.run(controller.refresh('poll'));
      expect([fleet.removed, fleet.states()]).toEqual([[], { one: 'rejected rejected-by-approver' }]);
    } finally {
      await controller.stop();
    }
  });

  it('runs no request while the source is unreachable', async () => {
    const fleet = await open({ minDelay: '2m' });
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    const controller = new Controller({ deps: fleet.ctx.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
    try {
      await fleet.sim.run(controller.start());
      renameSync(fleet.bare, `${fleet.bare}.away`);
      await fleet.sim.clock.advance(10 * 60_000);
      await fleet.sim.run(controller.refresh('poll'));
      expect(fleet.removed).toEqual([]);
      renameSync(`${fleet.bare}.away`, fleet.bare);
      await fleet.sim.run(controller.refresh('poll'));
      expect(fleet.removed).toEqual(['shop_data']);
    } finally {
      await controller.stop();
    }
  });

  it('an oversized policy file blocks no request', async () => {
    const fleet = await open();
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    fleet.commit({ 'trust/policy/v0002.yaml': `# ${'x'.repeat(2_000_000)}\n` });
    fleet.approve(subject, 'cleo');
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
  });

  it('verifies the already accepted tip when signatures become required', async () => {
    const fleet = await open();
    fleet.open('head');
    const verdict = async () =>
      checkRevisionSignatures(fleet.ctx, await fleet.ctx.reader.read(await fleet.ctx.deps.source.fetch()));
    expect((await verdict())?.code).toBe('NOT_VERIFIED');
    fleet.open('all');
    expect((await verdict())?.code).toBe('NOT_VERIFIED');
    fleet.commit({}, 'vouch', 'anna');
    fleet.open('head');
    expect(await verdict()).toBeNull();
    await fleet.poll();
    expect(await verdict()).toBeNull();
  });

  it('refuses a signed tip that does not descend from the genesis commit', async () => {
    const fleet = await open({ deploy: 'head' });
    fleet.git('checkout', '-q', '--orphan', 'other');
    const tip = fleet.commit({ 'a.txt': '1' }, 'another history', 'anna');
    const { deps, reader } = fleet.ctx;
    await deps.source.fetch();
    expect((await checkRevisionSignatures(fleet.ctx, await reader.read(tip)))?.data).toMatchObject({
      reason: 'tip-not-from-genesis',
    });
    await expect(acceptTip(new OperationContext(deps), { tip })).rejects.toMatchObject({ code: 'NOT_VERIFIED' });
  });

  it('all: the history before the anchor needs no signature, and everything after it does', async () => {
    const fleet = await open({ deploy: 'all' });
    const { deps, reader } = fleet.ctx;
    const snapshot = await reader.read(await deps.source.fetch());
    await expect(verifyDeploy(deps, snapshot, null)).rejects.toMatchObject({ code: 'NOT_VERIFIED' });
    fleet.git('reset', '-q', '--hard', fleet.genesis);
    fleet.commit({ 'trust/policy/v0001.yaml': fleet.policy(1) }, 'begin', 'anna');
    const signed = await reader.read(await deps.source.fetch());
    expect(await verifyDeploy(deps, signed, null)).toEqual({ signer: 'anna' });
  });

  it('all: refuses an oversized commit without a repository error', { tags: 'release-only' }, async () => {
    const fleet = await open({ deploy: 'all' });
    const before = await fleet.ctx.reader.read(await fleet.ctx.deps.source.fetch());
    fleet.commit({ 'a.txt': '1' }, `large\n\n${'x'.repeat(9 * 1024 * 1024)}`, 'anna');
    fleet.commit({ 'a.txt': '2' }, 'change', 'anna');
    const { deps, reader } = fleet.ctx;
    const snapshot = await reader.read(await deps.source.fetch());
    expect((await checkRevisionSignatures(fleet.ctx, snapshot, before))?.data['reason']).toBe('object-too-large');
    fleet.request('one');
    await acceptRevision(deps, await deps.source.fetch());
    expect(await fleet.poll()).toEqual({ one: 'awaitingApprovals approvals-missing' });
  });

  it('all: a controller continues past unsigned commits once the operator accepts a signed tip', async () => {
    const fleet = await open({ deploy: 'all' });
    const { sim } = fleet;
    fleet.commit({ 'a.txt': '1' }, 'change', 'anna');
    const controller = new Controller({ deps: fleet.ctx.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
    const ready = () => fleet.ctx.deps.store.conditions('@fleet').map(({ status, reason }) => `${status} ${reason}`);
    try {
      await sim.run(controller.start());
      fleet.commit({ 'a.txt': '2' });
      const tip = fleet.commit({ 'a.txt': '3' }, 'change', 'anna');
      await sim.run(controller.refresh('poll'));
      expect(ready()).toEqual(['False NotVerified']);
      await acceptRevision(fleet.ctx.deps, tip, { rewritten: true });
      await sim.run(controller.refresh('poll'));
      expect(ready()).toEqual(['True Succeeded']);
      const unsigned = fleet.commit({ 'a.txt': '4' });
      await sim.run(controller.refresh('poll'));
      await acceptRevision(fleet.ctx.deps, unsigned, { rewritten: true });
      await sim.run(controller.refresh('poll'));
      expect(ready()).toEqual(['False NotVerified']);
    } finally {
      await controller.stop();
    }
  });

  it('all: one unsigned commit in between refuses the rest', async () => {
    const fleet = await open({ deploy: 'all' });
    const { deps, reader } = fleet.ctx;
    const verdict = async () => checkRevisionSignatures(fleet.ctx, await reader.read(await deps.source.fetch()));
    fleet.commit({ 'a.txt': '1' }, 'change', 'anna');
    expect(await verdict()).toBeNull();
    fleet.commit({ 'a.txt': '2' }, 'change');
    fleet.commit({ 'a.txt': '3' }, 'change', 'anna');
    expect((await verdict())?.code).toBe('NOT_VERIFIED');
  });
});
