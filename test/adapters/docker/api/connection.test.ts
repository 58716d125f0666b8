// The connection that a node's clients share: identity checks, outages and unusable settings.
import { describe, expect, it } from 'vitest';
import { withEngine } from '../../../../src/adapters/docker/api/with-engine.ts';
import { Fault } from '../../../../src/core/fault.ts';
import type { EngineIdentity } from '../../../../src/ports/node-connection.ts';
import { connectNode, startFakeEngine } from '../fake-node.ts';

const { signal } = new AbortController();
const count = (paths: readonly string[], path: string): number => paths.filter((seen) => seen === path).length;

function acceptOnly(accepted: { id: string }) {
  return async ({ id }: EngineIdentity): Promise<void> => {
    if (id !== accepted.id) throw new Fault('ENGINE_CHANGED', 'another engine');
  };
}

describe('an engine connection', () => {
  it('identifies the engine once for many calls', async () => {
    const engine = await startFakeEngine();
    const { call } = connectNode({ host: engine.host });
    await Promise.all([call(), call(), call()]);
    await call();
    expect(engine.paths[0]).toBe('/info');
    expect([count(engine.paths, '/info'), count(engine.paths, '/call')]).toEqual([1, 4]);
  });

  it('lets no call or program reach a replaced engine until it is accepted', async () => {
    const engine = await startFakeEngine();
    const accepted = { id: 'first' };
    const { connection, call } = connectNode({ host: engine.host }, { verify: acceptOnly(accepted) });
    await call();
    engine.id = 'second';
    engine.dropConnections();
    await expect.poll(async () => (await connection.identify()).id).toBe('second');

    await expect(call('/refused')).rejects.toMatchObject({ code: 'ENGINE_CHANGED' });
    const program = async () => void engine.paths.push('/refused');
    await expect(withEngine(connection.host, signal, program)).rejects.toMatchObject({ code: 'ENGINE_CHANGED' });
    expect(engine.paths).not.toContain('/refused');

    accepted.id = 'second';
    expect((await call()).status).toBe(200);
  });

  it('identifies the engine again after a while, even if no socket was closed', async () => {
    const engine = await startFakeEngine();
    const { call } = connectNode(
      { host: engine.host },
      { verify: acceptOnly({ id: 'first' }), limits: { identityMs: 0 } },
    );
    await call();
    engine.id = 'second';
    await expect(call()).rejects.toMatchObject({ code: 'ENGINE_CHANGED' });
  });

  it('ends calls and programs in flight when the link goes silent, and then fails without trying', async () => {
    const engine = await startFakeEngine();
    const limits = { heartbeatMs: 500, minRetryMs: 60_000, maxRetryMs: 60_000 };
    const { connection, call } = connectNode({ host: engine.host }, { limits });
    const program = (aborted: AbortSignal) =>
      new Promise((_, reject) => aborted.addEventListener('abort', () => reject(aborted.reason)));
    const waiting = Promise.allSettled([call('/wait'), withEngine(connection.host, signal, program)]);
    await expect.poll(() => engine.paths, { timeout: 10_000 }).toContain('/wait');
    engine.isSilent = true;
    const reason = { code: 'ENGINE_UNREACHABLE', data: { node: 'attic', host: engine.host } };
    expect(await waiting).toMatchObject([{ reason }, { reason }]);

    await expect(call()).rejects.toMatchObject(reason);
    expect(count(engine.paths, '/info')).toBe(1);
  });

  it('lets no call through to Podman', async () => {
    const engine = await startFakeEngine();
    engine.isPodman = true;
    const { call, connection } = connectNode({ host: engine.host });
    await expect(call()).rejects.toMatchObject({ code: 'ENGINE_UNSUPPORTED' });
    await expect(connection.identify()).rejects.toMatchObject({ code: 'ENGINE_UNSUPPORTED' });
    expect(engine.paths).not.toContain('/call');
  });

  it('reconnects to a node that was silent', async () => {
    const engine = await startFakeEngine();
    engine.isSilent = true;
    const { call, connection } = connectNode({ host: engine.host }, { limits: { remoteProbeMs: 500 } });
    expect(connection.wasDownWithin(600_000)).toBe(false);
    await expect(call()).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
    engine.isSilent = false;
    await expect.poll(async () => (await call()).status, { timeout: 10_000 }).toBe(200);
    expect([connection.wasDownWithin(600_000), connection.wasDownWithin(0)]).toEqual([true, false]);
  });

  it.each([
    { context: 'absent' },
    { host: 'tcp://127.0.0.1:1', tlsDirectory: '/absent' },
    { host: 'ssh://user:hunter2@127.0.0.1' },
    { host: 'tcp://' },
  ])('opens with %j, and fails only when it is used', async (settings) => {
    const { call } = connectNode(settings, { environment: { DOCKER_CONFIG: '/absent' } });
    const fault = await call().catch((error: Fault) => error);
    expect(fault).toMatchObject({ code: 'ENGINE_UNREACHABLE', message: expect.stringContaining('attic') });
    expect((fault as Fault).message).not.toContain('hunter2');
  });
});
