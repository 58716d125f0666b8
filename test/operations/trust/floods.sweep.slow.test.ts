// Floods a repository with files and statements. Neither may block other requests or deploys.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { checkRevisionSignatures } from '../../../src/operations/source/verify-revision.ts';
import { loadTrustSnapshot } from '../../../src/operations/trust/trust-snapshot.ts';
import { HOUR, open } from './signed-fleet.ts';

describe('a flood of files', () => {
  it('causes a warning but blocks neither a scheduled request nor a deploy', async () => {
    const fleet = await open({ deploy: 'head', minDelay: '2h' });
    const subject = fleet.request('zebra');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    expect(await fleet.poll()).toEqual({ zebra: 'scheduled delay-running' });
    for (let index = 0; index < 20; index++)
      writeFileSync(join(fleet.clone, `requests/a${index}.yaml`), `# ${'x'.repeat(1_000_000)} ${index}\n`);
    fleet.git('add', 'requests');
    fleet.commit({}, 'flood', 'anna');
    const { deps, reader } = fleet.ctx;
    const tip = await deps.source.fetch();
    expect(await checkRevisionSignatures(fleet.ctx, await reader.read(tip))).toBeNull();
    await fleet.sim.clock.advance(3 * HOUR);
    expect((await fleet.poll())['zebra']).toBe('succeeded done');
    const events = deps.store.events({}).filter(({ level, reason }) => level === 'warning' && reason === 'Request');
    expect(events.map(({ message }) => message)).toEqual([expect.stringMatching(/\b12 files/)]);
  }, 60_000);
});

describe('a flood of statements', () => {
  it('refuses only the request that it refers to, and blocks no deploy', async () => {
    const fleet = await open({ deploy: 'head' });
    const one = fleet.request('one', 'anna', '[shop_data]');
    const two = fleet.request('two', 'anna', '[shop_data]');
    const main = fleet.git('rev-parse', 'HEAD');
    const message = fleet.message('approve', one);
    const commits = Array.from(
      { length: 1_001 },
      (_, index) =>
        `commit refs/heads/flood\ncommitter M <m@example.org> ${1_700_000_000 + index} +0000\ndata ${message.length}\n${message}${index === 0 ? `from ${main}\n` : ''}\n`,
    );
    execFileSync('git', ['fast-import', '--quiet'], { cwd: fleet.clone, input: commits.join('') });
    fleet.git('merge', '-q', '--ff-only', 'flood');
    for (const subject of [one, two]) for (const name of ['bert', 'cleo']) fleet.approve(subject, name);
    fleet.commit({}, 'vouch', 'anna');
    const { deps, reader } = fleet.ctx;
    expect(await checkRevisionSignatures(fleet.ctx, await reader.read(await deps.source.fetch()))).toBeNull();
    expect(await fleet.poll()).toEqual({ one: 'verifying too-many-statements', two: 'succeeded done' });
  }, 60_000);

  it('of 70 MiB about a policy blocks neither deploys nor later admin signatures', {
    tags: 'release-only',
    timeout: 120_000,
  }, async () => {
    const fleet = await open({ deploy: 'head' });
    fleet.commit({}, 'vouch', 'anna');
    await fleet.poll();
    const text = fleet.policy(2);
    fleet.commit({ 'trust/policy/v0002.yaml': text }, 'draft', 'anna');
    const subject = fleet.subject('trust/policy/v0002.yaml');
    const policy = fleet.subject('trust/policy/v0001.yaml');
    const main = fleet.git('rev-parse', 'HEAD');
    const flood = (sizeBytes: number, count: number, from = '') => {
      const message = fleet.message('policy', subject, { policy, body: 'x'.repeat(sizeBytes) });
      return Array.from(
        { length: count },
        (_, index) =>
          `commit refs/heads/flood\ncommitter M <m@example.org> ${1_700_000_000 + index} +0000\ndata ${message.length}\n${message}${index === 0 ? from : ''}\n`,
      );
    };
    const input = [...flood(60_000, 700, `from ${main}\n`), ...flood(1_000_000, 28)].join('');
    execFileSync('git', ['fast-import', '--quiet', '--force'], { cwd: fleet.clone, input });
    fleet.git('merge', '-q', '--ff-only', 'flood');
    fleet.commit({}, 'vouch', 'anna');
    const { deps, reader } = fleet.ctx;
    const verdict = async () => checkRevisionSignatures(fleet.ctx, await reader.read(await deps.source.fetch()));
    const version = async () => (await loadTrustSnapshot(deps, (await deps.source.tip())!)).chain.effective?.version;
    expect([await verdict(), await version()]).toEqual([null, 1]);
    for (const admin of ['bert', 'anna']) fleet.commit({}, fleet.message('policy', subject, { policy }), admin);
    expect([await verdict(), await version()]).toEqual([null, 2]);
  });

  it('about many versions is read within limits, and the next version still takes effect', {
    tags: 'release-only',
    timeout: 120_000,
  }, async () => {
    const fleet = await open({ deploy: 'head' });
    fleet.commit({}, 'vouch', 'anna');
    await fleet.poll();
    const [path, policy] = ['trust/policy/v0002.yaml', fleet.subject('trust/policy/v0001.yaml')];
    const later = Array.from(
      { length: 6 },
      (_, index) => [`trust/policy/v000${index + 3}.yaml`, `# ${index}\n`] as const,
    );
    const main = fleet.commit({ [path]: fleet.policy(2), ...Object.fromEntries(later) }, 'draft', 'anna');
    const commits = later.flatMap(([file]) => {
      const message = fleet.message('policy', fleet.subject(file), { policy, body: 'x'.repeat(60_000) });
      return Array.from(
        { length: 280 },
        (_, index) =>
          `commit refs/heads/flood\ncommitter M <m@example.org> ${1_700_000_000 + index} +0000\ndata ${message.length}\n${message}${file === later[0]?.[0] && index === 0 ? `from ${main}\n` : ''}\n`,
      );
    });
    execFileSync('git', ['fast-import', '--quiet', '--force'], { cwd: fleet.clone, input: commits.join('') });
    fleet.git('merge', '-q', '--ff-only', 'flood');
    fleet.commit({}, 'vouch', 'anna');
    const { deps } = fleet.ctx;
    const version = async (tip: string) => (await loadTrustSnapshot(deps, tip)).chain.effective?.version;
    const tip = await deps.source.fetch();
    expect(await version(tip)).toBe(1);
    const reads = vi.spyOn(deps.source, 'object');
    expect(await version(tip)).toBe(1);
    const read = await Promise.all(reads.mock.results.map(({ value }) => value as Promise<{ bytes: Uint8Array }>));
    expect(read.reduce((sum, { bytes }) => sum + bytes.length, 0) / 1024 / 1024).toBeLessThan(66);
    reads.mockRestore();
    for (const admin of ['bert', 'anna'])
      fleet.commit({}, fleet.message('policy', fleet.subject(path), { policy }), admin);
    expect(await version(await deps.source.fetch())).toBe(2);
  });

  it('in tags does not block later admin signatures in tags', async () => {
    const fleet = await open({ deploy: 'head' });
    const text = fleet.policy(2);
    const main = fleet.commit({ 'trust/policy/v0002.yaml': text }, 'draft', 'anna');
    const subject = fleet.subject('trust/policy/v0002.yaml');
    const policy = fleet.subject('trust/policy/v0001.yaml');
    const message = fleet.message('policy', subject, { policy });
    const tags = Array.from(
      { length: 501 },
      (_, index) =>
        `tag windlass/a${index}\nfrom ${main}\ntagger M <m@example.org> ${1_700_000_000 + index} +0000\ndata ${message.length}\n${message}\n`,
    );
    execFileSync('git', ['fast-import', '--quiet'], { cwd: fleet.clone, input: tags.join('') });
    const { deps } = fleet.ctx;
    const version = async () => (await loadTrustSnapshot(deps, await deps.source.fetch())).chain.effective?.version;
    expect(await version()).toBe(1);
    const file = join(fleet.dir, 'tag');
    for (const key of ['anna', 'bert']) {
      writeFileSync(file, fleet.message('policy', subject, { policy }));
      fleet.git('tag', '-u', join(fleet.dir, key), '--cleanup=verbatim', '-F', file, `windlass/policy/${key}`);
    }
    expect(await version()).toBe(2);
    expect(await version()).toBe(2);
  }, 60_000);

  it('about the placeholder for unread policy files is not read once per file', async () => {
    const fleet = await open({ deploy: 'head' });
    fleet.commit({}, 'vouch', 'anna');
    await fleet.poll();
    for (let version = 100; version < 200; version++)
      writeFileSync(join(fleet.clone, `trust/policy/v0${version}.yaml`), `# ${version}\n`);
    fleet.git('add', 'trust');
    const main = fleet.commit({}, 'far away');
    const unread = createHash('sha256')
      .update(new Uint8Array(1024 * 1024 + 1))
      .digest('hex');
    const message = fleet.message('policy', unread);
    const commits = Array.from(
      { length: 50 },
      (_, index) =>
        `commit refs/heads/flood\ncommitter M <m@example.org> ${1_700_000_000 + index} +0000\ndata ${message.length}\n${message}${index === 0 ? `from ${main}\n` : ''}\n`,
    );
    execFileSync('git', ['fast-import', '--quiet'], { cwd: fleet.clone, input: commits.join('') });
    fleet.git('merge', '-q', '--ff-only', 'flood');
    fleet.commit({}, 'vouch', 'anna');
    const { deps, reader } = fleet.ctx;
    const snapshot = await reader.read(await deps.source.fetch());
    const reads = vi.spyOn(deps.source, 'object');
    expect(await checkRevisionSignatures(fleet.ctx, snapshot)).toBeNull();
    expect(reads.mock.calls.length).toBeLessThan(200);
  }, 60_000);

  it('in tags blocks requests, but not deploys if a policy is stored', async () => {
    const fleet = await open({ deploy: 'head' });
    fleet.request('one');
    fleet.commit({}, 'vouch', 'anna');
    await fleet.poll();
    const { deps, reader } = fleet.ctx;
    const tags = async () => {
      throw new Fault('GIT_TOO_LARGE', 'too many tags');
    };
    const source = {
      spec: deps.source.spec,
      tags,
      variant: () => null,
      streamBlobs: () => null,
    } as unknown as typeof deps.source;
    for (const name of ['tip', 'fetch', 'commit', 'descends', 'list', 'blob', 'object', 'commitsSince'] as const)
      Object.assign(source, { [name]: (deps.source[name] as (...args: unknown[]) => unknown).bind(deps.source) });
    const ctx = new OperationContext({ ...deps, source });
    const tip = await deps.source.fetch();
    expect(await checkRevisionSignatures(ctx, await reader.read(tip))).toBeNull();
    await expect(loadTrustSnapshot({ ...deps, source }, tip)).rejects.toThrow('too many tags');
  });
});
