// Runs a command in a container with a marker in its environment, by which it can be terminated after a crash.
import type { ContainerEngine, LogLine } from '../ports/container-engine.ts';
import type { ExecRequest } from '../ports/hooks.ts';

const MARKER_VARIABLE = 'WINDLASS_HOOK';

/**
 * Runs the command and returns its exit code. The caller must have resolved the secret references in its environment.
 */
export async function runMarkedCommand(
  engine: ContainerEngine,
  containerId: string,
  { command, user, environment, mark }: ExecRequest,
  onLine: (line: LogLine) => void,
  signal: AbortSignal,
): Promise<number> {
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

export const endMarkedCommand = (
  engine: ContainerEngine,
  containerId: string,
  mark: string,
  signal: AbortSignal,
): Promise<void> => engine.endMarked(containerId, `${MARKER_VARIABLE}=${mark}`, signal);
