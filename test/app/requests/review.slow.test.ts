// Follows a signed request from its pull request to the tracked branch, on a real repository.
import { writeFileSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { App } from '../../../src/app/app.ts';
import { openDependencies } from '../../../src/bootstrap/dependencies.ts';
import { loadSettings } from '../../../src/bootstrap/settings/load.ts';
import { PullRequestReporter } from '../../../src/controller/pull-requests/pull-request-reporter.ts';
import type { ControllerScope } from '../../../src/controller/scope.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { acceptRevision } from '../../../src/operations/source/accept-revision.ts';
import { SigningFixture } from '../../cli/signing-fixture.ts';
import { openSimContainerEngine } from '../../sim/docker/container-engine.ts';
import { SimWorld } from '../../sim/docker/world.ts';
import { MemoryForge } from '../../sim/memory-forge.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { SimulatedClock } from '../../sim/simulated-clock.ts';
import { QUIET_CALL } from '../quiet-call.ts';

it('lists a request once, from its open pull request until after the merge', { timeout: 90_000 }, async () => {
  const people = new SigningFixture();
  onTestFinished(() => people.close());
  await people.initTrust();
  const anchor = people.read('trust/anchor.yaml').match(/^(fleet|ref|environment|genesis|policy):.*/gm) ?? [];
  const config = people.file('windlass.yaml');
  writeFileSync(config, `apiVersion: windlass/v1\nkind: Controller\ntrust: { anchor: { ${anchor.join(', ')} } }\n`);
  const settings = await loadSettings({ config, state: people.file('state') });
  const opened = await openDependencies({ ...settings, source: { name: 'main', url: people.fleet, ref: 'main' } });
  onTestFinished(() => opened.close());
  const engine = openSimContainerEngine(new SimWorld({ clock: new SimulatedClock({ seed: 1 }), seed: '1' }));
  const forge = new MemoryForge();
  const deps = { ...opened, engine, payloads: null, forge };
  deps.hide('open sesame');
  const ctx = new OperationContext(deps);
  const accept = async () => {
    const tip = await deps.source.fetch();
    await acceptRevision(ctx.deps, tip);
    return ctx.reader.read(tip);
  };
  const revision = { snapshot: await accept() };
  const scope = { deps: ctx.deps, ctx, revision, stop: QUIET_CALL.stop, reporter: { emit() {} } };
  const reporter = new PullRequestReporter(scope as unknown as ControllerScope, forge, opened.pullRequestMirror!);
  const app = new App(deps);
  const review = async (id?: string) => (await app.requests.review({ id }, QUIET_CALL)).requests;

  // Git dates have whole seconds, and a statement must not be dated before the ledger.
  const second = Math.floor(Date.now() / 1000);
  await expect.poll(() => Math.floor(Date.now() / 1000), { timeout: 5_000 }).toBeGreaterThan(second);
  people.git('switch', '-q', '-c', 'change');
  await people.runAs('anna', 'request', 'purge', 'shop', '--volumes', 'all', '--id', 'old', '--reason', 'open sesame');
  const { url } = forge.open({ headCommit: people.git('rev-parse', 'HEAD'), headRef: 'refs/heads/change' });
  await reporter.run();
  const unmerged = await review();
  expect(unmerged).toMatchObject([{ id: 'old', pullRequest: { number: 1, url }, requester: 'anna', missing: 2 }]);
  expect(forge.commentsOn(1)[0]).toContain(`\n${unmerged[0]?.commands?.approve}\n`);
  expect(JSON.stringify(ctx.deps.state.source.pullRequests.list())).not.toContain('sesame');
  expect(await review('another')).toEqual([]);

  forge.update(1, { state: 'closed' });
  await reporter.run();
  expect(await review()).toEqual([]);
  forge.update(1, { state: 'open' });
  await reporter.run();

  // The forge has not been asked since this merge.
  await people.runAs('bert', 'approve', 'old', '--tag');
  people.git('switch', '-q', 'main');
  people.git('merge', '-q', 'change');
  await accept();
  expect(await review()).toMatchObject([{ pullRequest: null, approvedBy: ['bert'], mayStillSign: ['cleo'] }]);
  await people.runAs('cleo', 'reject', 'old', '--tag', '--reason', 'still in use');
  await accept();
  expect(await review('old')).toMatchObject([{ state: 'rejected', isFinished: true, commands: null }]);
  const [rejected] = await review('old');
  expect(rejected?.cancellation).toEqual({ type: 'reject', principal: 'cleo' });
  expect(rejected?.detail).toBe('cleo rejected the request: still in use');
  expect(rejected?.withdrawCommand).toBeNull();
});

it('reports a controller without a trust anchor instead of failing', async () => {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const reviews = await sim.run(new App(sim.deps).requests.review({}, QUIET_CALL));
  expect(reviews).toEqual({ hasAnchor: false, requests: [], omitted: 0, problems: [] });
});
