// Tests the request and policy sections on real repositories with real signatures.
import { hash } from 'node:crypto';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { openClone } from '../../../src/adapters/git/clone/clone.ts';
import { run } from '../../../src/adapters/process/run.ts';
import { openDependencies } from '../../../src/bootstrap/dependencies.ts';
import { loadSettings } from '../../../src/bootstrap/settings/load.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { describePolicySection } from '../../../src/operations/pull-requests/policy-section.ts';
import { readChanges } from '../../../src/operations/pull-requests/read-changes.ts';
import { createRequestSection } from '../../../src/operations/pull-requests/request-section.ts';
import type { Section, SectionProvider } from '../../../src/operations/pull-requests/section.ts';
import { acceptRevision } from '../../../src/operations/source/accept-revision.ts';
import { type SignerName, SigningFixture } from '../../cli/signing-fixture.ts';
import { openSimContainerEngine } from '../../sim/docker/container-engine.ts';
import { SimWorld } from '../../sim/docker/world.ts';
import { SimulatedClock } from '../../sim/simulated-clock.ts';
import { named, sweep } from '../../sweep.ts';

const { signal } = new AbortController();
const ID = 'purge-shop';
const REQUEST = `requests/${ID}.yaml`;
const POLICY = 'trust/policy/v0002.yaml';

const listCommands = (section: Section | null): string[] => section?.markdown.match(/(?<=^|`)windlass [^`\n]+/gm) ?? [];

let template: SigningFixture;
beforeAll(async () => {
  template = new SigningFixture();
  await template.initTrust();
});
afterAll(() => template.close());

async function setUp(provide: SectionProvider, { hasAnchor = true, hasPayloads = false } = {}) {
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
  const ctx = new OperationContext({ ...opened, engine, payloads: hasPayloads ? ({} as never) : null });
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
    async describe(mergeCommit: string | null = null, { isClosed = false } = {}) {
      const snapshot = await accept();
      const head = people.git('rev-parse', 'change');
      const headRef = 'refs/heads/change';
      await mirror.fetch(headRef, head, signal);
      const merge = mergeCommit === null ? null : { commit: mergeCommit, seenAtMs: 0 };
      const pull = { number: 1, headCommit: head, headRef, branchTip, merge, hasComment: false };
      const changes = await readChanges(mirror, pull, signal);
      return provide({ ctx, source: mirror.source, snapshot, head, mergeCommit, isClosed, signal, ...changes });
    },
    /** Runs the comment's one command of this kind as printed, in a new clone that has only the deployed branch. */
    async runPrinted(name: SignerName, section: Section | null, verb: string): Promise<void> {
      const commands = new Set(listCommands(section).filter((command) => command.startsWith(`windlass ${verb} `)));
      expect(commands.size, section?.markdown).toBe(1);
      const folder = mkdtempSync(people.file('clone-'));
      const settings = [
        'user.name=T',
        'user.email=t@example.org',
        'gpg.format=ssh',
        `user.signingkey=${people.file(`${name}.pub`)}`,
      ];
      const options = [
        '--single-branch',
        '--no-tags',
        '--branch=main',
        ...settings.flatMap((setting) => ['-c', setting]),
      ];
      people.sh('git', 'clone', '-q', ...options, people.fleet, folder);
      const clone = () => openClone({ folder, run, env: people.env });
      const { code, err } = await people.windlass([...commands][0]!.split(' ').slice(1), {
        clone,
        tty: true,
        answer: 'yes',
      });
      expect(code, err).toBe(0);
    },
    squash(): string {
      people.git('switch', '-q', 'main');
      people.git('merge', '-q', '--squash', 'change');
      people.git('commit', '-q', '-m', 'Squash');
      return people.git('rev-parse', 'HEAD');
    },
  };
}

async function request(
  people: SigningFixture,
  reason = 'closed',
  args = ['purge', 'shop', '--volumes', 'all'],
): Promise<void> {
  // Git dates have whole seconds, and a statement must not be dated before the ledger.
  const second = Math.floor(Date.now() / 1000);
  await expect.poll(() => Math.floor(Date.now() / 1000), { timeout: 5_000 }).toBeGreaterThan(second);
  await people.runAs('anna', 'request', ...args, '--id', ID, '--reason', reason);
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

it.each([
  ['failure', []],
  ['pending', ['--allow-blocked']],
])('reports %s for an unapproved clone of a stack that is not deployed, with the flags %j', async (state, flags) => {
  const { people, describe } = await setUp(createRequestSection(), { hasPayloads: true });
  await request(people, 'try it', ['clone', 'shop', '--target', 'copy', '--allow-unknown', ...flags]);
  const section = await describe();
  expect(section?.state).toBe(state);
  expect(section?.markdown).toContain('the request names no archive');
});

it('fails a rejected request before the merge', async () => {
  const { people, describe } = await setUp(createRequestSection());
  await request(people);
  await people.runAs('bert', 'reject', ID, '--tag', '--reason', 'keep it until Tuesday, @anna');
  const section = await describe(null, { isClosed: true });
  expect(section).toMatchObject({ state: 'failure', isProvisional: false, outlivesClosing: false });
  expect(section?.markdown).toContain('`bert` rejected: keep it until Tuesday, `@anna`');
  expect(listCommands(section)).toEqual([]);
});

it('says why signatures do not count, and its commands repair, approve and reject an edited request', {
  tags: 'release-only',
  timeout: 120_000,
}, async () => {
  const { people, describe, runPrinted } = await setUp(createRequestSection());
  await request(people);
  people.commitFile(REQUEST, people.read(REQUEST).replace('closed', 'closed for good'));
  await runPrinted('anna', await describe(), 'request sign');
  for (const name of ['anna', 'mallory'] as const) await people.runAs(name, 'approve', ID, '--tag');
  const signed = await describe();
  for (const part of ['`anna` (`requester-may-not-approve`)', '(`unknown-key`)'])
    expect(signed?.markdown).toContain(part);
  await runPrinted('bert', signed, 'approve');
  await runPrinted('cleo', signed, 'approve');
  const approved = await describe();
  expect(approved?.state).toBe('success');
  await runPrinted('cleo', approved, 'reject');
  expect(await describe()).toMatchObject({ state: 'failure', description: `Rejected: ${ID}` });
});

it.each(
  sweep(
    [
      ['anna', 'withdraw'],
      ['bert', 'reject'],
    ] as const,
    named('bert'),
  ),
)(
  'gives %s the command to %s the live request of a closed pull request',
  async (name, verb) => {
    const { people, describe, runPrinted } = await setUp(createRequestSection());
    await request(people);
    const closed = await describe(null, { isClosed: true });
    expect(closed).toMatchObject({ outlivesClosing: true, markdown: expect.stringContaining('still live') });
    expect(listCommands(closed)).toHaveLength(2);
    const head = people.git('rev-parse', 'change');
    people.git('switch', '-q', 'main');
    people.git('branch', '-qD', 'change');
    await runPrinted(name, closed, verb);
    people.git('branch', 'change', head);
    expect(await describe(null, { isClosed: true })).toMatchObject({ state: 'failure', outlivesClosing: false });
  },
  120_000,
);

it('passes the pull request that only records a request which has run', async () => {
  const { people, deps, describe } = await setUp(createRequestSection());
  await request(people);
  const subject = hash('sha256', people.read(REQUEST));
  vi.spyOn(deps.trust!.ledger!, 'snapshot').mockReturnValue({
    id: ID,
    subject,
    reason: '',
    detail: '',
    sinceMs: 0,
    history: [],
    chart: 1,
    state: 'succeeded',
  });
  expect(await describe()).toMatchObject({ state: 'success', markdown: expect.stringContaining('already run') });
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
  const { people, deps, describe, runPrinted, squash } = await setUp(describePolicySection);
  await people.windlass(['trust', 'policy', 'new']);
  writeFileSync(people.pathInClone(POLICY), people.read(POLICY).replace('# minDelay', 'minDelay'));
  await people.runAs('anna', 'trust', 'policy', 'sign');
  const first = await describe();
  expect(first?.state).toBe('pending');
  for (const part of ['1 of bert, cleo', 'runs 1h after', 'policy sign 2']) expect(first?.markdown).toContain(part);

  await runPrinted('bert', first, 'trust policy sign');
  expect((await describe())?.state).toBe('success');
  expect(deps.trust?.ledger?.effectivePolicy()?.version).toBe(1);
  expect(await describe(squash())).toMatchObject({ state: 'success', description: expect.stringMatching(/in effect/) });
});

it('fails a change to the policy version in effect', async () => {
  const { people, describe } = await setUp(describePolicySection);
  people.commitFile('trust/policy/v0001.yaml', `${people.read('trust/policy/v0001.yaml')}# changed\n`);
  expect((await describe())?.state).toBe('failure');
});
