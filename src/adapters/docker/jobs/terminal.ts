// Connects the user's terminal, or plain input and output streams, to a command in a container.
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { addAbortSignal } from 'node:stream';
import { Fault } from '../../../core/fault.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { ExecRequest } from '../../../ports/hooks.ts';
import type { Terminal } from '../../../ports/job-runner.ts';
import type { ApiClient } from '../api/client.ts';
import { FrameReader } from '../api/log-stream.ts';
import { createExec, killMarkedInContainer, MARKER_VARIABLE, waitForExit } from '../exec.ts';

/** Returns when the output has ended. `path` is that of the container or the exec in the Engine API. */
export async function connectTerminal(
  client: ApiClient,
  path: string,
  socket: Socket,
  { stdin, stdout, stderr, openTty }: Terminal,
  signal: AbortSignal,
): Promise<void> {
  // The command may have exited before a resize arrives.
  openTty?.((w, h) => void client.send({ method: 'POST', path: `${path}/resize`, query: { w, h } }).catch(() => {}));
  const frames = new FrameReader(
    (bytes) => stdout.write(bytes),
    (bytes) => stderr.write(bytes),
  );
  // Write errors are ignored, because a command may exit before it has read its input. A failed write would destroy the
  // socket, and with it the output that has not been read yet.
  const write = socket._write.bind(socket);
  Object.assign(socket, { _writev: null });
  socket._write = (chunk, encoding, done) => write(chunk, encoding, (error) => error || done());
  stdin.pipe(socket);
  try {
    for await (const chunk of addAbortSignal(signal, socket) as AsyncIterable<Buffer>) {
      if (openTty) stdout.write(chunk);
      else frames.push(chunk);
      for (const stream of [stdout, stderr]) if (stream.writableNeedDrain) await once(stream, 'drain', { signal });
    }
  } catch (cause) {
    signal.throwIfAborted();
    // A command that exits without reading its input resets the connection. That is no error if all output was read.
    if (socket.readableLength > 0 || !['EPIPE', 'ECONNRESET'].includes((cause as NodeJS.ErrnoException).code ?? ''))
      throw createLossFault(cause);
  } finally {
    stdin.unpipe(socket);
  }
}

const createLossFault = (cause?: unknown): Fault =>
  new Fault('ENGINE_UNREACHABLE', 'lost the connection to the command, whose output may be incomplete', { cause });

export async function execOnTerminal(
  client: ApiClient,
  clock: Clock,
  container: string,
  { command, user }: Pick<ExecRequest, 'command' | 'user'>,
  terminal: Terminal,
  signal: AbortSignal,
): Promise<number> {
  const marker = `${MARKER_VARIABLE}=${clock.id()}`;
  const hasTty = terminal.openTty !== undefined;
  const input = { command, user: user ?? '', environment: [marker], privileged: false, hasInput: true, hasTty };
  const id = await createExec(client, container, input);
  try {
    const socket = await client.hijack({ method: 'POST', path: `/exec/${id}/start`, body: { Tty: hasTty }, signal });
    await connectTerminal(client, `/exec/${id}`, socket, terminal, signal);
  } finally {
    if (signal.aborted) await killMarkedInContainer(client, clock, container, marker);
  }
  const { Running, ExitCode } = await waitForExit(client, clock, id);
  if (Running || ExitCode === null) throw createLossFault();
  return ExitCode;
}
