// Runs a program that connects to the Docker engine by itself, such as Compose. As for an API call, the engine's
// identity is checked first, and a dead connection ends the run.
import { raceAbort } from '../../../core/async/race.ts';
import type { EngineIdentity } from '../../../ports/node-connection.ts';
import { toAbortFault } from './client.ts';
import { createUnreachableFault, type EngineGate, type EngineHost } from './endpoint.ts';

/** Waits for the connection, and aborts the signal of `work` if the link goes silent. */
export async function withEngine<T>(
  host: EngineHost,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const { gate } = host;
  if (!gate) return await work(signal);
  await passGate(gate, signal);
  const lost = new AbortController();
  const unsubscribe = gate.onLoss(() => lost.abort(createUnreachableFault(host, 'the host stopped answering')));
  try {
    return await work(AbortSignal.any([signal, lost.signal]));
  } catch (error) {
    // A program reports a lost connection in many ways. `gate.pass()` throws one clear error instead if the engine is
    // down.
    if (!signal.aborted) await gate.pass();
    throw error;
  } finally {
    unsubscribe();
  }
}

/**
 * Waits until the engine is connected and verified. Other callers share the attempt to connect, so `signal` ends only
 * this caller's wait.
 */
export async function passGate(gate: EngineGate, signal: AbortSignal | undefined): Promise<EngineIdentity> {
  try {
    signal?.throwIfAborted();
    return await (signal ? raceAbort(gate.pass(), signal) : gate.pass());
  } catch (error) {
    throw signal?.aborted ? toAbortFault(signal) : error;
  }
}
