// Tests the request and policy sections on real repositories with real signatures.
import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { openDependencies } from '../../../src/bootstrap/dependencies.ts';
import { loadSettings } from '../../../src/bootstrap/settings/load.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { describePolicySection } from '../../../src/operations/pull-requests/policy-section.ts';
import { readChanges } from '../../../src/operations/pull-requests/read-changes.ts';
import { createRequestSection } from '../../../src/operations/pull-requests/request-section.ts';
import type { SectionProvider } from '../../../src/operations/pull-requests/section.ts';
import { acceptRevision } from '../../../src/operations/source/accept-revision.ts';
import { SigningFixture } from '../../cli/signing-fixture.ts';
import { openSimContainerEngine } from '../../sim/docker/container-engine.ts';
import { SimWorld } from '../../sim/docker/world.ts';
import { SimulatedClock } from '../../sim/simulated-clock.ts';

const { signal } = new AbortController();
const ID = 'purge-shop';
const REQUEST = `requests/${ID}.yaml`;
const POLICY = 'trust/policy/v0002.yaml';

let template: SigningFixture;
beforeAll(async () => {
  template = new SigningFixture();
  await template.initTrust();
});
afterAll(() => template.close());

async function setUp(provide: SectionProvider, { hasAnchor = true } = {}) {
  const people = new SigningFixture(template);
  const hint = people.read('trust/anchor.yaml').match(/^(fleet|ref|environment|genesis|policy):.*/gm) ?? [];
  const config = people.file('windlass.yaml');
  const trust = hasAnchor ? `trust: { anchor: { ${hint.join(', ')} } }` : '';
  writeFileSync(config, `apiVersion: windlass/v1\nkind: Controller\n${trust}\n`);
  const settings = await loadSettings({ config, state: people.file('state') });
  const opened = await openDependencies({ ...settings, source: { name: 'main', url: people.fleet, ref: 'main' } });
  onTestFinished(async () => {
    await opened.close();
    people.close();
  });
  const engine = openSimContainerEngine(new SimWorld({ clock: new SimulatedClock({ seed: 1 }), seed: '1' }));
  const ctx = new OperationContext({ ...opened, engine, payloads: null });
  const mirror = opened.pullRequestMirror!;
  const accept = async () => {
    const tip = await opened.source.fetch();
    await acceptRevision(ctx.deps, tip);
    return ctx.reader.read(tip);
  };
  const branchTip = (await accept()).revision.commit;
  people.git('switch', '-q', '-c', 'change');
  return {
    people,
    deps: ctx.deps,
    async describe(mergeCommit: string | null = null) {
      const snapshot = await accept();
      const head = people.git('rev-parse', 'change');
      const headRef = 'refs/heads/change';
      await mirror.fetch(headRef, head, signal);
      const merge = mergeCommit === null ? null : { commit: mergeCommit, seenAtMs: 0 };
      const pull = { number: 1, headCommit: head, headRef, branchTip, merge, hasComment: false };
      const changes = await readChanges(mirror, pull, signal);
      return provide({ ctx, source: mirror.source, snapshot, head, mergeCommit, signal, ...changes });
    },
    squash(): string {
      people.git('switch', '-q', 'main');
      people.git('merge', '-q', '--squash', 'change');
      people.git('commit', '-q', '-m', 'Squash');
      return people.git('rev-parse', 'HEAD');
    },
  };
}

async function request(people: SigningFixture, reason = 'closed'): Promise<void> {
  // Git dates have whole seconds, and a statement must not be dated before the ledger.
  const second = Math.floor(Date.now() / 1000);
  await expect.poll(() => Math.floor(Date.now() / 1000), { timeout: 5_000 }).toBeGreaterThan(second);
  await people.runAs('anna', 'request', 'purge', 'shop', '--volumes', 'all', '--id', ID, '--reason', reason);
}

it('follows a request from its signatures through a squash to its removal', async () => {
  const { people, deps, describe, squash } = await setUp(createRequestSection());
  deps.hide('open sesame');
  await request(people, 'ask @bert, open sesame');
  const first = await describe();
  expect(first?.state).toBe('pending');
  for (const part of ['2 of `bert`, `cleo`', `windlass approve ${ID} --push`, '`@bert`'])
    expect(first?.markdown).toContain(part);
  expect(first?.markdown).not.toContain('sesame');
  expect(deps.trust?.ledger?.snapshots()).toEqual([]);

  await people.runAs('bert', 'approve', ID, '--tag');
  await people.runAs('mallory', 'approve', ID, '--tag');
  expect(await describe()).toMatchObject({ state: 'pending', markdown: expect.stringContaining('1 of `cleo`') });
  await people.runAs('cleo', 'approve', ID, '--tag');
  expect((await describe())?.state).toBe('success');
  const merged = squash();
  expect(await describe(merged)).toMatchObject({ state: 'success', isProvisional: true });
  people.git('rm', '-q', REQUEST);
  people.git('commit', '-q', '-m', 'Remove');
  expect(await describe(merged)).toMatchObject({ state: 'failure', isProvisional: false });
});

it('fails a rejected request before the merge', async () => {
  const { people, describe } = await setUp(createRequestSection());
  await request(people);
  await people.runAs('bert', 'reject', ID, '--tag');
  expect(await describe()).toMatchObject({ state: 'failure', isProvisional: false });
});

it('does not show the outcome of an earlier request with the same ID', async () => {
  const { people, deps, describe } = await setUp(createRequestSection());
  await request(people);
  const earlier = { id: ID, subject: '0'.repeat(64), reason: '', detail: '', sinceMs: 0, history: [] };
  deps.trust?.ledger?.putSnapshot({ ...earlier, chart: 1, state: 'rejected' });
  expect(await describe()).toMatchObject({ state: 'failure', description: expect.stringContaining('already used') });
});

it.each([
  ['an invalid request', REQUEST, true],
  ['a misnamed request', 'requests/Purge.yml', true],
  ['a request for a controller without an anchor', REQUEST, false],
])('fails %s', async (_name, path, hasAnchor) => {
  const { people, describe } = await setUp(createRequestSection(), { hasAnchor });
  people.commitFile(path, 'kind: Purge\n');
  expect((await describe())?.state).toBe('failure');
});

it('shows who must sign a policy version, and stores it only after the merge', async () => {
  const { people, deps, describe, squash } = await setUp(describePolicySection);
  await people.windlass(['trust', 'policy', 'new']);
  writeFileSync(people.pathInClone(POLICY), people.read(POLICY).replace('# minDelay', 'minDelay'));
  await people.runAs('anna', 'trust', 'policy', 'sign');
  const first = await describe();
  expect(first?.state).toBe('pending');
  for (const part of ['1 of bert, cleo', 'runs 1h after', 'policy sign 2']) expect(first?.markdown).toContain(part);

  await people.runAs('bert', 'trust', 'policy', 'sign', '--tag');
  expect((await describe())?.state).toBe('success');
  expect(deps.trust?.ledger?.effectivePolicy()?.version).toBe(1);
  expect(await describe(squash())).toMatchObject({ state: 'success', description: expect.stringMatching(/in effect/) });
});

it('fails a change to the policy version in effect', async () => {
  const { people, describe } = await setUp(describePolicySection);
  people.commitFile('trust/policy/v0001.yaml', `${people.read('trust/policy/v0001.yaml')}# changed\n`);
  expect((await describe())?.state).toBe('failure');
});
