// Tests the output and exit codes of the stack commands against the simulator.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { formatStatuses } from '../../../src/cli/views/status.ts';
import { behaviours } from '../../sim/docker/behaviour.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { type TerminalOptions, windlass } from '../fake-terminal.ts';

const IMAGE = 'windlass-test/busybox:1';
const web = (image = IMAGE, more = '') => `services:\n  web:\n    image: ${image}\n${more}`;
const PLAIN = { paint: (_style: unknown, text: string) => text };

const sims: SimEnvironment[] = [];
const dir = mkdtempSync(join(tmpdir(), 'wlt-cli-'));
afterEach(() => {
  for (const sim of sims.splice(0)) sim.dispose();
  rmSync(dir, { recursive: true, force: true });
});

interface Fixture {
  readonly sim: SimEnvironment;
  run(line: string, options?: TerminalOptions): ReturnType<typeof windlass>;
  // biome-ignore lint/suspicious/noExplicitAny: each test asserts the shape that it expects
  json(line: string): Promise<any>;
}

/** Creates a fleet of two stacks and, by default, deploys it. */
async function fleet(files: Record<string, string> = {}, deployed = true): Promise<Fixture> {
  const sim = new SimEnvironment();
  sims.push(sim);
  sim.source.push({ 'stacks/shop/compose.yaml': web(), 'stacks/blog/compose.yaml': web(), ...files });
  const run: Fixture['run'] = (line, options) => windlass(sim, line.split(' '), options);
  if (deployed) {
    const { code, err } = await run('apply --yes');
    expect([code, err]).toEqual([0, err]);
    sim.world.clearCalls();
  }
  return { sim, run, json: async (line) => JSON.parse((await run(`${line} -o json`)).out) };
}

const maskHashes = (text: string): string =>
  text
    .replaceAll(/sha256:[0-9a-f]{64}/g, 'sha256:…')
    .replaceAll(/@[0-9a-f]{7}\b/g, '@…')
    .replaceAll(/\b[0-9a-f]{16}\b/g, '…');

describe('plan', () => {
  it('shows the changes per stack and counts the unchanged stacks', async () => {
    const { sim, run } = await fleet();
    sim.source.push({
      'stacks/shop/compose.yaml': web('windlass-test/web:1', '    environment: { MODE: fast }\n'),
      'stacks/new/compose.yaml': `${web()}  side:\n    image: ${IMAGE}\n`,
    });
    const { code, out, err } = await run('plan');
    expect([code, err]).toEqual([0, '']);
    expect(maskHashes(out)).toBe(`revision main@…  change

new: not deployed yet
  + create side (new-side-1): the service is new
  + create web (new-web-1): the service is new

shop: desired state changed
  ~ recreate web (shop-web-1): its definition changed
      environment.MODE: + fast
      image: ${IMAGE} → windlass-test/web:1

1 in sync
Plan: 2 to create, 1 to recreate; digest sha256:…
`);
    expect(sim.world.mutatingCalls()).toEqual([]);
  });

  it('has nothing to do after an apply, and exits with 2 on changes under --detailed-exitcode', async () => {
    const { sim, run } = await fleet();
    const before = await run('plan --detailed-exitcode');
    expect(before.code).toBe(0);
    expect(before.out).toMatch(/2 in sync\nPlan: nothing to do\n$/);
    sim.source.push({ 'stacks/shop/compose.yaml': web('windlass-test/web:1') });
    expect((await run('plan --detailed-exitcode')).code).toBe(2);
    expect((await run('plan')).code).toBe(0);
    expect((await run('plan blog --detailed-exitcode')).code).toBe(0);
  });

  it('shows the position of a spec error and exits with 3, even if other stacks have changes', async () => {
    const { sim, run } = await fleet();
    sim.source.push({
      'stacks/shop/compose.yaml': 'services: [',
      'stacks/blog/compose.yaml': web('windlass-test/web:1'),
    });
    const { code, out } = await run('plan --detailed-exitcode');
    expect(code).toBe(3);
    expect(out).toMatch(/error\[YAML_INVALID\].*\n {2}at {7}stacks\/shop\/compose.yaml:\d+:\d+/);
    expect(out).toMatch(/Plan: 1 to recreate, 1 with errors/);
  });

  it('prints the same digest in JSON and text', async () => {
    const { json, run } = await fleet({}, false);
    const plan = await json('plan');
    expect(plan).toMatchObject({
      windlass: 'plan-view',
      version: 1,
      counts: { create: 2 },
      guard: null,
      refused: null,
    });
    expect(plan.stacks.map((stack: { stack: string; state: string }) => [stack.stack, stack.state])).toEqual([
      ['blog', 'install'],
      ['shop', 'install'],
    ]);
    expect((await run('plan')).out).toContain(plan.digest);
  });

  it('shows every step with --steps, and changes nothing', async () => {
    const { sim, run } = await fleet({}, false);
    const { out } = await run('plan --steps');
    for (const step of ['materialize', 'pull-images', 'converge', 'settle', 'record']) expect(out).toContain(step);
    expect(out).toMatch(/would execute/);
    expect(sim.world.mutatingCalls()).toEqual([]);
    expect(sim.deps.store.attempt('shop')).toBeNull();
  });

  it('rejects an unknown stack and lists the known ones', async () => {
    const { run } = await fleet();
    const { code, err } = await run('plan shp');
    expect(code).toBe(3);
    expect(err).toMatch(/error\[NOT_FOUND\]: .*shp.* main@.*\n {2}known {4}blog, shop/);
  });
});

describe('apply', () => {
  it('prompts on a terminal; declining exits with 4 and changes nothing', async () => {
    const { sim, run } = await fleet({}, false);
    for (const answer of ['n', 'nope', '']) {
      const { code, err } = await run('apply', { tty: true, answer });
      expect([answer, code]).toEqual([answer, 4]);
      expect(err).toContain('[y/N]');
      expect(err).toMatch(/declined: nothing was changed/);
    }
    expect(sim.world.mutatingCalls()).toEqual([]);
  });

  it('deploys after confirmation', async () => {
    const { sim, run } = await fleet({}, false);
    const { code, out } = await run('apply', { tty: true, answer: 'yes', env: { NO_COLOR: '1' } });
    expect(code).toBe(0);
    expect(out).toMatch(/Plan: 2 to create/);
    expect(sim.world.containersOf('shop')).toHaveLength(1);
  });

  it('requires --yes without a terminal', async () => {
    const { sim, run } = await fleet({}, false);
    const { code, out, err } = await run('apply');
    expect(code).toBe(3);
    expect(out).toMatch(/Plan: 2 to create/);
    expect(err).toMatch(/error\[USAGE\].*\n {2}help .*--yes/);
    expect(sim.world.mutatingCalls()).toEqual([]);
  });

  it('does not prompt when nothing changes', async () => {
    const { run } = await fleet();
    const { code, out, err } = await run('apply');
    expect([code, err]).toEqual([0, '']);
    expect(out).toMatch(/Plan: nothing to do/);
  });

  it('deploys only the selected stack', async () => {
    const { sim, run } = await fleet({}, false);
    expect((await run('apply --yes --stack shop')).code).toBe(0);
    expect(sim.world.containersOf('blog')).toEqual([]);
    expect(sim.world.containersOf('shop')).toHaveLength(1);
  });

  it('prints the runs as JSON and the plan on stderr', async () => {
    const { run } = await fleet({}, false);
    const { out, err } = await run('apply --yes -o json');
    expect(JSON.parse(out)).toMatchObject({ runs: [{ outcome: 'succeeded' }, { outcome: 'succeeded' }], failures: {} });
    expect(err).toMatch(/Plan: 2 to create/);
  });

  it('prints NDJSON as a version line followed by one event per line', async () => {
    const { run } = await fleet({}, false);
    const lines = (await run('apply --yes -o ndjson')).out
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line));
    expect(lines[0]).toMatchObject({ windlass: 'plan-events', version: 1 });
    expect(lines.at(-1)).toMatchObject({ event: 'run-end', ok: true });
  });

  it('exits with 1 when a service fails, and shows its last log lines', async () => {
    const { run } = await fleet(
      { 'stacks/shop/compose.yaml': web(IMAGE, '    command: ["sh", "-c", "echo the disk is full; exit 1"]\n') },
      false,
    );
    const { code, err } = await run('apply --yes');
    expect(code).toBe(1);
    expect(err).toMatch(
      /error\[(SERVICE_CRASHED|ONE_SHOT_FAILED)\][\s\S]*stack {4}shop[\s\S]*\| the disk is full\n {2}help .*logs/,
    );
    expect(err).toMatch(/1 deployed, 1 failed/);
  });

  it('deploys the other stacks when one is invalid, and exits with 1', async () => {
    const { sim, run } = await fleet({ 'stacks/shop/compose.yaml': 'services: [' }, false);
    const { code, out } = await run('apply --yes');
    expect(code).toBe(1);
    expect(out).toMatch(/error\[YAML_INVALID\]/);
    expect(sim.world.containersOf('blog')).toHaveLength(1);
    expect((await run('apply')).code).toBe(1);
  });

  it('applies a saved plan, and rejects it once it is stale', async () => {
    const { sim, run } = await fleet({}, false);
    const file = join(mkdtempSync(join(tmpdir(), 'wlt-cli-')), 'plan.json');
    expect((await run(`plan --out ${file}`)).err).toMatch(/saved to .*apply it with/);
    expect(JSON.parse(readFileSync(file, 'utf8'))).toMatchObject({ windlass: 'plan', version: 1, stacks: [] });
    sim.source.push({ 'stacks/shop/compose.yaml': web('windlass-test/web:1') });
    const stale = await run(`apply ${file} --yes`);
    expect(stale.code).toBe(1);
    expect(stale.err).toMatch(/error\[PLAN_STALE\]/);
    expect(sim.world.mutatingCalls()).toEqual([]);
    await run(`plan --out ${file}`);
    expect((await run(`apply ${file} --yes`)).code).toBe(0);
    expect((await run(`apply ${file} --yes`)).code).toBe(1);
    rmSync(join(file, '..'), { recursive: true });
  });

  it('refuses a saved plan that would now uninstall what it did not show', async () => {
    const { sim, run } = await fleet({ 'stacks/third/compose.yaml': web(), 'stacks/fourth/compose.yaml': web() });
    const file = join(mkdtempSync(join(tmpdir(), 'wlt-cli-')), 'plan.json');
    await run(`plan --out ${file}`);
    sim.source.push({ 'stacks/third': null });
    expect((await run(`apply ${file} --yes`)).err).toMatch(/PLAN_STALE/);
    expect(sim.world.containersOf('third')).toHaveLength(1);
    rmSync(join(file, '..'), { recursive: true });
  });

  it('announces and uninstalls a stack removed from git, unless --no-prune is given', async () => {
    const { sim, run } = await fleet({ 'stacks/third/compose.yaml': web(), 'stacks/fourth/compose.yaml': web() });
    sim.source.push({ 'stacks/third': null });
    expect((await run('plan --detailed-exitcode')).out).toMatch(
      /third: removed from git\n {2}- uninstall[\s\S]*1 to uninstall/,
    );
    expect((await run('apply --no-prune')).code).toBe(0);
    expect(sim.world.containersOf('third')).toHaveLength(1);
    const { code, err } = await run('apply --yes');
    expect([code, sim.world.containersOf('third')]).toEqual([0, []]);
    expect(err).toMatch(/uninstalled third;/);
  });

  it('skips stacks suspended manually or in git, and shows the reason', async () => {
    const { sim, run } = await fleet({
      'stacks/blog/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nsuspend: { reason: holidays }\n',
    });
    await run('suspend shop --reason moving');
    sim.source.push({
      'stacks/shop/compose.yaml': web('windlass-test/web:1'),
      'stacks/blog/compose.yaml': web('windlass-test/web:1'),
    });
    sim.world.clearCalls();
    const { code, out } = await run('apply --yes');
    expect(code).toBe(0);
    expect(out).toMatch(/suspended: moving;/);
    expect(out).toMatch(/suspended: holidays;/);
    expect(out).toMatch(/Plan: 2 held\n/);
    expect(sim.world.mutatingCalls()).toEqual([]);
  });

  it('exits with 5 on rewritten history until the operator accepts it', async () => {
    const { sim, run } = await fleet();
    const tip = sim.source.push({ 'stacks/shop/compose.yaml': web('windlass-test/web:1') }, []);
    for (const line of ['plan --detailed-exitcode', 'apply --yes']) {
      const { code, out } = await run(line);
      expect([line, code]).toEqual([line, 5]);
      expect(out).toMatch(/error\[HISTORY_REWRITTEN\][\s\S]*windlass trust accept TIP/);
    }
    expect(sim.world.mutatingCalls()).toEqual([]);
    expect((await run(`trust accept ${'0'.repeat(40)}`)).code).toBe(1);
    expect((await run(`trust accept ${tip.slice(0, 12)}`)).code).toBe(0);
    expect((await run('apply --yes')).code).toBe(0);
  });

  it('reconcile --wait fails at once on rewritten history', async () => {
    const { sim, run } = await fleet();
    sim.source.push({ 'stacks/shop/compose.yaml': web('windlass-test/web:1') }, []);
    const { store, state, clock } = sim.deps;
    store.putValue('controller', { owner: 'another', sinceMs: clock.nowMs() });
    const nudges = state.openReconcileTriggers();
    void clock.sleep(1_000).then(() => {
      for (const nudge of nudges.listPending()) nudges.acknowledge(nudge, clock.nowMs());
    });
    const { code, err } = await run('reconcile --all --wait --timeout 20s');
    expect([code, err]).toEqual([5, expect.stringMatching(/triggered.*\nerror\[HISTORY_REWRITTEN\]/)]);
  });

  it('prune and diff refuse rewritten history, as plan does', async () => {
    const { sim, run } = await fleet();
    sim.source.push({ 'stacks/shop': null, 'stacks/other/compose.yaml': web() }, []);
    for (const line of ['prune', 'prune --confirm 0123456789abcdef', 'diff shop', 'diff other']) {
      const { code, out, err } = await run(line);
      expect([line, code, out]).toEqual([line, 5, '']);
      expect(err).toMatch(/^error\[HISTORY_REWRITTEN\]/);
    }
    expect(sim.world.mutatingCalls()).toEqual([]);
  });

  it('exits with 6 and names the lock owner if the stack is locked', async () => {
    const { sim, run } = await fleet({}, false);
    sim.deps.store.acquire('stack/shop', 'elsewhere:1', 60_000, sim.clock.nowMs());
    const { code, err } = await run('apply --yes');
    expect(code).toBe(6);
    expect(err).toMatch(/error\[LOCK_HELD\]: .*shop.*elsewhere:1/);
    const refused = await run('unlock shop');
    expect(refused.code).toBe(6);
    expect((await run('unlock')).out).toMatch(/stack\/shop {2}elsewhere:1 {2}held/);
    expect((await run('unlock shop --force')).code).toBe(0);
    expect((await run('unlock shop')).err).toMatch(/was not locked/);
    expect((await run('apply --yes')).code).toBe(0);
  });

  it('starts nothing if it was already stopped', async () => {
    const { run, sim } = await fleet({}, false);
    const { code, err } = await run('apply --yes', { stop: AbortSignal.abort() });
    expect(code).toBe(1);
    expect(err).toBe('0 deployed, 2 stacks not started\n');
    expect(sim.world.containersOf('shop')).toEqual([]);
  });

  it('continues, layer by layer, with stacks that do not depend on a failed one', async () => {
    const dependOn = (name: string) => `apiVersion: windlass/v1\nkind: Stack\nintegrate: { db: ${name} }\n`;
    const { run, sim } = await fleet(
      {
        'stacks/ill/compose.yaml': web('windlass-test/nothing:1'),
        'stacks/ill-2/compose.yaml': web(),
        'stacks/ill-2/stack.yaml': dependOn('ill'),
        'stacks/ill-3/compose.yaml': web(),
        'stacks/ill-3/stack.yaml': dependOn('ill-2'),
        'stacks/shop-2/compose.yaml': web(),
        'stacks/shop-2/stack.yaml': dependOn('shop'),
        'stacks/shop-3/compose.yaml': web(),
        'stacks/shop-3/stack.yaml': dependOn('shop-2'),
      },
      false,
    );
    const { code, err } = await run('apply --yes');
    expect([code, err]).toEqual([1, expect.stringMatching(/\n4 deployed, 1 failed, 2 stacks not started\n$/)]);
    for (const [name, count] of Object.entries({ shop: 1, blog: 1, 'shop-2': 1, 'shop-3': 1, 'ill-2': 0, 'ill-3': 0 }))
      expect([name, sim.world.containersOf(name).length]).toEqual([name, count]);
    sim.source.push({ 'stacks/ill/compose.yaml': web() });
    expect((await run('apply --yes')).err).toMatch(/\n3 deployed\n$/);
  });

  it('reports stopped deploys as cancelled, and later deploys and uninstalls as not started', async () => {
    const { run, sim } = await fleet({ 'stacks/away/compose.yaml': web() });
    const provided = 'apiVersion: windlass/v1\nkind: Stack\nintegrate: { db: shop }\n';
    sim.source.push({
      'stacks/away': null,
      'stacks/shop/compose.yaml': web('windlass-test/web:1'),
      'stacks/blog/compose.yaml': web('windlass-test/web:1'),
      'stacks/late/compose.yaml': web(),
      'stacks/late/stack.yaml': provided,
    });
    const stop = new AbortController();
    const { engine: runtime } = sim.deps;
    const up: typeof runtime.up = (input) => {
      stop.abort();
      return runtime.up(input);
    };
    sim.deps = { ...sim.deps, engine: { ...runtime, up } };
    const { code, err } = await run('apply --yes', { stop: stop.signal });
    expect(code).toBe(1);
    expect(err).toMatch(/\n0 deployed, 2 cancelled, 1 stack not started, 1 stack not uninstalled\n$/);
    expect(err).not.toMatch(/error\[/);
    expect(sim.deps.store.conditions('late')).toEqual([]);
    expect((await run('apply --yes')).err).toMatch(/\n3 deployed, 1 uninstalled\n$/);
  });
});

describe('validate', () => {
  it('prints every error with position, detail and help, in file order', async () => {
    const { run } = await fleet(
      {
        'stacks/blog/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\ndrfit: heal\n',
        'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nprune: maybe\n',
      },
      false,
    );
    const { code, out, err } = await run('validate');
    expect(code).toBe(3);
    expect(out).toMatchInlineSnapshot(`
      "error[SPEC_INVALID]: unknown key \`drfit\`
        at       stacks/blog/stack.yaml:3:1
        stack    blog
        detail   expected one of apiVersion, kind, name, description, app, version, group, files, profiles, envFiles, dependsOn, vars, integrate, ports, replicas, node, nodes, runtime, drift, healStoppedAfter, prune, adopt, onFailure, onDataLeft, safeUpdates, firstBackupAfter, oneShotAttempts, imageUpdates, timeout, windows, suspend, databases, ask, backup, hooks
        help     did you mean \`drift\`?

      error[SPEC_INVALID]: wrong type for \`prune\`
        at       stacks/shop/stack.yaml:3:8
        stack    shop
        detail   expected true or false; found the string "maybe"

      "
    `);
    expect(err).toBe('2 stacks: 2 errors, 0 warnings\n');
  });

  it('reports errors in requests and policies, which block no stack', async () => {
    const files = {
      'requests/back.yaml':
        'apiVersion: windlass/v1\nkind: Restore\nstack: shop\narchive: newest\nexpires: 2030-01-01T00:00:00Z\n',
      'requests/Bad_Name.yaml': 'kind: Restore\n',
      'trust/policy/v0001.yaml': 'apiVersion: windlass/v1\nkind: Policy\nverison: 1\n',
      'trust/README.md': 'not read',
    };
    const { sim, run } = await fleet(files);
    const { code, out } = await run('validate');
    expect(code).toBe(3);
    expect(out.match(/^ {2}at .*$/gm)?.map((line) => line.trim())).toEqual(
      expect.arrayContaining([
        'at       requests/Bad_Name.yaml',
        'at       requests/back.yaml:4:10',
        'at       trust/policy/v0001.yaml:3:1',
      ]),
    );
    expect(sim.world.containersOf('shop')).toHaveLength(1);
    expect((await run('get')).out).toMatch(/shop +True/);
  });

  it('prints only the summary for a valid fleet', async () => {
    const { run } = await fleet({}, false);
    expect(await run('validate')).toEqual({ code: 0, out: '', err: '2 stacks: 0 errors, 0 warnings\n' });
  });

  it('exits with 1 and reports an unreachable engine once', async () => {
    const { sim, run } = await fleet({}, false);
    sim.world.setReachable(false);
    const { code, err } = await run('validate');
    expect(code).toBe(1);
    expect(err.match(/error\[ENGINE_UNREACHABLE\]/g)).toHaveLength(1);
    expect(err).toMatch(/2 could not be checked/);
  });

  it('prints JSON', async () => {
    const { json } = await fleet({ 'stacks/shop/compose.yaml': 'services: [' }, false);
    expect(await json('validate')).toMatchObject({
      stacks: 2,
      diagnostics: [{ code: 'NAME_UNKNOWN' }, { code: 'YAML_INVALID', stack: 'shop' }],
      faults: [],
    });
  });
});

describe('get', () => {
  it('shows one row per stack', async () => {
    const { sim, run } = await fleet();
    const { code, out, err } = await run('get');
    expect(code).toBe(0);
    const revision = sim.source.head!.slice(0, 7);
    expect(out).toBe(`NAME  READY  REASON     REVISION  HEALTHY  DRIFTED  AGE  MESSAGE
blog  True   Succeeded  ${revision}   True     False    0s   up to date with revision ${revision}
shop  True   Succeeded  ${revision}   True     False    0s   up to date with revision ${revision}
`);
    expect(err).toMatch(/no controller/);
  });

  it('names one commit in a row, also after a commit that leaves the stack alone', async () => {
    const { sim, run } = await fleet();
    const revision = sim.source.head!.slice(0, 7);
    sim.source.push({ 'README.md': 'The fleet' });
    await run('apply --yes');
    expect((await run('get')).out).toMatch(
      new RegExp(`^shop .* ${revision} .* up to date; no later commit changes it$`, 'm'),
    );
  });

  it('shows one stack in full', async () => {
    const { run, json } = await fleet();
    await run('suspend shop --until 2h --reason moving');
    const { out } = await run('get shop');
    expect(out).toMatch(
      /^stack {5}shop\ndeployed {2}[0-9a-f]{12} \(change\), 0s ago\nservice {3}web {2}windlass-test\/busybox:1 {2}×1/,
    );
    expect(out).toMatch(/hold {6}suspended: moving, until \d{4}-/);
    expect(out).toMatch(/last run {2}deploy succeeded/);
    expect(out).toMatch(/CONDITION {3,}STATUS/);
    expect(await json('get shop')).toMatchObject({
      name: 'shop',
      holds: [{ kind: 'suspended' }],
      lastRun: { outcome: 'succeeded' },
    });
    expect(await json('get')).toHaveLength(2);
  });

  it('exits with 3 for an unknown stack', async () => {
    const { run } = await fleet();
    expect((await run('get nix')).code).toBe(3);
  });

  it('keeps each stack on one line, whatever its message contains', () => {
    const name = 'shop';
    const ready = {
      type: 'Ready',
      status: 'False',
      reason: 'Failed',
      message: 'a\nb\u001b[31mc',
      revision: '',
      sinceMs: 0,
    } as const;
    const summary = { running: null, holds: [], problem: null };
    const text = formatStatuses(
      { ...PLAIN, width: 60 },
      [{ name, node: 'local', project: name, conditions: [ready], revision: null, holds: [], summary }],
      5_000,
    );
    expect(text.split('\n')).toHaveLength(2);
    expect(text).not.toContain('\u001b');
    expect(Math.max(...text.split('\n').map((line) => line.length))).toBeLessThanOrEqual(60);
  });
});

describe('colour', () => {
  const ESCAPE = /\u001b\[/;
  it('is used only on a terminal, and not with NO_COLOR or TERM=dumb', async () => {
    const { run } = await fleet();
    expect((await run('get', { tty: true })).out).toMatch(ESCAPE);
    expect((await run('get', { tty: false })).out).not.toMatch(ESCAPE);
    expect((await run('get', { tty: true, env: { NO_COLOR: '1' } })).out).not.toMatch(ESCAPE);
    expect((await run('get', { tty: true, env: { TERM: 'dumb' } })).out).not.toMatch(ESCAPE);
  });

  it('is the only escape that reaches a terminal', async () => {
    const { sim, run } = await fleet();
    const [container] = sim.world.containersOf('shop');
    sim.deps.store.appendEvent({
      atMs: 0,
      stack: 'shop',
      level: 'info',
      reason: 'X',
      message: 'a\u001b[2Jb\u001b[8mc\u0007',
      revision: '',
    });
    expect(container).toBeDefined();
    const { out } = await run('events', { tty: true });
    expect(out).toMatch(/X a/);
    expect(out).not.toMatch(/\u001b\[2J|\u001b\[8m|\u0007/);
  });
});

describe('secrets', () => {
  it('are redacted in stdout, stderr and JSON', async () => {
    const { sim, run } = await fleet();
    sim.deps.store.appendEvent({
      atMs: 0,
      stack: 'shop',
      level: 'info',
      reason: 'X',
      message: 'pass"word',
      revision: '',
    });
    const redact = (text: string): string => text.replaceAll('pass"word', '[redacted]').replaceAll('shop', '[stack]');
    const json = await run('events -o json', { redact });
    expect(JSON.parse(json.out).at(-1).message).toBe('[redacted]');
    expect((await run('events', { redact })).out).toMatch(/\[redacted\]/);
    expect((await run('plan shop2', { redact })).err).not.toMatch(/shop/);
  });
});

describe('one stack', () => {
  it('diff shows the changed fields and exits with 2', async () => {
    const { sim, run, json } = await fleet();
    expect(await run('diff shop')).toEqual({ code: 0, out: 'shop: in sync\n', err: '' });
    sim.source.push({ 'stacks/shop/compose.yaml': web('windlass-test/web:1') });
    const { code, out } = await run('diff shop');
    expect(code).toBe(2);
    expect(out).toMatch(/image: windlass-test\/busybox:1 → windlass-test\/web:1/);
    expect(await json('diff shop')).toMatchObject({ stack: 'shop', situation: 'update' });
    sim.source.push({ 'stacks/shop/compose.yaml': 'services: [' });
    expect((await run('diff shop')).code).toBe(3);
  });

  it('render prints the resolved Compose project', async () => {
    const { run, json } = await fleet();
    expect((await run('render shop')).out).toMatch(/^services:\n {2}web:|name: shop/m);
    expect(await json('render shop')).toMatchObject({ services: { web: { image: IMAGE } } });
  });

  it('history and get still explain a failed deploy after many backups', async () => {
    const { sim, run, json } = await fleet();
    const backup = { ...sim.deps.store.runs({ stack: 'shop' })[0]!, operation: 'backup' };
    sim.world.setBehaviour(IMAGE, behaviours.unhealthy);
    sim.source.push({ 'stacks/shop/compose.yaml': web(IMAGE, '    healthcheck: { test: [CMD, check] }\n') });
    expect((await run('apply shop --yes')).code).toBe(1);
    for (let index = 0; index < 30; index++) sim.deps.store.putRun({ ...backup, id: `backup-${index}` });

    const { out, err } = await run('history shop');
    expect(out.match(/shop +backup/g)).toHaveLength(10);
    expect(out.match(/shop +deploy/g)).toHaveLength(2);
    expect(err).toContain('--limit');
    expect((await run('history shop --limit 20')).out.match(/shop +backup/g)).toHaveLength(20);
    expect(await json('history shop')).toHaveLength(20);
    expect((await json('get shop')).healthCheck).toBe('the check failed');
  });

  it('history, events, trace and logs find it', async () => {
    const { sim, run, json } = await fleet();
    expect((await run('history shop')).out).toMatch(
      /^WHEN +STACK +OPERATION[\s\S]*shop +deploy +[0-9a-f]{7} +succeeded/,
    );
    expect(await json('history shop')).toHaveLength(1);
    expect((await json('events shop')).map((event: { reason: string }) => event.reason)).toContain('Deployed');
    const traced = await json('trace shop-web-1');
    expect(traced).toMatchObject([{ service: 'web', stack: 'shop', revision: sim.source.head, signer: null }]);
    expect((await run('trace nothing')).code).toBe(3);
    expect((await run('logs shop')).code).toBe(0);
    expect((await run('logs shop nope')).code).toBe(3);
  });

  it('wait returns at once if the condition holds, exits with 1 on timeout and with 3 for an unknown stack', async () => {
    const { run } = await fleet();
    expect((await run('wait shop')).out).toBe('shop: Ready Succeeded\n');
    expect((await run('wait shop --for drifted --timeout 2s')).code).toBe(1);
    expect((await run('wait nix --timeout 2s')).code).toBe(3);
    expect((await run('wait shop --revision head')).code).toBe(0);
    expect((await run('wait shop --revision 0000000 --timeout 1s')).err).toMatch(/shop is not Ready/);
  });

  it('reconcile runs locally when no controller is running', async () => {
    const { sim, run } = await fleet();
    sim.source.push({ 'stacks/shop/compose.yaml': web('windlass-test/web:1'), 'stacks/blog': null });
    const { code, err } = await run('reconcile shop');
    expect(code).toBe(0);
    expect(err).toMatch(/no controller.*in this process/);
    expect(sim.world.containersOf('shop')[0]?.spec.image).toBe('windlass-test/web:1');
    expect((await run('reconcile --all')).code).toBe(0);
    expect(sim.world.containersOf('blog')).toHaveLength(1);
  });

  it('stop holds the stack until start', async () => {
    const { sim, run, json } = await fleet();
    expect((await run('stack stop shop')).out).toBe('shop-web-1\n');
    expect((await run('apply --yes')).out).toMatch(/stopped: .*not applied/);
    expect(sim.world.containersOf('shop')[0]?.state).toBe('exited');
    expect(await json('stack start shop')).toEqual({ stack: 'shop', act: 'start', containers: ['shop-web-1'] });
    expect((await run('stack restart shop')).err).toMatch(/1 container\n/);
    expect((await run('plan --detailed-exitcode')).code).toBe(0);
    expect((await run('stack stop nix')).code).toBe(3);
  });

  it('suspend rejects an invalid or past time', async () => {
    const { run } = await fleet();
    expect((await run('suspend shop --until tomorrow')).code).toBe(3);
    expect((await run('suspend shop --until 1999-01-01')).err).toMatch(/in the past/);
    expect((await run('suspend nix')).code).toBe(3);
    expect((await run('resume shop')).err).toBe('shop follows git\n');
  });

  it('scale rejects a one-shot service', async () => {
    const once = '  once:\n    image: windlass-test/busybox:1\n    x-windlass: { oneShot: true }\n';
    const { sim, run } = await fleet({ 'stacks/shop/compose.yaml': web(IMAGE, once) }, false);
    sim.world.setBehaviour('shop/once', { kind: 'exit', code: 0, afterMs: 100 });
    expect((await run('apply --yes')).code).toBe(0);
    await run('suspend shop');
    sim.world.clearCalls();
    const { code, err } = await run('stack scale shop once=2');
    expect([code, err]).toEqual([3, expect.stringMatching(/error\[USAGE\].*one-shot/)]);
    expect(sim.world.mutatingCalls()).toEqual([]);
  });

  it('scale works only while the stack is suspended', async () => {
    const { sim, run, json } = await fleet();
    const refused = await run('stack scale shop web=3');
    expect(refused.code).toBe(3);
    expect(refused.err).toContain('`windlass suspend shop`');
    expect((await run('stack scale shop nope=2')).err).toMatch(/service nope.*web/);
    await run('suspend shop');
    expect((await run('stack scale shop web=3')).out).toBe('web: 1 → 3\n');
    expect(sim.world.containersOf('shop')).toHaveLength(3);
    expect(await json('stack scale shop web=1')).toEqual({
      stack: 'shop',
      scaled: [{ service: 'web', before: 3, after: 1 }],
    });
    expect(sim.world.containersOf('shop').map((container) => container.name)).toEqual(['shop-web-1']);
    expect((await run('stack scale shop nope=2')).err).toMatch(/service nope.*web/);
    await run('stack scale shop web=2');
    await run('resume shop');
    expect((await run('apply --yes')).code).toBe(0);
    expect(sim.world.containersOf('shop')).toHaveLength(1);
  });

  it('scale does not deploy pending changes from git', async () => {
    const { sim, run } = await fleet();
    await run('suspend shop');
    sim.source.push({ 'stacks/shop/compose.yaml': web('windlass-test/web:1') });
    sim.world.clearCalls();
    const { code, err } = await run('stack scale shop web=2');
    expect(code).toBe(3);
    expect(err).toMatch(/differs +recreate web/);
    expect(sim.world.mutatingCalls()).toEqual([]);
  });

  it('rollback shows a preview, prompts, and lasts until git changes', async () => {
    const { sim, run } = await fleet();
    expect((await run('rollback shop --yes')).err).toMatch(/only one working version/);
    sim.source.push({ 'stacks/shop/compose.yaml': web('windlass-test/web:1') });
    await run('apply --yes');
    sim.world.clearCalls();
    const declined = await run('rollback shop', { tty: true, answer: 'n', env: { NO_COLOR: '1' } });
    expect(declined.code).toBe(4);
    expect(declined.err).toMatch(/back to [0-9a-f]{12}[\s\S]*~ recreate web[\s\S]*web:1 → windlass-test\/busybox:1/);
    expect(sim.world.mutatingCalls()).toEqual([]);
    expect(await run('rollback shop')).toMatchObject({ code: 3 });
    expect((await run('rollback shop --yes')).code).toBe(0);
    expect(sim.world.containersOf('shop')[0]?.spec.image).toBe(IMAGE);
    expect((await run('plan --detailed-exitcode')).code).toBe(0);
  });

  it('rollback after a failed deploy keeps the last deployed revision, and a second rollback goes further back', async () => {
    const { sim, run } = await fleet();
    const deploy = async (image: string): Promise<string> => {
      const commit = sim.source.push({ 'stacks/shop/compose.yaml': web(image) });
      await run('apply --yes');
      return commit;
    };
    const good = [await deploy('windlass-test/web:1'), await deploy('windlass-test/web:2')];
    const bad = await deploy('windlass-test/none:1');
    expect(sim.deps.store.applied('shop')?.revision).toBe(good[1]);
    sim.world.clearCalls();
    const first = await run('rollback shop --yes');
    expect([first.code, first.err]).toEqual([0, expect.stringContaining(`from    ${bad.slice(0, 12)}`)]);
    expect(first.err).toContain('which was not deployed');
    expect(first.err).toContain(`back to ${good[1]?.slice(0, 12)}`);
    expect(sim.world.mutatingCalls()).toEqual([]);
    expect(sim.world.containersOf('shop')[0]?.spec.image).toBe('windlass-test/web:2');
    expect((await run('plan --detailed-exitcode')).code).toBe(0);
    const second = await run('rollback shop --yes');
    expect([second.code, second.err]).toEqual([0, expect.stringContaining(`back to ${good[0]?.slice(0, 12)}`)]);
    expect(sim.world.containersOf('shop')[0]?.spec.image).toBe('windlass-test/web:1');
  });
});

describe('get STACK', () => {
  it('lists the deployed services and leaves their live state to the conditions', async () => {
    const { sim, run } = await fleet();
    sim.deps.store.putHold('shop', { kind: 'suspended', reason: '', sinceMs: 0, untilMs: 0, service: '' });
    for (const container of sim.world.containersOf('shop')) sim.world.kill(container.id);
    const { out } = await run('get shop');
    expect(out).toMatch(/service +web {2}windlass-test\/busybox:1 {2}×1\n/);
    expect(out).not.toContain('running');
  });
});

describe('prune', () => {
  it('lists stacks blocked by the prune guard, and removes them only with the right digest', async () => {
    const { sim, run, json } = await fleet({ 'stacks/third/compose.yaml': web() });
    sim.source.push({ 'stacks/third': null, 'stacks/blog': null });
    expect((await run('plan')).out).toMatch(
      /blog: removed from git\n {4}needs confirmation[\s\S]*prune is blocked: 2 of 3 stacks/,
    );
    await run('apply --yes');
    expect(sim.world.containersOf('blog')).toHaveLength(1);
    const { removable, digest } = await json('prune');
    expect(removable.sort()).toEqual(['blog', 'third']);
    expect((await run('prune --confirm wrong')).code).toBe(1);
    const { code, out } = await run(`prune --confirm ${digest}`);
    expect(code).toBe(0);
    expect(out).toMatch(/uninstalled blog;/);
    expect(sim.world.containersOf('blog')).toEqual([]);
    expect((await run('prune')).err).toMatch(/nothing to prune/);
  });

  it('removes nothing while fleet.yaml is invalid, even when confirmed', async () => {
    const { sim, run, json } = await fleet();
    sim.source.push({ 'stacks/blog': null, 'fleet.yaml': 'apiVersion: windlass/v1\nkind: Fleet\nnonsense: 1\n' });
    const { digest, guard } = await json('prune');
    expect(guard).toMatch(/fleet.*`nonsense`/);
    expect((await run(`prune --confirm ${digest}`)).err).toMatch(/PRUNE_GUARD/);
    expect(sim.world.containersOf('blog')).toHaveLength(1);
  });
});

describe('doctor', () => {
  it('prints one line per check if asked for all, and help for failures', async () => {
    const { sim, run, json } = await fleet();
    const { code, out } = await run('doctor --all');
    const checks = ['state', 'engine', 'compose', 'buildx', 'source', 'clock', 'vault', 'trust', 'locks', 'controller'];
    expect([code, out.match(/(?<=^ok {3})\w+/gm)]).toEqual([0, checks]);
    sim.world.setReachable(false);
    sim.source.reachable = false;
    const bad = await run('doctor');
    expect(bad.code).toBe(1);
    expect(bad.out).toMatch(/FAIL engine .*\n +help: .*socket/);
    expect(bad.out).toMatch(/FAIL source .*\n +help: remove the cause that the message gives/);
    expect((await json('doctor')).filter((check: { ok: boolean }) => !check.ok)).not.toEqual([]);
  });

  it.each([
    ['0.9.1', false],
    ['0.16.2', false],
    ['0.17.0', true],
    ['0.29.1+ds1', true],
    [null, true],
  ])('with buildx %s reports ok: %s', async (version, ok) => {
    const { sim, json } = await fleet();
    sim.deps.engine.buildxVersion = async () => version;
    expect(await json('doctor')).toContainEqual(expect.objectContaining({ check: 'buildx', ok }));
  });
});
