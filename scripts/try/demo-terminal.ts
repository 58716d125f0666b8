// Runs the demo's commands in a temporary folder, checks their results, and prints them as a transcript.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { styleText } from 'node:util';
import { PROGRAM } from '../../test/program.ts';

const TIMEOUT_MS = 300_000;

/** The tour cannot go on. The message is printed without a stack trace. */
export class DemoError extends Error {}

/** The program and its arguments. A string is split at its spaces. */
type CommandLine = string | readonly string[];

interface Expectation {
  readonly exitCode?: number;
  /** Each pattern must match a line of the output. */
  readonly prints?: readonly RegExp[];
  /** Shows only the lines that `prints` matches, unless the demo is verbose. */
  readonly isExcerpt?: boolean;
}

interface Process {
  stdout: string;
  /** Both streams, in the order of their arrival. */
  output: string;
  readonly exitCode: Promise<number | null>;
  readonly stop: () => void;
}

const toWords = (command: CommandLine): readonly string[] =>
  typeof command === 'string' ? command.split(' ') : command;

const formatCommand = (command: CommandLine): string =>
  toWords(command)
    .map((word) => (word === '' || word.includes(' ') ? `"${word}"` : word))
    .join(' ');

export class DemoTerminal {
  readonly folder = mkdtempSync(join(tmpdir(), 'windlass-demo-'));
  /** The working directory of all commands. */
  readonly clone = join(this.folder, 'clone');
  readonly settingsFile = join(this.folder, 'windlass.yaml');
  readonly stateDir = join(this.folder, 'state');
  readonly #isVerbose: boolean;
  readonly #signal: AbortSignal;
  readonly #env: NodeJS.ProcessEnv;
  readonly #processes: Process[] = [];
  #controller: Process | undefined;

  constructor(isVerbose: boolean, signal: AbortSignal) {
    this.#isVerbose = isVerbose;
    this.#signal = signal;
    // The user's own variables could lead the commands to a real controller, repository or signing key.
    const inherited = Object.entries(process.env).filter(([name]) => !/^(WINDLASS_|GIT_|SUDO_|FORCE_COLOR)/.test(name));
    this.#env = {
      NODE_COMPILE_CACHE: join(this.folder, 'compiled'),
      ...Object.fromEntries(inherited),
      GIT_CONFIG_GLOBAL: '/dev/null',
      GIT_CONFIG_NOSYSTEM: '1',
      WINDLASS_STATE: this.stateDir,
    };
    mkdirSync(this.clone);
    signal.addEventListener('abort', () => this.#stopAll());
  }

  printTitle(text: string): void {
    console.log(`\n${styleText('bold', `── ${text}`)}`);
  }

  /** Prints a command and its output. Returns its stdout. */
  async show(command: CommandLine, expectation: Expectation = {}): Promise<string> {
    const { exitCode, prints = [], isExcerpt = false } = expectation;
    console.log(styleText('cyan', `$ ${formatCommand(command)}${exitCode ? `    # exits with ${exitCode}` : ''}`));
    const { stdout, output } = await this.#run(command, expectation, this.#isVerbose);
    if (this.#isVerbose) return stdout;
    for (const line of output.split('\n').filter(Boolean))
      if (!isExcerpt || prints.some((pattern) => pattern.test(line)))
        console.log(line.replace(/\b([0-9a-f]{12})[0-9a-f]{52}\b/g, '$1…'));
    return stdout;
  }

  /** Runs a command that only the verbose demo shows. Returns its stdout. */
  async prepare(command: CommandLine): Promise<string> {
    return this.#isVerbose ? await this.show(command) : (await this.#run(command, {}, false)).stdout;
  }

  startController(): void {
    console.log(styleText('cyan', '$ windlass run &'));
    this.#controller = this.#start('windlass run', this.#isVerbose);
  }

  async waitForLog(pattern: RegExp): Promise<void> {
    const controller = this.#controller;
    const deadlineMs = Date.now() + TIMEOUT_MS;
    while (!pattern.test(controller?.output ?? '')) {
      const hasEnded = await Promise.race([controller?.exitCode.then(() => true), sleep(100, false)]);
      this.#signal.throwIfAborted();
      if (hasEnded || Date.now() > deadlineMs)
        throw this.#describeFailure('windlass run', `did not log ${pattern}`, '');
    }
  }

  /** Ends the controller and any other command. */
  async close(): Promise<void> {
    if (!this.#signal.aborted) this.#stopAll();
    await Promise.allSettled(this.#processes.map(({ exitCode }) => exitCode));
  }

  #stopAll(): void {
    for (const { stop } of this.#processes) stop();
  }

  async #run(command: CommandLine, { exitCode = 0, prints = [] }: Expectation, echoes: boolean): Promise<Process> {
    const started = this.#start(command, echoes);
    const timer = setTimeout(started.stop, TIMEOUT_MS);
    const actual = await started.exitCode.finally(() => clearTimeout(timer));
    this.#signal.throwIfAborted();
    const { output } = started;
    if (actual !== exitCode) throw this.#describeFailure(command, `exited with ${actual}, not ${exitCode}`, output);
    const missing = prints.find((pattern) => !output.split('\n').some((line) => pattern.test(line)));
    if (missing) throw this.#describeFailure(command, `did not print ${missing}`, output);
    return started;
  }

  #start(command: CommandLine, echoes: boolean): Process {
    this.#signal.throwIfAborted();
    const [program = '', ...args] = toWords(command);
    const options = { cwd: this.clone, env: this.#env };
    const child =
      program === 'windlass'
        ? spawn(process.execPath, [PROGRAM, ...args, '--config', this.settingsFile], options)
        : spawn(program, args, options);
    child.stdin.end();
    const started: Process = {
      stdout: '',
      output: '',
      exitCode: once(child, 'close').then(([code]) => code),
      stop: () => {
        child.kill('SIGTERM');
        // After one signal, Windlass finishes its deploys. The second signal cancels them.
        setTimeout(() => child.kill('SIGTERM'), 5_000).unref();
        setTimeout(() => child.kill('SIGKILL'), 30_000).unref();
      },
    };
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => {
        started.output += text;
        if (stream === child.stdout) started.stdout += text;
        if (echoes) process.stdout.write(text);
      });
    this.#processes.push(started);
    return started;
  }

  #describeFailure(command: CommandLine, problem: string, output: string): DemoError {
    const log = this.#controller ? `\nThe controller's log:\n${this.#controller.output}` : '';
    return new DemoError(`\`${formatCommand(command)}\` ${problem}:\n${output}${log}`);
  }
}
