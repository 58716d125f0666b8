// Which engine a node may use, what `windlass nodes` reports, and what accepting an engine changes.
import { describe, expect, it, onTestFinished } from 'vitest';
import { acceptEngine, type EngineAcceptance } from '../../../src/app/nodes/accept.ts';
import { listNodes } from '../../../src/app/nodes/list.ts';
import { checkNodes } from '../../../src/app/system/doctor/node-checks.ts';
import { Fault } from '../../../src/core/fault.ts';
import { formatStackId } from '../../../src/core/state/stack-id.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { getNodeFacts } from '../../../src/operations/nodes/node-facts.ts';
import { listNodesInUse } from '../../../src/operations/nodes/nodes-in-use.ts';
import type { NodeConnection } from '../../../src/ports/node-connection.ts';
import { applied } from '../../core/diff/builders.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const { signal } = new AbortController();

/** Each key of `stacks` is a project, and its value is the node on which it is deployed. */
function setUp(stacks: Readonly<Record<string, string>>) {
  const env = new SimEnvironment();
  onTestFinished(() => env.dispose());
  for (const name of ['attic', 'cellar']) env.addNode(name);
  for (const [project, node] of Object.entries(stacks))
    env.deps.store.putApplied(applied(undefined, { stack: formatStackId(project, node), project, node }));
  const engines: Record<string, { id: string | null; projects: string[] }> = {};
  function connect(name: string, address: string): [string, NodeConnection] {
    const engine = { id: `${name}-id`, projects: Object.keys(stacks).filter((project) => stacks[project] === name) };
    engines[name] = engine;
    async function identify() {
      if (engine.id === null) throw new Fault('ENGINE_UNREACHABLE', 'down');
      return { id: engine.id, hostname: `${name}-host`, version: '26', architecture: 'x86_64' };
    }
    const listProjects = async () => new Set(engine.projects);
    return [
      name,
      { address, isConfigured: name !== 'local', isUnencrypted: address.startsWith('tcp:'), identify, listProjects },
    ];
  }
  const nodeConnections = new Map([
    connect('local', 'unix:///var/run/docker.sock'),
    connect('attic', 'ssh://me@192.0.2.7'),
    connect('cellar', 'tcp://127.0.0.1:2375'),
  ]);
  const ctx = new OperationContext({ ...env.deps, nodeConnections });
  const previews: EngineAcceptance[] = [];
  const call = {
    signal,
    stop: signal,
    trigger: 'test',
    note() {},
    onPreview: (preview: EngineAcceptance) => void previews.push(preview),
  };
  return {
    ctx,
    previews,
    replace: (name: string, id: string | null, projects: string[] = []) =>
      void Object.assign(engines[name]!, { id, projects }),
    getStates: async () => Object.fromEntries((await listNodes(ctx)).map(({ name, state }) => [name, state])),
    accept: (node: string, confirm = async () => {}) => acceptEngine(ctx, { node }, { ...call, confirm }),
  };
}

const READY = { local: 'Ready', attic: 'Ready', cellar: 'Ready' };

describe('a different engine', () => {
  it('is refused on a node with stacks until the operator accepts it', async () => {
    const { ctx, replace, getStates, accept, previews } = setUp({ shop: 'attic' });
    expect(await getStates()).toEqual(READY);
    replace('attic', 'new');
    expect((await listNodes(ctx))[0]).toMatchObject({
      name: 'attic',
      state: 'EngineChanged',
      engine: { id: 'new' },
      recordedEngineId: 'attic-id',
      stacks: ['shop@attic'],
      error: { code: 'ENGINE_CHANGED' },
    });

    await expect(accept('attic', () => Promise.reject(new Error('declined')))).rejects.toThrow('declined');
    expect(previews).toMatchObject([{ missingStacks: ['shop@attic'], presentStacks: [] }]);
    expect(await getStates()).toEqual({ ...READY, attic: 'EngineChanged' });

    expect(await accept('attic')).toMatchObject({ changed: true, previousEngineId: 'attic-id' });
    expect(await getStates()).toEqual(READY);
    expect(await accept('attic')).toMatchObject({ changed: false });
  });

  it('is refused even if it has a project of the same name, and forgotten when the right one returns', async () => {
    const { replace, getStates } = setUp({ shop: 'attic' });
    await getStates();
    replace('attic', 'new', ['shop']);
    expect((await getStates())['attic']).toBe('EngineChanged');
    replace('attic', 'attic-id');
    expect(await getStates()).toEqual(READY);
  });

  it('is not accepted if it appears during the confirmation', async () => {
    const { replace, getStates, accept } = setUp({ shop: 'attic' });
    await getStates();
    replace('attic', 'second');
    await accept('attic', async () => replace('attic', 'third'));
    expect((await getStates())['attic']).toBe('EngineChanged');
  });

  it('is recorded silently on a node without stacks', async () => {
    const { ctx, replace, getStates } = setUp({ shop: 'attic' });
    await getStates();
    replace('cellar', 'new');
    expect(await getStates()).toEqual(READY);
    expect(ctx.deps.state.controller.engines.get('cellar')?.id).toBe('new');
  });

  it('is trusted once if the state has no record, as after an upgrade', async () => {
    const { replace, getStates } = setUp({ shop: 'local', wiki: 'local' });
    replace('local', 'first', []);
    expect(await getStates()).toEqual(READY);
    replace('local', 'second', ['wiki']);
    expect((await getStates())['local']).toBe('EngineChanged');
  });
});

describe('two nodes with one engine ID', () => {
  it('refuse the later one, until the operator confirms that it is a clone', async () => {
    const { replace, getStates, accept } = setUp({});
    await getStates();
    replace('cellar', 'attic-id');
    expect(await getStates()).toEqual({ ...READY, cellar: 'EngineDuplicate' });
    expect(await accept('cellar')).toMatchObject({ distinctFrom: ['attic'] });
    expect(await getStates()).toEqual(READY);
  });

  it('leave the engine to the one with stacks, even if it is contacted later', async () => {
    const { replace, getStates } = setUp({ shop: 'local' });
    replace('attic', 'local-id');
    await getStates();
    expect(await getStates()).toEqual({ ...READY, attic: 'EngineDuplicate' });
  });

  it('are no problem if one is an unused local node', async () => {
    const { replace, getStates } = setUp({});
    await getStates();
    replace('attic', 'local-id');
    await getStates();
    expect(await getStates()).toEqual({ attic: 'Ready', cellar: 'Ready' });
  });
});

describe('the nodes in use', () => {
  it('leave out a local node without stacks or settings', async () => {
    const { ctx, replace, getStates } = setUp({ shop: 'attic' });
    replace('local', null);
    replace('cellar', null);
    expect(listNodesInUse(ctx)).toEqual(['attic', 'cellar']);
    expect(await getStates()).toEqual({ attic: 'Ready', cellar: 'Unreachable' });
  });

  it('each get a check in doctor, with a warning for plain TCP', async () => {
    const { ctx } = setUp({ shop: 'local' });
    expect((await checkNodes(ctx, signal)).map(({ check, ok, warning }) => [check, ok, warning])).toEqual([
      ['engine', true, undefined],
      ['node attic', true, undefined],
      ['node cellar', true, true],
    ]);
  });

  it('have facts from their address and engine, unless the settings give them', async () => {
    const { ctx, getStates } = setUp({});
    await getStates();
    const deps = { ...ctx.deps, settings: { ...ctx.deps.settings, nodes: { cellar: { hostname: 'set' } } } };
    expect(getNodeFacts(deps, 'attic')).toEqual({ id: 'attic-id', hostname: 'attic-host', ip: '192.0.2.7' });
    expect(getNodeFacts(deps, 'cellar')).toEqual({ id: 'cellar-id', hostname: 'set' });
  });
});
