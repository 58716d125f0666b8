// Runs the CLI in the test process, with in-memory streams and simulated dependencies.
import { PassThrough } from 'node:stream';
import { App } from '../../src/app/app.ts';
import { type CliOptions, runCli } from '../../src/cli/cli.ts';
import { Io } from '../../src/cli/io.ts';
import type { Dependencies } from '../../src/operations/dependencies.ts';
import type { SimEnvironment } from '../sim/sim-environment.ts';

export interface CliResult {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

export interface TerminalOptions {
  /** Makes stdout and stderr terminals. Stdin is a terminal if `answer` is given. */
  readonly tty?: boolean;
  /** The reply to the first prompt. An empty string closes the input instead. */
  readonly answer?: string;
  /** The reply to each of several prompts in turn, with a text by which that prompt is recognised. */
  readonly replies?: readonly (readonly [prompt: string, reply: string])[];
  /** Text to pipe to stdin. */
  readonly input?: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly redact?: (text: string) => string;
  readonly stop?: AbortSignal;
  readonly bundled?: Readonly<Record<string, string>>;
  /** Opens a real installation in place of the simulator. */
  readonly installation?: Pick<CliOptions, 'open' | 'hasState' | 'hasNodes' | 'newHost' | 'setupHost'>;
  readonly clone?: CliOptions['clone'];
  readonly connectForge?: CliOptions['connectForge'];
}

class Sink extends PassThrough {
  readonly isTTY: boolean;
  readonly columns = 120;
  readonly rows = 40;
  text = '';
  constructor(isTTY: boolean) {
    super();
    this.isTTY = isTTY;
    this.on('data', (chunk: Buffer) => {
      this.text += chunk.toString();
    });
  }
}

/** If `sim` is null, the command fails when it tries to open the state directory. */
export async function windlass(
  sim: (Pick<SimEnvironment, 'run'> & { readonly deps: Dependencies }) | null,
  argv: readonly string[],
  options: TerminalOptions = {},
): Promise<CliResult> {
  const out = new Sink(options.tty ?? false);
  const err = new Sink(options.tty ?? false);
  const input = Object.assign(new PassThrough(), {
    isTTY: (options.answer ?? options.replies) !== undefined,
    setRawMode: () => {},
  });
  const replies = [...(options.replies ?? [])];
  err.on('data', (chunk: Buffer) => {
    const [next] = replies;
    if (!next || !chunk.includes(next[0])) return;
    replies.shift();
    setImmediate(() => input.write(`${next[1]}\n`));
  });
  if (options.answer !== undefined) {
    if (options.answer === '') input.end();
    else input.write(`${options.answer}\n`);
  }
  if (options.input !== undefined) input.end(options.input);
  const io = new Io(
    {
      out: out as unknown as NodeJS.WriteStream,
      err: err as unknown as NodeJS.WriteStream,
      in: input as unknown as NodeJS.ReadStream,
    },
    { env: options.env ?? {}, ...(options.redact ? { redact: options.redact } : {}) },
  );
  const work = runCli({
    io,
    argv,
    open: async () => {
      if (sim === null) throw new Error('this command must not open anything');
      return { app: new App(sim.deps), close: async () => {} };
    },
    hasNodes: async () => Object.keys(sim?.deps.settings.nodes ?? {}).length > 1,
    ...options.installation,
    env: options.env ?? {},
    connect: async (server) => (await import('../../src/bootstrap/remote.ts')).connectToServer(server),
    bundled: async () => options.bundled ?? {},
    ...(options.clone ? { clone: options.clone } : {}),
    connectForge: options.connectForge,
    stop: options.stop ?? new AbortController().signal,
    forceStop: new AbortController().signal,
  });
  const code = await (sim === null ? work : sim.run(work));
  await new Promise((resolve) => setImmediate(resolve));
  return { code, out: out.text, err: err.text };
}
