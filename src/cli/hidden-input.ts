// Reads a secret from a pipe, or from the terminal without echoing it.
import { Fault } from '../core/fault.ts';

/** Carriage return, line feed and Ctrl-D each end the input. */
const LINE_ENDS = new Set([0x0d, 0x0a, 0x04]);
/** In raw mode, the terminal delivers Ctrl-C as this byte instead of raising SIGINT. */
const INTERRUPT = 0x03;

export interface HiddenInput {
  /** The prompt, shown only if the input is a terminal. */
  readonly question: string;
  readonly maxBytes: number;
  readonly signal: AbortSignal;
}

/** Returns piped bytes unchanged, or a typed line without its ending. Throws USAGE above `maxBytes`, or CANCELLED. */
export async function readHidden(
  input: NodeJS.ReadStream,
  print: (text: string) => void,
  { question, maxBytes, signal }: HiddenInput,
): Promise<Buffer> {
  const isTerminal = Boolean(input.isTTY);
  const chunks: Buffer[] = [];
  let size = 0;
  const append = (bytes: Buffer): void => {
    size += bytes.length;
    if (size > maxBytes) throw new Fault('USAGE', `the value is larger than ${maxBytes} bytes`);
    chunks.push(bytes);
  };
  if (isTerminal) {
    // The echo goes off first, or a secret that is pasted as soon as the question appears would be shown.
    input.setRawMode?.(true);
    print(question);
  }
  try {
    await new Promise<void>((resolve, reject) => {
      const onData = (data: Buffer | string): void => {
        try {
          const bytes = Buffer.from(data as string);
          if (!isTerminal) append(bytes);
          else
            for (const byte of bytes) {
              if (LINE_ENDS.has(byte) || byte === INTERRUPT) {
                end(byte === INTERRUPT ? new Fault('CANCELLED', 'input cancelled') : undefined);
                break;
              }
              if (byte === 0x7f || byte === 0x08) size -= chunks.splice(findLastCharacter(chunks)).length;
              else append(Buffer.from([byte]));
            }
        } catch (error) {
          end(error);
        }
      };
      const onEnd = (): void => end();
      const onAbort = (): void => end(new Fault('CANCELLED', 'input cancelled'));
      const end = (error?: unknown): void => {
        input.off('data', onData);
        input.off('end', onEnd);
        input.off('error', end);
        signal.removeEventListener('abort', onAbort);
        input.pause();
        if (error === undefined) resolve();
        else reject(error);
      };
      input.on('data', onData);
      input.once('end', onEnd);
      input.once('error', end);
      if (signal.aborted) onAbort();
      else signal.addEventListener('abort', onAbort, { once: true });
    });
  } finally {
    if (isTerminal) {
      input.setRawMode?.(false);
      print('\n');
    }
  }
  return Buffer.concat(chunks);
}

/** Returns the index at which the last UTF-8 character starts. Each chunk of typed input is one byte. */
function findLastCharacter(chunks: readonly Buffer[]): number {
  let index = chunks.length - 1;
  while (index > 0 && ((chunks[index]?.[0] ?? 0) & 0xc0) === 0x80) index--;
  return Math.max(index, 0);
}
