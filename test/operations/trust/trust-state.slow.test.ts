// Tests requests and policies across crashes, damaged state and policy changes, with real signed commits.
import { createHash } from 'node:crypto';
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { openLedger } from '../../../src/adapters/sqlite/ledger.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { Dependencies } from '../../../src/operations/dependencies.ts';
import { runRequests } from '../../../src/operations/requests/run-requests.ts';
import { checkRevisionSignatures } from '../../../src/operations/source/verify-revision.ts';
import { loadTrustSnapshot } from '../../../src/operations/trust/trust-snapshot.ts';
import { FLEET, Fleet, fleets, HOUR, open, runCommand } from './signed-fleet.ts';

describe('after a crash', () => {
  const approved = async (aheadMs = 0): Promise<Fleet> => {
    const fleet = await open();
    fleet.aheadMs = aheadMs;
    fleet.recreateVolume('shop_more');
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    return fleet;
  };

  it('a claimed request is evaluated again and finished', async () => {
    const fleet = await approved();
    fleet.onRemove = () => {
      throw Object.assign(new Error('killed'), {});
    };
    const ledger = fleet.ctx.deps.trust!.ledger!;
    const { claim } = ledger;
    Object.assign(ledger, {
      claim: (...args: Parameters<typeof claim>) => {
        claim(...args);
        throw new Error('killed');
      },
    });
    await expect(fleet.poll()).rejects.toThrow('killed');
    Object.assign(ledger, { claim });
    expect(fleet.states()).toEqual({ one: 'claimed claimed' });
    fleet.open();
    fleet.onRemove = () => {};
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
    expect(fleet.removed).toEqual(['shop_data', 'shop_more']);
    const receipt = fleet.ctx.deps.trust!.ledger!.receipt('one');
    expect(receipt).toMatchObject({ subject: fleet.subject('requests/one.yaml'), outcome: 'succeeded' });
    expect(receipt?.statements).toHaveLength(3);
  });

  it('a claim follows its stored plan, and nothing is awaited between the idle check and the claim', async () => {
    const { ctx, sim } = await approved();
    const ledger = ctx.deps.trust!.ledger!;
    let isJustChecked = false;
    const isBusy = (): boolean => {
      isJustChecked = true;
      queueMicrotask(() => (isJustChecked = false));
      return false;
    };
    const claim = vi.spyOn(ledger, 'claim').mockImplementation(() => {
      throw new Fault('CANCELLED', 'killed', { data: { isJustChecked, plans: ctx.deps.state.request.intents.ids() } });
    });
    const running = runRequests(ctx, await ctx.deps.source.fetch(), new AbortController().signal, isBusy);
    await expect(sim.run(running)).rejects.toMatchObject({ data: { isJustChecked: true, plans: ['one'] } });
    claim.mockRestore();
  });

  it('a claimed request without a stored plan becomes indeterminate and changes nothing', async () => {
    const fleet = await approved();
    const ledger = fleet.ctx.deps.trust!.ledger!;
    const { claim } = ledger;
    Object.assign(ledger, {
      claim: (...args: Parameters<typeof claim>) => {
        claim(...args);
        throw new Error('killed');
      },
    });
    await expect(fleet.poll()).rejects.toThrow('killed');
    Object.assign(ledger, { claim });
    fleet.ctx.deps.state.request.intents.delete('one');
    expect(await fleet.poll()).toEqual({ one: 'indeterminate interrupted' });
    expect(await fleet.poll()).toEqual({ one: 'indeterminate interrupted' });
    expect(fleet.removed).toEqual([]);
  });

  it('a resumed purge does not remove a recreated volume', async () => {
    const fleet = await approved();
    const { deps } = fleet.ctx;
    const ledger = deps.trust!.ledger!;
    let hasCrashed = false;
    fleet.onRemove = (name) => {
      if (name === 'shop_more') {
        hasCrashed = true;
        throw new Error('killed');
      }
    };
    const put = ledger.putSnapshot;
    Object.assign(ledger, {
      putSnapshot: (snapshot: Parameters<typeof put>[0]) => {
        if (hasCrashed) throw new Error('killed');
        put(snapshot);
      },
    });
    await expect(fleet.poll()).rejects.toThrow('killed');
    expect(fleet.removed).toEqual(['shop_data']);
    fleet.open();
    fleet.onRemove = () => {};
    fleet.recreateVolume('shop_data');
    expect((await fleet.poll())['one']).toBe('failed PLAN_STALE');
    expect(fleet.sim.world.engine.volumes.has('shop_data')).toBe(true);
  });

  const loseLedger = async (fleet: Fleet): Promise<void> => {
    await fleet.sim.clock.advance(10_000);
    fleet.deleteLedger();
  };

  it('a lost ledger runs nothing that was signed before it, not even under another id, until it is signed again', async () => {
    const fleet = await approved();
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
    fleet.recreateVolume('shop_data');
    await loseLedger(fleet);
    expect(await fleet.poll()).toEqual({ one: 'verifying request-predates-ledger' });
    fleet.commit({ 'requests/two.yaml': fleet.file('requests/one.yaml') });
    expect(await fleet.poll()).toEqual({
      one: 'verifying request-predates-ledger',
      two: 'verifying request-predates-ledger',
    });
    expect(fleet.sim.world.engine.volumes.has('shop_data')).toBe(true);
    fleet.git('rm', '-q', 'requests/two.yaml');
    const subject = fleet.subject('requests/one.yaml');
    fleet.commit({}, fleet.message('request', subject), 'anna');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    expect((await fleet.poll())['one']).toBe('succeeded done');
  });

  it('a lost ledger does not rerun a request signed with a fast clock, but runs new ones immediately', async () => {
    const fleet = await approved(240_000);
    expect(await fleet.poll()).toEqual({ one: 'scheduled dated-ahead' });
    await fleet.sim.clock.advance(240_000);
    fleet.aheadMs = 0;
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
    fleet.recreateVolume('shop_data');
    await loseLedger(fleet);
    // This holds even if the new ledger starts at a commit before the request.
    fleet.ctx.deps.trust!.ledger!.acceptTip(fleet.git('rev-parse', 'HEAD~3'), null, fleet.sim.clock.nowMs());
    expect(await fleet.poll()).toEqual({ one: 'verifying request-predates-ledger' });
    expect(fleet.sim.world.engine.volumes.has('shop_data')).toBe(true);
    const subject = fleet.request('two');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    expect(await fleet.poll()).toEqual({ one: 'verifying request-predates-ledger', two: 'succeeded done' });
  });

  it('a ledger lost during a history rewrite is initialised once the accepted history returns', async () => {
    const fleet = await open();
    const before = fleet.git('rev-parse', 'HEAD').trim();
    const tip = fleet.commit({ 'README.md': 'more\n' });
    await fleet.poll();
    await loseLedger(fleet);
    fleet.git('reset', '-q', '--hard', before);
    const { deps } = fleet.ctx;
    const { ledger } = deps.trust!;
    const controller = new Controller({ deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
    await fleet.sim.run(controller.start());
    try {
      await fleet.sim.run(fleet.sim.clock.sleep(3_000));
      expect(ledger!.beginning()).toBeNull();
      fleet.git('reset', '-q', '--hard', tip);
      for (let tries = 0; tries < 100 && ledger!.beginning() === null; tries++)
        await fleet.sim.run(fleet.sim.clock.sleep(500));
      expect(ledger!.beginning()?.tip).toBe(tip);
    } finally {
      await fleet.sim.run(controller.stop());
    }
  });

  it('a ledger copied to another host does not rerun requests', async () => {
    const fleet = await approved();
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
    fleet.ctx.deps.trust!.ledger!.close();
    const copy = readFileSync(join(fleet.sim.dir, 'ledger.db'));
    await loseLedger(fleet);
    fleet.ctx.deps.trust!.ledger!.close();
    for (const suffix of ['-wal', '-shm']) rmSync(join(fleet.sim.dir, `ledger.db${suffix}`), { force: true });
    writeFileSync(join(fleet.sim.dir, 'ledger.db'), copy);
    fleet.open();
    fleet.recreateVolume('shop_data');
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
    expect(fleet.sim.world.engine.volumes.has('shop_data')).toBe(true);
  });

  it('setting the clock back does not shorten a delay, rerun a request or revive an expired one', async () => {
    const fleet = await open({ minDelay: '2h' });
    const { clock } = fleet.sim;
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    const over = fleet.request('over');
    expect(await fleet.poll()).toMatchObject({ one: 'scheduled delay-running' });
    await clock.advance(HOUR);
    const now = clock.nowMs.bind(clock);
    clock.nowMs = () => now() - 3 * HOUR;
    expect((await fleet.poll())['one']).toMatch(/^verifying request-unsigned/);
    clock.nowMs = now;
    expect((await fleet.poll())['one']).toBe('scheduled delay-running');
    await clock.advance(HOUR + 1000);
    expect((await fleet.poll())['one']).toBe('succeeded done');
    fleet.recreateVolume('shop_data');
    await clock.advance(48 * HOUR);
    expect((await fleet.poll())['over']).toBe('expired request-expired');
    clock.nowMs = () => now() - 49 * HOUR;
    fleet.approve(over, 'bert');
    fleet.approve(over, 'cleo');
    clock.nowMs = () => now() - 24 * HOUR;
    expect(await fleet.poll()).toEqual({ one: 'succeeded done', over: 'expired request-expired' });
    expect(fleet.removed).toEqual(['shop_data']);
  });
});

describe('a state directory that cannot be written', () => {
  const approved = async (): Promise<Fleet> => {
    const fleet = await open();
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    return fleet;
  };
  const full = (): never => {
    throw new Fault('FILES_FAILED', 'the disk is full');
  };
  type InjectFault = (fleet: Fleet) => void;
  const onLedger =
    (name: 'claim' | 'firstSeen' | 'putSnapshot' | 'acceptTip', when: (payload: string) => boolean): InjectFault =>
    ({ ctx }) => {
      const { ledger } = ctx.deps.trust!;
      const real = ledger![name] as (...args: unknown[]) => unknown;
      let hasFailed = false;
      const put = (...args: unknown[]) => {
        if (hasFailed || !when(JSON.stringify(args))) return real(...args);
        hasFailed = true;
        return full();
      };
      Object.assign(ledger!, { [name]: put });
    };
  const onStore =
    (name: 'putValue' | 'putRun' | 'deleteValue', when: (payload: string) => boolean): InjectFault =>
    ({ sim }) => {
      const { store } = sim.deps;
      const real = store[name].bind(store) as (...args: unknown[]) => unknown;
      let hasFailed = false;
      const put = (...args: unknown[]) => {
        if (hasFailed || !when(JSON.stringify(args))) return real(...args);
        hasFailed = true;
        return full();
      };
      Object.assign(store, { [name]: put });
    };

  it.each<readonly [string, InjectFault, readonly string[]]>([
    ['when an approval is first seen', onLedger('firstSeen', () => true), []],
    ['when storing the status', onLedger('putSnapshot', (payload) => payload.includes('"scheduled"')), []],
    ['when storing the plan', onStore('putValue', (payload) => payload.includes('request-intent')), []],
    ['when claiming', onLedger('claim', () => true), []],
    ['when recording the start', onLedger('putSnapshot', (payload) => payload.includes('"executing"')), []],
    ['when storing the run', onStore('putRun', (payload) => payload.includes('running')), []],
    ['during the purge', onStore('deleteValue', (payload) => payload.includes('orphaned/')), ['shop_data']],
    ['when finishing the run', onStore('putRun', (payload) => payload.includes('succeeded')), ['shop_data']],
    ['when storing the receipt', onLedger('putSnapshot', (payload) => payload.includes('"succeeded"')), ['shop_data']],
    ['when deleting the plan', onStore('deleteValue', (payload) => payload.includes('request-intent')), ['shop_data']],
  ])('fails %s, and the request runs exactly once when space is free again', async (_, injectFault, gone) => {
    const fleet = await approved();
    injectFault(fleet);
    await expect(fleet.poll()).rejects.toThrow('the disk is full');
    expect(fleet.removed).toEqual(gone);
    expect((await fleet.poll())['one']).toBe('succeeded done');
    expect(fleet.removed).toEqual(['shop_data']);
    expect(fleet.ctx.deps.trust!.ledger!.receipt('one')?.outcome).toBe('succeeded');
    fleet.recreateVolume('shop_data');
    await fleet.poll();
    expect(fleet.removed).toEqual(['shop_data']);
  });

  it('blocks only the affected request and later requests for the same stack', async () => {
    const fleet = await open();
    fleet.recreateVolume('shop_more');
    fleet.sim.world.engine.addVolume('blog_data', { 'com.docker.compose.project': 'blog' });
    const one = fleet.request('one', 'anna', '[shop_data]');
    const path = 'requests/two.yaml';
    const text = fleet
      .file('requests/one.yaml')
      .replace('stack: shop', 'stack: blog')
      .replace('shop_data', 'blog_data');
    const two = createHash('sha256').update(text).digest('hex');
    fleet.commit({ [path]: text }, fleet.message('request', two), 'anna');
    const three = fleet.request('three', 'anna', '[shop_more]');
    for (const subject of [one, two, three]) for (const name of ['bert', 'cleo']) fleet.approve(subject, name);
    const { deps } = fleet.sim;
    const real = deps.store.deleteValue.bind(deps.store);
    const stuck = vi.spyOn(deps.store, 'deleteValue').mockImplementation((key) => {
      if (key === 'orphaned/shop_data') full();
      real(key);
    });
    const log: string[] = [];
    const poll = async () => {
      const tip = await fleet.ctx.deps.source.fetch();
      await fleet.sim.run(
        runRequests(
          fleet.ctx,
          tip,
          new AbortController().signal,
          () => false,
          (line, level) => log.push(level === 'error' ? `error ${line}` : line),
        ),
      );
      return fleet.states();
    };
    await expect(poll()).rejects.toThrow('the disk is full');
    for (let polls = 0; polls < 2; polls++)
      expect(await poll()).toEqual({ one: 'executing executing', two: 'succeeded done', three: 'scheduled waits' });
    expect(log.filter((line) => line.startsWith('error'))).toEqual(
      Array(2).fill(expect.stringMatching(/^error request one: the disk is full/)),
    );
    expect(log.filter((line) => line.startsWith('request three scheduled: waits'))).toEqual([
      expect.stringMatching(/waits: request one /),
    ]);
    expect(fleet.removed).toEqual(['shop_data', 'blog_data']);
    stuck.mockRestore();
    expect(await poll()).toEqual({ one: 'succeeded done', two: 'succeeded done', three: 'succeeded done' });
    expect(fleet.removed).toEqual(['shop_data', 'blog_data', 'shop_more']);
  });
});

describe('a clock that was a year ahead', () => {
  it('runs nothing early, and the requests it expired must be created again', async () => {
    const fleet = await open({ minDelay: '2h' });
    const { clock } = fleet.sim;
    const subject = fleet.request('one');
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    expect(await fleet.poll()).toEqual({ one: 'scheduled delay-running' });
    const now = clock.nowMs.bind(clock);
    clock.nowMs = () => now() + 365 * 24 * HOUR;
    expect(await fleet.poll()).toEqual({ one: 'expired request-expired' });
    clock.nowMs = now;
    await clock.advance(3 * HOUR);
    expect([await fleet.poll(), fleet.removed]).toEqual([{ one: 'expired request-expired' }, []]);
    const two = fleet.request('two');
    fleet.approve(two, 'bert');
    fleet.approve(two, 'cleo');
    expect((await fleet.poll())['two']).toBe('scheduled delay-running');
    await clock.advance(2 * HOUR + 1000);
    expect((await fleet.poll())['two']).toBe('succeeded done');
  });
});

describe('windlass doctor', () => {
  const doctor = async (fleet: Fleet, trust: Partial<NonNullable<Dependencies['trust']>> = {}) => {
    const deps = fleet.ctx.deps;
    const { out } = await runCommand({ ...deps, trust: { ...deps.trust!, ...trust } }, 'doctor', '-o', 'json');
    const checks: { check: string }[] = JSON.parse(out);
    return checks.find(({ check }) => check === 'trust');
  };

  it('reports whether signatures can be verified, with help for each problem', async () => {
    const fleet = await open();
    expect(await doctor(fleet)).toMatchObject({
      ok: true,
      says: expect.stringMatching(/^deploy: none, policy version 1, ledger at /),
    });
    expect(await doctor(fleet, { files: async () => ({ revoked: null }) })).toMatchObject({
      ok: false,
      says: expect.stringContaining('trust.revokedFile'),
      help: expect.stringContaining('empty'),
    });
    expect(
      await doctor(fleet, { files: async () => ({ revoked: Buffer.from('# list\nnonsense\u001b\n') }) }),
    ).toMatchObject({
      ok: false,
      says: expect.stringMatching(/^trust\.revokedFile:2: .*nonsense/),
      help: expect.stringContaining('revocation list'),
    });
    const { anchor } = fleet.ctx.deps.trust!;
    expect(await doctor(fleet, { anchor: { ...anchor!, ref: 'refs/heads/other' } })).toMatchObject({
      ok: false,
      says: expect.stringContaining('refs/heads/other'),
      help: expect.stringContaining('sources'),
    });
    expect(await doctor(fleet, { anchor: { ...anchor!, policySha256: 'f'.repeat(64) } })).toMatchObject({
      ok: false,
      says: expect.stringContaining('policy-not-anchored'),
      help: expect.stringContaining('anchor'),
    });
    mkdirSync(join(fleet.dir, 'empty'));
    const empty = openLedger({ directory: join(fleet.dir, 'empty'), fleet: FLEET });
    try {
      expect(await doctor(fleet, { ledger: empty })).toMatchObject({
        ok: true,
        says: expect.stringContaining('the ledger is new'),
      });
    } finally {
      empty.close();
    }
  });

  it('reports when signatures are not required', async () => {
    const { deps } = (await open()).ctx;
    const { out } = await runCommand(
      { ...deps, trust: { deploy: 'none', files: async () => ({}) } as never },
      'doctor',
      '--all',
    );
    expect(out).toMatch(/^ok {3}trust +deploy: none, no (trust )?anchor/m);
  });
});

describe('invalid files in requests/', () => {
  it('are each refused with a reason and do not block a valid request', async () => {
    const fleet = await open();
    const subject = fleet.request('one');
    const text = fleet.file('requests/one.yaml');
    symlinkSync('one.yaml', join(fleet.clone, 'requests/link.yaml'));
    mkdirSync(join(fleet.clone, 'requests/folder.yaml'));
    writeFileSync(join(fleet.clone, 'requests/folder.yaml/a.yaml'), text);
    fleet.git('add', 'requests');
    fleet.git('update-index', '--add', '--cacheinfo', `160000,${fleet.genesis},requests/module.yaml`);
    const odd: Readonly<Record<string, string>> = {
      big: `# ${'x'.repeat(10 * 1024 * 1024)}\n${text}`,
      crlf: text.replaceAll('\n', '\r\n'),
      bom: `\ufeff${text}`,
      twice: `${text}"stack": bank\n`,
      js: text.replace('reason: ', 'reason: !!js/function '),
      tab: text.replace('stack:', '\tstack:'),
      two: `${text}---\n${text}`,
    };
    fleet.commit(Object.fromEntries(Object.entries(odd).map(([id, content]) => [`requests/${id}.yaml`, content])));
    fleet.commit({ 'requests/two\nlines.yaml': text });
    fleet.commit({ 'requests/ü.yaml': text, 'requests/-a.yaml': text, [`requests/${'a'.repeat(200)}.yaml`]: text });
    fleet.approve(subject, 'bert');
    fleet.approve(subject, 'cleo');
    expect(await fleet.poll()).toEqual({
      big: 'verifying request-too-large',
      bom: 'verifying request-unsigned',
      crlf: 'verifying request-unsigned',
      js: 'verifying request-invalid',
      link: 'verifying request-not-regular',
      module: 'verifying request-not-regular',
      one: 'succeeded done',
      tab: 'verifying request-invalid',
      twice: 'verifying request-invalid',
      two: 'verifying request-invalid',
    });
    const { misnamed } = await loadTrustSnapshot(fleet.ctx.deps, (await fleet.ctx.deps.source.tip())!);
    expect(misnamed).toHaveLength(5);
    expect(misnamed.map(({ path }) => path)).toContain('requests/two\nlines.yaml');
  });
});

describe('the policy', () => {
  it('takes effect only when enough admins of the previous version signed it', async () => {
    const fleet = await open();
    const { deps } = fleet.ctx;
    const version = async () => {
      const { chain } = await loadTrustSnapshot(deps, await deps.source.fetch());
      return `${chain.effective?.version} ${chain.drift?.reason ?? ''}`;
    };
    fleet.commit(
      {
        'trust/policy/v0002.yaml': fleet
          .policy(2)
          .replace('approvers: [bert, cleo]\n    threshold: 2', 'approvers: [bert]\n    threshold: 1'),
      },
      'grant',
      'cleo',
    );
    expect(await version()).toBe('1 policy-unsigned');
    const subject = fleet.subject('trust/policy/v0002.yaml');
    fleet.commit({}, fleet.message('policy', subject), 'anna');
    expect(await version()).toBe('1 policy-unsigned');
    fleet.commit({}, fleet.message('policy', subject), 'bert');
    expect(await version()).toBe('2 ');
    fleet.git('rm', '-q', 'trust/policy/v0002.yaml');
    fleet.commit({}, 'roll back', 'anna');
    expect(await version()).toBe('2 policy-rolled-back');
  });

  describe('without a stored version', () => {
    const TWO = 'trust/policy/v0002.yaml';
    const readChain = async (fleet: Fleet) => {
      const { deps } = fleet.ctx;
      const { chain, requests } = await loadTrustSnapshot(deps, await deps.source.fetch());
      const { effective, drift } = chain;
      const summary = `${effective?.version ?? 'none'} ${drift?.reason ?? '-'}`;
      return { summary, detail: drift?.detail ?? '', requests };
    };
    const proposeAndSign = (fleet: Fleet, signers = ['anna', 'bert'], text = fleet.policy(2, '1h')) => {
      fleet.commit({ [TWO]: text }, 'propose', 'anna');
      const subject = fleet.subject(TWO);
      const oids = signers.map((name) => fleet.commit({}, fleet.message('policy', subject), name));
      return { subject, oids, text };
    };
    const fresh = (options: ConstructorParameters<typeof Fleet>[0] = {}) => {
      const fleet = new Fleet(options);
      fleets.push(fleet);
      return fleet;
    };

    it('is absent while a signed version is removed, altered or renamed', async () => {
      const fleet = fresh({ deploy: 'head' });
      const { subject, oids, text } = proposeAndSign(fleet);
      fleet.git('mv', TWO, 'trust/policy/v0003.yaml');
      fleet.commit({}, 'renamed', 'anna');
      expect((await readChain(fleet)).summary).toBe('none policy-missing');
      fleet.git('rm', '-q', 'trust/policy/v0003.yaml');
      fleet.commit({}, 'removed', 'anna');
      fleet.request('one');
      const { summary, detail, requests } = await readChain(fleet);
      expect(summary).toBe('none policy-missing');
      expect(detail).toContain(subject);
      for (const oid of oids) expect(detail).toContain(oid.slice(0, 12));
      expect(requests[0]?.evaluation).toMatchObject({ state: 'refused', reason: 'policy-absent' });
      const denied = await checkRevisionSignatures(
        fleet.ctx,
        await fleet.ctx.reader.read(await fleet.ctx.deps.source.fetch()),
      );
      expect(denied).toMatchObject({ code: 'NOT_VERIFIED', data: { reason: 'policy-missing' } });
      expect(denied?.message).toContain(`policy-missing ${TWO} with sha256:${subject}`);
      expect(denied?.message).toContain('git log --all -- trust/policy/');
      fleet.commit({ [TWO]: `${text}# altered\n` }, 'altered');
      expect((await readChain(fleet)).summary).toBe('none policy-missing');
      fleet.commit({ [TWO]: text }, 'brought back', 'anna');
      expect((await readChain(fleet)).summary).toBe('2 -');
    });

    it('is absent if a signing tag was renamed', async () => {
      const fleet = fresh();
      const { subject } = proposeAndSign(fleet, ['anna']);
      fleet.renameTag(fleet.tag(fleet.message('policy', subject), 'bert'), 'windlass/other');
      expect((await readChain(fleet)).summary).toBe('none policy-signatures-expired');
    });

    it('is absent while missing tags leave it below the minimum version', async () => {
      const fleet = fresh();
      const { subject } = proposeAndSign(fleet, []);
      fleet.open('none', 2);
      expect((await readChain(fleet)).summary).toBe('none policy-below-minimum');
      const tags = ['anna', 'bert'].map((name) => fleet.tag(fleet.message('policy', subject), name));
      expect((await readChain(fleet)).summary).toBe('2 -');
      fleet.git('tag', '-d', ...tags);
      expect((await readChain(fleet)).summary).toBe('2 -');
    });

    it('is absent while a version signed by tags is missing', async () => {
      const fleet = fresh();
      const { subject } = proposeAndSign(fleet, []);
      for (const name of ['anna', 'bert']) {
        const file = join(fleet.dir, 'tag');
        writeFileSync(file, fleet.message('policy', subject));
        const tag = `windlass/policy/${name}`;
        fleet.git('tag', '-u', join(fleet.dir, name), '--cleanup=verbatim', '-F', file, tag);
      }
      fleet.git('rm', '-q', TWO);
      fleet.commit({}, 'removed');
      expect((await readChain(fleet)).summary).toBe('none policy-missing');
    });

    it('is absent while the last version, or several versions, are missing', async () => {
      const fleet = fresh();
      const { subject } = proposeAndSign(fleet);
      const three = 'trust/policy/v0003.yaml';
      fleet.commit({ [three]: fleet.policy(3, '2h') }, 'propose');
      const last = fleet.subject(three);
      for (const name of ['anna', 'bert']) fleet.commit({}, fleet.message('policy', last, { policy: subject }), name);
      fleet.git('rm', '-q', three);
      fleet.commit({}, 'removed');
      const one = await readChain(fleet);
      expect(one.summary).toBe('none policy-missing');
      expect(one.detail).toContain(last);
      fleet.git('rm', '-q', TWO);
      fleet.commit({}, 'removed');
      const both = await readChain(fleet);
      expect(both.summary).toBe('none policy-missing');
      expect(both.detail).toContain(subject);
    });

    it('ignores a removed proposal that too few old or new admins signed', async () => {
      const fleet = fresh();
      proposeAndSign(fleet, ['anna', 'anna', 'mallory', 'cleo']);
      fleet.git('rm', '-q', TWO);
      fleet.commit({}, 'abandoned');
      expect((await readChain(fleet)).summary).toBe('1 -');
      // The admins change with it, and the new ones never signed.
      proposeAndSign(
        fleet,
        ['anna', 'bert'],
        fleet.policy(2).replace('members: [anna, bert]', 'members: [anna, cleo]'),
      );
      fleet.git('rm', '-q', TWO);
      fleet.commit({}, 'abandoned');
      fleet.deleteLedger();
      expect((await readChain(fleet)).summary).toBe('1 -');
    });

    it('ignores an alternative successor of an older version', async () => {
      const fleet = fresh();
      proposeAndSign(fleet, ['anna', 'bert'], fleet.policy(2, '3h'));
      proposeAndSign(fleet);
      expect((await readChain(fleet)).summary).toBe('2 -');
    });
  });
});
