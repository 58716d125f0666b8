// Runs the docker CLI only once its engine is connected, and ends it when the link goes silent.
import type { EngineHost } from '../docker/api/endpoint.ts';
import { withEngine } from '../docker/api/with-engine.ts';
import type { ProgramInput, Programs, Run, RunInput } from '../process/run.ts';

/**
 * Ties each program to the connection to `host`. Otherwise a transfer over a connection that has gone silent would end
 * only at its stall timeout.
 */
export function gatePrograms({ run, spawnStream }: Programs, host: EngineHost): Programs {
  const withGate = <T>(input: ProgramInput, work: (signal: AbortSignal) => Promise<T>): Promise<T> =>
    withEngine(host, input.signal ?? new AbortController().signal, work);
  return {
    run: ((input: RunInput) => withGate(input, (signal) => run({ ...input, signal }))) as Run,
    spawnStream: (input) =>
      new Promise((resolve, reject) => {
        withGate(input, async (signal) => {
          const child = await spawnStream({ ...input, signal });
          resolve(child);
          await child.exited;
        }).catch(reject);
      }),
  };
}
