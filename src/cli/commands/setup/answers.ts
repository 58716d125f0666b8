// Gets the answers of `windlass setup`: from a flag, or else from a prompt, or else from the default.
import { isUtf8 } from 'node:buffer';
import { join, resolve } from 'node:path';
import * as prompts from '@clack/prompts';
import type { SetupHost } from '../../../app/setup/setup-host.ts';
import { Fault } from '../../../core/fault.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { DeclinedError } from '../../../engine/pipeline.ts';
import type { CommandContext } from '../../command.ts';
import { readBounded } from '../../read-bounded.ts';
import { reportError } from '../../report-error.ts';

export const NONE = 'none';
const MAX_FILE_BYTES = 1024 * 1024;

export class Answers {
  readonly canAsk: boolean;
  readonly #context: CommandContext;
  readonly #host: SetupHost;
  readonly #used = new Set<string>();
  /**
   * The content of the files that flags name. It is kept because a flag may name a pipe, which can be read only once.
   */
  readonly #files = new Map<string, string>();
  /** Whether repeating the current question could get other answers, because the user can be prompted. */
  #mayRetry = false;
  #isRetry = false;

  constructor(context: CommandContext, host: SetupHost) {
    this.#context = context;
    this.#host = host;
    this.canAsk = context.io.interactive && !context.flags['yes'];
  }

  /** Repeats the questions of `attempt` until its typed answers pass. */
  async untilValid<T>(attempt: () => Promise<T>): Promise<T> {
    for (this.#isRetry = false; ; this.#isRetry = true) {
      this.#mayRetry = false;
      try {
        return await attempt();
      } catch (error) {
        const isExpected = error instanceof Fault || error instanceof UsageError || 'diagnostics' in Object(error);
        if (!this.#mayRetry || !isExpected || this.#context.stop.aborted) throw error;
        reportError(this.#context.io, error);
      }
    }
  }

  /** Makes the next error end `untilValid`, because no other answer could avoid that error. */
  giveUp(): void {
    this.#mayRetry = false;
  }

  list(flag: string): readonly string[] {
    this.#used.add(flag);
    const values = [this.#context.flags[flag] ?? []].flat().map(String);
    if (values.includes('')) throw new UsageError(`--${flag} is empty`);
    return values;
  }

  /** Unlike `flag`, this does not count the flags as used. */
  hasAny(flags: readonly string[]): boolean {
    return flags.some((flag) => this.#context.flags[flag] !== undefined);
  }

  flag(flag: string): string | undefined {
    return this.list(flag)[0];
  }

  /**
   * Whether to try the usual answer to a question without asking. If its test fails, the next attempt asks, so a person
   * gets only the questions that their installation needs.
   */
  assumes(flag: string): boolean {
    if (this.flag(flag) !== undefined || this.#isRetry) return false;
    this.#mayRetry ||= this.canAsk;
    return true;
  }

  /** Like `text`, but asks only once `usual` has failed. */
  async usualText(flag: string, message: string, usual: string): Promise<string> {
    return this.assumes(flag) ? usual : await this.text(flag, message, usual);
  }

  /** Without a fallback, an answer is required. */
  async text(flag: string, message: string, fallback?: string): Promise<string> {
    const hint = fallback ? { placeholder: fallback, defaultValue: fallback } : {};
    const answer = this.flag(flag) ?? (await this.#prompt((common) => prompts.text({ ...common, message, ...hint })));
    return answer || (fallback ?? refuseMissing(flag, message));
  }

  async choice(flag: string, message: string, values: readonly string[]): Promise<string> {
    const options = [...values, NONE].map((value) => ({ value }));
    const answer = this.flag(flag) ?? (await this.#prompt((common) => prompts.select({ ...common, message, options })));
    if (![...values, NONE, ''].includes(answer))
      throw new UsageError(`--${flag} takes ${values.join(', ')} or ${NONE}`);
    return answer || NONE;
  }

  /** Returns false if nobody can be asked, so --yes never agrees to this question. */
  async agrees(message: string): Promise<boolean> {
    const { io, stop } = this.#context;
    this.#mayRetry ||= this.canAsk;
    return this.canAsk && (await io.confirm(message, stop));
  }

  /** The flag names a file. At the prompt, the secret itself is typed. */
  async secret(flag: string, message: string, fallback?: string): Promise<string> {
    const answer =
      this.flag(flag) === undefined
        ? await this.#prompt((common) => prompts.password({ ...common, message }))
        : await this.file(flag, message);
    if (answer !== NONE) this.#host.hide(answer);
    return answer || (fallback ?? refuseMissing(flag, message));
  }

  /** Returns the content of the file that the answer names. */
  async file(flag: string, message: string, fallback?: string): Promise<string> {
    const content = this.#files.get(flag) ?? (await this.read(await this.text(flag, message, fallback)));
    if (this.flag(flag) !== undefined) this.#files.set(flag, content);
    return content;
  }

  /** Returns the text that an editor shows, without a byte-order mark and the blank lines around it. */
  async read(path: string): Promise<string> {
    const bytes = await readBounded(this.resolve(path), MAX_FILE_BYTES, 'a key or a token');
    if (!isUtf8(bytes)) throw new UsageError(`${path} is not UTF-8 text; save it as UTF-8`);
    const content = new TextDecoder().decode(bytes);
    if (content.trim() === '') throw new UsageError(`${path} is empty`);
    const lines = content.split(/\r?\n/);
    const hasText = (line: string): boolean => line.trim() !== '';
    return lines.slice(lines.findIndex(hasText), lines.findLastIndex(hasText) + 1).join('\n');
  }

  /** Makes a path absolute. It also expands `~/`, because no shell has done that for a path typed at a prompt. */
  resolve(path: string): string {
    return path.startsWith('~/') ? join(this.#host.home, path.slice(2)) : resolve(path);
  }

  assertUsed(flags: readonly string[]): void {
    const unused = flags.find((flag) => this.#context.flags[flag] !== undefined && !this.#used.has(flag));
    if (unused) throw new UsageError(`--${unused} has no effect with these answers\n  help     windlass setup --help`);
  }

  /** Returns the empty string if nobody can be asked. */
  async #prompt(show: (common: prompts.CommonOptions) => Promise<string | symbol | undefined>): Promise<string> {
    if (!this.canAsk) return '';
    this.#mayRetry = true;
    const answer = await show({ ...this.#context.io.terminal, signal: this.#context.stop });
    if (typeof answer === 'symbol') throw new DeclinedError();
    return answer ?? '';
  }
}

function refuseMissing(flag: string, message: string): never {
  throw new UsageError(`an answer is missing: ${message}\n  help     pass --${flag}`);
}
