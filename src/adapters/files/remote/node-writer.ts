// Changes one folder on another host, through a helper container that mounts nothing else but the stack's own directory.
//
// A service may swap a folder for a link at any moment. So each step enters its folder, has `find` check through
// /proc/self/cwd that no link led there, and then acts on names in that folder only.
import { join, relative } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import { isStrictlyWithin, isWithin } from '../../../core/paths.ts';
import {
  HELPER_TMP,
  type HelperBind,
  type HelperContainers,
  type HelperSession,
} from '../../docker/helper/helper-containers.ts';
import { packTar, type TarEntry } from '../../docker/helper/tar-format.ts';
import type { EntryStats } from '../folder-view.ts';
import { describeExit } from './node-reader.ts';

const FOLDER = '/folder';
const STACK = '/stack';
const CWD = '/proc/self/cwd';
const NS_PER_SECOND = 1_000_000_000n;
/** The exit code of xargs when a command failed. */
const SOME_FAILED = 123;

export interface WriteStep {
  /** Relative to the writer's folder. */
  readonly folder: string;
  /** The step runs only while this entry is unchanged. */
  readonly expects?: { readonly name: string; readonly stats: EntryStats } | undefined;
  /** They run in order until one fails. */
  readonly actions: readonly Action[];
}

/** Part of an expression of `find`. */
export type Action = readonly string[];

export function runProgram(...command: string[]): Action {
  if (!command.some((argument) => argument.includes('{}'))) return ['-exec', ...command, ';'];
  // `find` replaces `{}` and has no way to escape it, so `env` puts the two braces together afterwards.
  const quote = (argument: string): string => `'${argument.replace(/['\\]/g, '\\$&').replaceAll('{}', "{''}")}'`;
  return ['-exec', 'env', '-S', command.map(quote).join(' '), ';'];
}

export const ignoreFailure = (action: Action): Action => ['(', ...action, '-o', '-true', ')'];
export const expectFailure = (action: Action): Action => ['!', ...action];

export interface StepResults {
  /** `skipped`: the step's folder or entry was not as expected. */
  getOutcome(step: WriteStep): 'done' | 'skipped' | 'failed';
  readonly stdout: string;
  /** The error for steps that did not finish. */
  createFault(): Fault;
}

export interface WriteTarget {
  readonly node: string;
  /** The folder on the node that is changed. It is created if it is missing. */
  readonly directory: string;
  /**
   * The stack's directory in the state directory (`stacks/ID`), if the folder belongs to a stack or replaced files are
   * saved there. Otherwise it is null.
   */
  readonly stackDir: string | null;
}

export class NodeWriter {
  readonly #helpers: HelperContainers;
  readonly #target: WriteTarget;
  #session: Promise<HelperSession> | null = null;

  /** The container starts with the first step. */
  constructor(helpers: HelperContainers, target: WriteTarget) {
    this.#helpers = helpers;
    this.#target = target;
  }

  /** Whether other users of the node cannot reach the folder. */
  get isPrivate(): boolean {
    const { directory, stackDir } = this.#target;
    return stackDir !== null && isWithin(directory, stackDir);
  }

  /** Returns the container's path for a path in the stack's directory. */
  locateInStack(path: string): string {
    const { stackDir } = this.#target;
    if (stackDir === null || !isStrictlyWithin(path, stackDir))
      throw new Error(`${path} is not in the stack's directory`);
    return join(STACK, relative(stackDir, path));
  }

  /** Puts files below HELPER_TMP, where no service sees them. An interrupted upload therefore changes nothing. */
  async upload(entries: readonly TarEntry[], signal?: AbortSignal): Promise<void> {
    const command = ['tar', '-xpmf', '-', '-C', HELPER_TMP];
    const result = await (await this.#open()).run({ command, stdin: packTar(entries), signal });
    if (result.exitCode !== 0) throw this.#createFault(describeExit(result));
  }

  /** A failed step does not stop the others. Once the steps have started, they go on even if the connection is lost. */
  async run(steps: readonly WriteStep[]): Promise<StepResults> {
    const commands = steps.map(buildCommand);
    const result =
      commands.length === 0 ? { exitCode: 0, stdout: Buffer.alloc(0), stderr: '' } : await this.#runAll(commands);
    if (steps.length > 1 && result.exitCode !== 0 && result.exitCode !== SOME_FAILED)
      throw this.#createFault(describeExit(result));
    const stdout = result.stdout.toString();
    const lines = new Set(stdout.split('\n'));
    const indexes = new Map(steps.map((step, index) => [step, index]));
    return {
      stdout,
      getOutcome: (step) =>
        lines.has(`done ${indexes.get(step)}`)
          ? 'done'
          : lines.has(`start ${indexes.get(step)}`)
            ? 'failed'
            : 'skipped',
      createFault: () =>
        this.#createFault(result.stderr.trim().slice(-500) || 'a folder was changed by another process'),
    };
  }

  /** Throws FILES_FAILED unless every step succeeds. Returns their output. */
  async runOrThrow(steps: readonly WriteStep[]): Promise<string> {
    const results = await this.run(steps);
    if (steps.some((step) => results.getOutcome(step) !== 'done')) throw results.createFault();
    return results.stdout;
  }

  async close(): Promise<void> {
    await (await this.#session?.catch(() => null))?.close();
  }

  async #runAll(commands: readonly (readonly string[])[]) {
    const session = await this.#open();
    if (commands.length === 1) return session.run({ command: ['env', ...commands[0]!] });
    // The commands are uploaded as a file first. On standard input, a lost connection could cut the last command short.
    const content = Buffer.from(commands.map((command) => `${command.map(escapeForXargs).join(' ')}\n`).join(''));
    await this.upload([{ path: 'steps', kind: 'file', content }]);
    return session.run({ command: ['xargs', '-x', '-L1', '-a', `${HELPER_TMP}/steps`, 'env'] });
  }

  #open(): Promise<HelperSession> {
    this.#session ??= this.#start();
    return this.#session;
  }

  async #start(): Promise<HelperSession> {
    const { directory, stackDir } = this.#target;
    const bind = (source: string, target: string): HelperBind => ({
      source,
      target,
      readOnly: false,
      createsSource: true,
    });
    const session = await this.#helpers.open([
      bind(directory, FOLDER),
      ...(stackDir === null ? [] : [bind(stackDir, STACK)]),
    ]);
    if (stackDir === null) return session;
    try {
      // The stack's directory is closed to other users, because the engine creates the folders that it mounts open to
      // all. On the controller's host, the mode of the state directory does that.
      const result = await session.run({ command: ['chmod', '700', STACK] });
      if (result.exitCode !== 0) throw this.#createFault(describeExit(result));
      return session;
    } catch (error) {
      await session.close();
      throw error;
    }
  }

  #createFault(detail: string): Fault {
    const { node, directory } = this.#target;
    const reason = /No space left on device|Disk quota exceeded/.test(detail) ? 'the disk is full' : detail;
    return new Fault('FILES_FAILED', `${directory} on node ${node}: ${reason}`, { data: { node, directory } });
  }
}

/** Returns the arguments of `env`. */
function buildCommand({ folder, expects, actions }: WriteStep, index: number): string[] {
  const directory = join(FOLDER, folder);
  const isDirect = ['-path', CWD, '(', '-lname', directory.replace(/[\\*?[\]]/g, '\\$&'), '-o', '-quit', ')'];
  return [
    ...['-C', directory, 'find', CWD, expects ? `./${expects.name}` : '.', '-maxdepth', '0', ...isDirect, '-o'],
    ...(expects ? testUnchanged(expects.stats) : []),
    ...['-printf', `start ${index}\\n`, ...actions.flat(), '-printf', `done ${index}\\n`],
  ];
}

function testUnchanged({ ino, size, ctimeNs }: EntryStats): string[] {
  const ctime = `@${ctimeNs / NS_PER_SECOND}.${String(ctimeNs % NS_PER_SECOND).padStart(9, '0')}`;
  return ['-inum', String(ino), '-size', `${size}c`, '!', '-newerct', ctime];
}

const escapeForXargs = (argument: string): string => argument.replace(/[ \t\n\v\f\r'"\\]/g, '\\$&');
