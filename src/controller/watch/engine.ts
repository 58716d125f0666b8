// Follows the engine's event stream and reconnects forever. After a reconnect the listener must check all stacks again,
// because events were missed.
import type { EngineEvent } from '../../core/state/observed.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ContainerEngine } from '../../ports/container-engine.ts';

export interface EngineListener {
  /** For a network, volume or image event, `project` is '' and `container` is null. */
  readonly onEvent: (project: string, eventType: string, container: EngineEvent | null) => void;
  readonly onDisconnect: (error: unknown) => void;
  readonly onConnect: () => void;
}

const RETRY_MS = 1_000;
const MAX_RETRY_MS = 15_000;

export async function watchEngine(
  engine: ContainerEngine,
  clock: Clock,
  signal: AbortSignal,
  listener: EngineListener,
): Promise<void> {
  let failures = 0;
  while (!signal.aborted) {
    try {
      const stream = engine.events(signal)[Symbol.asyncIterator]();
      const first = stream.next();
      listener.onConnect();
      for (let next = await first; !next.done; next = await stream.next()) {
        const { value } = next;
        failures = 0;
        // Network, volume and image events name no project. A resync finds the stacks that they affect.
        const isContainerEvent = value.kind === 'container';
        listener.onEvent(
          isContainerEvent ? value.project : '',
          `${value.kind} ${value.action}`,
          isContainerEvent ? value : null,
        );
      }
    } catch (error) {
      if (signal.aborted) return;
      listener.onDisconnect(error);
    }
    if (signal.aborted) return;
    failures++;
    await clock.sleep(Math.min(MAX_RETRY_MS, RETRY_MS * 2 ** Math.min(failures - 1, 4)), signal, true).catch(() => {});
  }
}
