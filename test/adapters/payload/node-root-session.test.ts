import { expect, onTestFinished, test, vi } from 'vitest';
import type { HelperResult, HelperSession } from '../../../src/adapters/docker/helper/helper-containers.ts';
import { NodeRootSession } from '../../../src/adapters/payload/node-root-session.ts';
import { Fault } from '../../../src/core/fault.ts';

const toResult = (exitCode: number): HelperResult => ({ exitCode, stdout: Buffer.alloc(0), stderr: '' });

/** A command runs until the test ends it, it is cancelled, or its container is removed. */
function createSession() {
  const commands: ((exitCode: number) => void)[] = [];
  const open = vi.fn(async (): Promise<HelperSession> => {
    const own: typeof commands = [];
    const kill = async (): Promise<void> => {
      for (const exit of own) exit(137);
    };
    const run: HelperSession['run'] = ({ signal }) =>
      new Promise((resolve, reject) => {
        for (const list of [own, commands]) list.push((exitCode) => resolve(toResult(exitCode)));
        signal?.addEventListener('abort', () => reject(new Fault('CANCELLED', 'cancelled')));
      });
    return { run, kill, close: kill, isConnected: () => true };
  });
  const session = new NodeRootSession({ open });
  onTestFinished(() => session.close());
  return { session, open, commands };
}

test("cancelling one operation does not end another one's command", async () => {
  const { session, commands } = createSession();
  const controller = new AbortController();
  const cancelled = session.run(['du'], controller.signal);
  const other = session.run(['mv'], new AbortController().signal);
  await expect.poll(() => commands.length).toBe(2);
  controller.abort();
  await expect(cancelled).rejects.toMatchObject({ code: 'CANCELLED' });
  for (const exit of commands) exit(0);
  expect((await other).exitCode).toBe(0);
});

test('operations that follow each other share a container', async () => {
  const { session, open, commands } = createSession();
  for (const index of [0, 1]) {
    const running = session.run(['du'], new AbortController().signal);
    await expect.poll(() => commands.length).toBe(index + 1);
    commands[index]!(0);
    await running;
  }
  expect(open).toHaveBeenCalledOnce();
});
