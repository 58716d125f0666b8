// Tests the hook actions of a Swarm stack on the simulator: jobs, scaling, refusals and crash recovery.
import { afterEach, describe, expect, it, vi } from 'vitest';
import { JOB_LABELS, listJobServices, toJobServiceName } from '../../../src/core/swarm/job-service.ts';
import type { ServiceSpec } from '../../../src/core/swarm/objects.ts';
import { resumeInterruptedHooks } from '../../../src/operations/hooks/resume-interrupted.ts';
import { validateHookReferences } from '../../../src/operations/hooks/validate-references.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const sims: SimEnvironment[] = [];
afterEach(() => {
  for (const sim of sims.splice(0)) sim.dispose();
});

interface Declaration {
  readonly hooks: string;
  readonly job?: string;
  readonly web?: string;
  readonly deploy?: string;
  readonly top?: string;
}

const declare = ({ hooks, job = 'script: echo hi', web = '', deploy = 'replicas: 2', top = '' }: Declaration) => ({
  'stacks/shop/compose.yaml': `services:\n  web:\n    image: windlass-test/busybox:1\n    deploy: { ${deploy} }\n    ${web}\n${top}\n`,
  'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\nhooks: { ${hooks} }\n`,
  'stacks/shop/say.job.yaml': `apiVersion: windlass/v1\nkind: Job\nservice: web\n${job}\n`,
});

function open(declaration: Declaration) {
  const sim = new SimEnvironment(1);
  sims.push(sim);
  sim.source.push(declare(declaration));
  const { swarm } = sim.world;
  const created = vi.spyOn(swarm, 'createService');
  const listStarted = (): ServiceSpec[] =>
    created.mock.calls.map(([spec]) => spec).filter(({ Labels }) => Labels?.[JOB_LABELS.owner]);
  const listActions = () =>
    sim.deps.store.runs({ stack: 'shop', limit: 1 })[0]?.hooks?.flatMap(({ actions }) => actions);
  const apply = async () => [...(await sim.apply())!.failures.values()];
  return { sim, swarm, apply, listStarted, listActions };
}

describe('a job', () => {
  it("gets its service's networks and configs before the first install, and is removed afterwards", async () => {
    const { sim, swarm, apply, listStarted, listActions } = open({
      hooks: 'pre_install: [{ job: say }, { sleep: 1s }]',
      job: 'environment: { NODES: "ref+cluster://node-count", LEADER: "ref+cluster://leader-ip" }\nscript: "echo ::windlass:halt::"',
      web: 'configs: [motd]\n    ports: ["80:80"]\n    environment: { NODES: none, KEPT: "1" }',
      top: 'configs: { motd: { content: hello } }',
    });
    swarm.addNode('up');
    swarm.addNode('down');
    swarm.setNodeState('down', 'down');
    expect(await apply()).toEqual([]);
    expect(listActions()).toMatchObject([{ result: 'halted' }]);
    expect(listStarted()).toMatchObject([
      {
        Mode: { ReplicatedJob: { TotalCompletions: 1 } },
        TaskTemplate: {
          RestartPolicy: { Condition: 'none' },
          ContainerSpec: {
            Command: ['/bin/sh', '-e', '-c', 'echo ::windlass:halt::'],
            Env: ['KEPT=1', 'NODES=2', 'LEADER=10.0.0.1'],
            Configs: [{ ConfigID: swarm.files.config[0]?.ID }],
          },
        },
      },
    ]);
    expect(listStarted()[0]?.TaskTemplate.Networks).toEqual([{ Target: 'shop_default' }]);
    expect(listStarted()[0]?.EndpointSpec).toEqual({ Mode: 'dnsrr' });
    expect(listJobServices(swarm, 'shop')).toEqual([]);
    expect(await sim.apply()).toBeNull();
  });

  it('inherits from a service of a profile that is not enabled, which is not deployed', async () => {
    const { sim, swarm, apply, listStarted } = open({
      hooks: 'pre_install: [{ job: tool }]',
      top: '  tool: { image: "windlass-test/web:2", profiles: [tools], environment: { TOOL: "1" } }',
    });
    sim.source.push({
      'stacks/shop/tool.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: tool\nscript: echo hi\n',
    });
    expect(await apply()).toEqual([]);
    expect(listStarted()).toMatchObject([{ TaskTemplate: { ContainerSpec: { Env: ['TOOL=1'] } } }]);
    expect(swarm.services.map(({ Spec }) => Spec.Name)).toEqual(['shop_web']);
  });

  it('does not let Swarm expand a value as a template', async () => {
    const { apply, listStarted } = open({
      hooks: 'pre_install: [{ job: say }, { job: say }]',
      job: 'environment: { TEXT: "ref+hook://outputs/text" }\nscript: "echo ::windlass:set text={{.x::"',
    });
    expect(await apply()).toEqual([]);
    expect(listStarted()[1]?.TaskTemplate.ContainerSpec.Env?.[0]).toBe('TEXT={{"{{"}}.x');
  });

  it.each([
    [
      'exit code',
      { job: 'script: echo oops; exit 7\nretries: 1' },
      { message: 'exit code 7', tries: 2, tail: expect.arrayContaining(['oops']) },
    ],
    ['rejection', { job: 'image: nope:1' }, { message: expect.stringContaining('No such image: nope:1') }],
    ['timeout', { job: 'script: sleep 600\ntimeout: 5s' }, { message: expect.stringContaining('timed out') }],
    [
      'reason for waiting',
      { job: 'script: "true"\ntimeout: 5s', deploy: 'placement: { constraints: ["node.hostname == x"] }' },
      { tail: [expect.stringContaining('no suitable node')] },
    ],
  ])('fails with its %s, and leaves nothing that Swarm could start', async (_name, declaration, expected) => {
    const { swarm, apply, listActions } = open({ hooks: 'pre_install: [{ job: say }]', ...declaration });
    expect(await apply()).toMatchObject([{ code: 'HOOK_FAILED' }]);
    expect(listActions()).toMatchObject([{ result: 'failed', ...expected }]);
    expect(swarm.services).toEqual([]);
  });

  it('is refused if the node of its volume is not certain', async () => {
    const { swarm, apply, listStarted } = open({
      hooks: 'pre_install: [{ job: say }]',
      web: 'volumes: ["data:/data"]',
      top: 'volumes: { data: {} }',
    });
    swarm.addNode('worker');
    expect(await apply()).toMatchObject([{ code: 'HOOK_FAILED' }]);
    expect(listStarted()).toEqual([]);
  });

  it('runs on the node of its volume', async () => {
    const { swarm, apply, listStarted } = open({
      hooks: 'post_install: [{ job: say }]',
      web: 'volumes: ["data:/data"]',
      deploy: 'placement: { constraints: ["node.hostname == worker"] }',
      top: 'volumes: { data: {} }',
    });
    const { ID } = swarm.addNode('worker');
    expect(await apply()).toEqual([]);
    expect(listStarted()[0]?.TaskTemplate.Placement?.Constraints).toContain(`node.id == ${ID}`);
  });

  it('has a name that Swarm accepts', () => {
    const name = toJobServiceName(`${'p'.repeat(45)}-a.b-post_install-say-0123456789ab`);
    expect(name).toBe(`${'p'.repeat(45)}-a-b--0123456789ab`);
  });
});

describe('the owner of a volume', () => {
  function openApp() {
    const opened = open({ hooks: '' });
    opened.sim.source.push({
      'stacks/shop/compose.yaml': 'services: { web: { image: "windlass-test/busybox:1" } }\n',
      'apps/db/app.yaml': 'apiVersion: windlass/v1\nkind: App\nname: db\nversion: "1"\ndescription: A database.\n',
      'apps/db/compose.yaml':
        'services: { db: { image: "windlass-test/busybox:1", volumes: ["data:/data:rw:0700:7:8"] } }\nvolumes: { data: {} }\n',
      'stacks/db.yaml': 'apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\napp: db\n',
    });
    return opened;
  }

  it('is not set, and the service is not created, if the volume could be on several nodes', async () => {
    const { swarm, apply, listStarted } = openApp();
    swarm.addNode('second', { role: 'manager' });
    expect(await apply()).toMatchObject([{ code: 'VOLUME_AMBIGUOUS' }]);
    expect([listStarted(), swarm.services.map(({ Spec }) => Spec.Name)]).toEqual([[], ['shop_web']]);
  });
});

it('refuses `exec` in a task on a node that is not configured', async () => {
  const { swarm, apply, listActions } = open({
    hooks: 'post_install: [{ exec: { service: web, command: "true" } }]',
    deploy: 'placement: { constraints: ["node.hostname == far"] }',
  });
  swarm.addNode('far');
  expect(await apply()).toMatchObject([{ code: 'HOOK_FAILED' }]);
  expect(listActions()).toMatchObject([{ result: 'failed', message: expect.stringContaining('far') }]);
});

it('reports what cannot work with its position', async () => {
  const { sim } = open({
    hooks: 'post_install: [{ scale: { web: 0 } }, { job: say }]',
    job: 'volumes: ["./x:/x"]\nttl: 1h',
    deploy: 'mode: global',
  });
  const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
  const stack = snapshot.fleet.stacks.get('shop')!;
  const { desired } = await sim.run(sim.ctx.resolver.resolve(stack, snapshot));
  const diagnostics = await validateHookReferences(sim.deps, stack, snapshot, desired, null);
  expect(
    diagnostics.map(({ severity, code, place }) => `${severity} ${code} ${place?.file}:${place?.line}`).sort(),
  ).toEqual([
    'error SWARM_KEY_UNSUPPORTED stacks/shop/stack.yaml:4',
    'error SWARM_MOUNT_REFUSED stacks/shop/say.job.yaml:4',
    'warning SWARM_KEY_IGNORED stacks/shop/say.job.yaml:5',
  ]);
});

describe('after a crash during a job', () => {
  async function crashAndResume(downtimeMs: number) {
    const opened = open({
      hooks:
        'post_install: [{ scale: { web: 0 } }, { job: say }, { scale: { web: "ref+hook://previous" } }, { wait-healthy: true }]',
      job: 'script: sleep 20',
    });
    const { sim, swarm, listStarted } = opened;
    sim.apply().catch(() => {});
    while (listStarted().length === 0) await sim.clock.sleep(100);
    expect(swarm.liveTasks('shop_web')).toEqual([]);
    sim.crash();
    await sim.clock.advance(downtimeMs);
    const [resumed] = await sim.run(resumeInterruptedHooks(sim.ctx, 'shop', { signal: new AbortController().signal }));
    expect(listStarted()).toHaveLength(1);
    expect(swarm.services.map(({ Spec }) => [Spec.Name, Spec.Mode])).toEqual([
      ['shop_web', { Replicated: { Replicas: 2 } }],
    ]);
    return resumed?.outcome;
  }

  it('takes the result of a job that has finished, and continues', async () => {
    expect(await crashAndResume(60_000)).toBe('succeeded');
  });

  it('waits for a job that is still running, and continues', async () => {
    expect(await crashAndResume(1_000)).toBe('succeeded');
  });
});
