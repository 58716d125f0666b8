// Runs the pull request reporter against the GitHub and GitLab doubles, from opening a pull request to its outcome.
import { expect, it, onTestFinished } from 'vitest';
import { PullRequestReporter } from '../../../src/controller/pull-requests/pull-request-reporter.ts';
import type { ControllerScope } from '../../../src/controller/scope.ts';
import { PullRequestFollower } from '../../../src/operations/pull-requests/follow.ts';
import type { Section } from '../../../src/operations/pull-requests/section.ts';
import type { FleetSnapshot } from '../../../src/operations/source/fleet-reader.ts';
import { GitHubDouble } from '../../adapters/forge/github-double.ts';
import { GitLabDouble } from '../../adapters/forge/gitlab-double.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

it.each([
  ['GitHub', GitHubDouble, 'refs/pull/1/head'],
  ['GitLab', GitLabDouble, 'refs/merge-requests/1/head'],
])('keeps one comment and one status on %s, through a restart and a squash', async (_name, Double, headRef) => {
  const double = new Double();
  await double.start();
  const sim = new SimEnvironment();
  onTestFinished(async () => {
    await double.server.stop();
    sim.dispose();
  });
  const { deps, ctx, source } = sim;
  const base = source.push({ 'README.md': '' });
  const head = source.push({ changed: '' });
  await double.openPullRequest('change');
  await double.openForkPullRequest();
  const pull = Object.assign(double.pullRequests[0]!, { commit: head });
  double.branches.set('change', head);

  const fetchedRefs = new Set<string>();
  const events: unknown[] = [];
  const revision: { snapshot: FleetSnapshot } = { snapshot: await ctx.reader.read(base) };
  let state: Section['state'] = 'pending';
  const start = async () =>
    new PullRequestReporter(
      {
        deps,
        ctx,
        revision,
        stop: new AbortController().signal,
        reporter: { emit: (...event: unknown[]) => events.push(event) },
      } as unknown as ControllerScope,
      await double.open('bot'),
      {
        source,
        fetch: async (ref) => void fetchedRefs.add(ref),
        findMergeBase: async () => base,
        clear: async () => {},
        close: async () => {},
      },
      [
        async ({ changedPaths, mergeCommit }) => {
          const text = `${mergeCommit ? 'merged' : 'open'} ${changedPaths.join()} ${state}`;
          return { markdown: text, state, description: text };
        },
      ],
    );
  const read = async () => [double.comments.map(({ body }) => body), (await double.listStatuses(head)).at(-1)?.state];

  await (await start()).run();
  expect(await read()).toEqual([[expect.stringContaining('open changed pending')], 'pending']);

  const reporter = await start();
  await reporter.run();
  state = 'success';
  await reporter.run();
  expect(await read()).toEqual([[expect.stringContaining('open changed success')], 'success']);

  if (double instanceof GitLabDouble) {
    const pipeline = double.startPipeline({ sha: head, ref: headRef });
    await reporter.run();
    expect(double.listInPipeline(pipeline)).toEqual(['windlass: success']);
  } else {
    const [queued, other] = [source.push({ ahead: '' }), source.push({ other: '' })];
    double.branches.set(`gh-readonly-queue/main/pr-1-${base}`, queued);
    // The second pull request comes from a fork.
    for (const name of ['main/pr-2', 'staging/pr-1']) double.branches.set(`gh-readonly-queue/${name}-${base}`, other);
    await reporter.run();
    await reporter.run();
    expect(await double.listStatuses(queued)).toMatchObject([{ state, description: 'open ahead,changed success' }]);
    expect(await double.listStatuses(other)).toEqual([]);
    expect(await read()).toEqual([[expect.stringContaining('open changed success')], 'success']);
    expect(fetchedRefs.delete(`refs/heads/gh-readonly-queue/main/pr-1-${base}`)).toBe(true);
  }

  await double.merge(1, 'squash');
  pull.merge = { style: 'squash', commit: source.push({ changed: '' }, [base]) };
  revision.snapshot = await ctx.reader.read(pull.merge.commit);
  state = 'failure';
  await reporter.run();
  expect(await read()).toEqual([[expect.stringContaining('merged changed failure')], 'failure']);
  expect([[...fetchedRefs], events, deps.state.source.pullRequests.list()]).toEqual([[headRef], [], []]);
});

it.each(['before the fetch', 'with the fetch', 'after the scan'])(
  'follows a merge request that GitLab rebases, if the merge is reported %s',
  async (moment) => {
    const double = new GitLabDouble();
    await double.start();
    const sim = new SimEnvironment();
    onTestFinished(async () => {
      await double.server.stop();
      sim.dispose();
    });
    const { source } = sim;
    const base = source.push({ 'README.md': '' });
    const head = source.push({ first: '', second: '' });
    const moved = source.push({ other: '' }, [base]);
    const rebased = source.push({ second: '' }, [source.push({ first: '' }, [moved])]);
    await double.openPullRequest('change');
    const pull = Object.assign(double.pullRequests[0]!, { commit: head });
    const follower = new PullRequestFollower(sim.deps, await double.open('bot'), 'main');
    const list = (tip: string) => follower.list(tip, new AbortController().signal);
    await list(moved);

    // GitLab's state for a merge in progress is `locked`.
    if (moment === 'after the scan') {
      Object.assign(pull, { state: 'locked' });
      await list(rebased);
    }
    Object.assign(pull, { state: 'merged', merge: { style: 'rebase', commit: rebased } });
    if (moment === 'before the fetch') await list(moved);
    for (const _ of [1, 2])
      expect(await list(rebased)).toMatchObject([{ headCommit: head, merge: { commit: rebased } }]);
  },
);
