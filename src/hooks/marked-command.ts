// Runs a command in a container with a marker in its environment, by which it can be found after a crash.
import type { ContainerEngine, LogLine } from '../ports/container-engine.ts';
import type { ExecRequest, HookPorts } from '../ports/hooks.ts';

const MARKER_VARIABLE = 'WINDLASS_HOOK';

/**
 * Runs the command and returns its exit code. The caller must have resolved the secret references in its environment.
 */
export async function runMarkedCommand(
  engine: ContainerEngine,
  containerId: string,
  { command, user, environment, mark, onStart }: ExecRequest,
  onLine: (line: LogLine) => void,
  signal: AbortSignal,
): Promise<number> {
  onStart?.();
  const { exitCode, timedOut } = await engine.exec(containerId, {
    command,
    ...(user === null ? {} : { user }),
    environment: { ...environment, [MARKER_VARIABLE]: mark },
    signal,
    onLine,
  });
  if (timedOut) signal.throwIfAborted();
  return exitCode;
}

export interface CommandHost {
  readonly engine: ContainerEngine;
  readonly id: string;
}

/** `listHosts` lists the containers in which a command of the service may be running. */
export function createMarkedCommandPorts(
  listHosts: (service: string, signal: AbortSignal) => AsyncIterable<CommandHost>,
): Pick<HookPorts, 'isExecRunning' | 'endExec'> {
  return {
    async isExecRunning({ service, mark }, signal) {
      for await (const { engine, id } of listHosts(service, signal))
        if (await engine.hasMarked(id, `${MARKER_VARIABLE}=${mark}`)) return true;
      return false;
    },
    async endExec({ service, mark }, signal) {
      for await (const { engine, id } of listHosts(service, signal))
        await engine.endMarked(id, `${MARKER_VARIABLE}=${mark}`, signal);
    },
  };
}
