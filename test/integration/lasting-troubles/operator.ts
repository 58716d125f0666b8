// An operator who has not read the manual. They take a step only if a message asks for it, and each step only once.
import { splitCommand } from '../../../src/core/hook/split-command.ts';
import { renderStack } from './application.ts';
import { type Choices, type Operation, PARTIAL_RESTORE, RESTORE } from './operations.ts';
import type { Scene } from './scene.ts';
import type { Trouble } from './troubles.ts';

const ASKS_FOR_FLAG = /(?:request|one) with (--images current|--safety none|--hooks skip)/g;
const ASKS_TO_DROP_FLAG = /request without --images current/;
const ASKS_FOR_ARCHIVE = /(?:another|an older|an earlier) (?:archive|backup)/;
const ASKS_FOR_COMMIT = /push a fix|fix the (?:action|cause|stack)|with a commit/;
const ASKS_FOR_REVERT = /revert the commit and repair/;
const ASKS_FOR_WHOLE = /restore the whole stack/;
const ASKS_FOR_PART = /the data with --only/;

/** Finds a command between backticks, or at the end of a line. */
const COMMAND = /`windlass ([^`]+)`|(?<=^ *|: | {2})windlass ([^`\n]+)$/gm;
/** The other commands only show something, or give something up. */
const ACTS = /^(?:request|apply|backup|backups check|stack (?:start|restart))\b(?! +--help)/;
const NEEDS_A_DECISION = /--without-data|--skip-rehearsal|--help|\b[A-Z]{2,}\b/;

/** The undo of an update would bring back the very data that a restore is to replace. */
const UNDOES = /--reason "undo /;

const listCommands = (text: string): readonly string[] =>
  [...text.matchAll(COMMAND)].map(([, quoted, bare]) => (quoted ?? bare)!);

export class Operator {
  readonly #scene: Scene;
  readonly #trouble: Trouble;
  readonly #choices: Choices;
  readonly #declaredAtFirst: Scene['declared'];
  readonly #taken = new Set<string>();
  #operation: Operation;
  /** Whether a step has changed something since the last try. */
  #mayRetry = false;

  constructor(scene: Scene, operation: Operation, trouble: Trouble) {
    this.#scene = scene;
    this.#operation = operation;
    this.#trouble = trouble;
    this.#declaredAtFirst = structuredClone(scene.declared);
    const archive = operation.replacesData || trouble.spoilsArchive ? scene.archives.at(-1) : undefined;
    this.#choices = { archive, flags: [] };
  }

  attempt(): Promise<void> {
    this.#mayRetry = false;
    return this.#operation.attempt(this.#scene, this.#choices);
  }

  /** Takes the next step towards an operation that has not worked yet. Returns false at a dead end. */
  async goOn(): Promise<boolean> {
    const messages = await this.#read();
    if (this.#mayRetry) return this.attempt().then(() => true);
    return (
      (await this.#runPrinted(messages, /^request/)) ||
      (await this.#chooseAgain(messages)) ||
      (await this.#pushFix(messages)) ||
      (await this.#revertCommit(messages)) ||
      (await this.#runPrinted(messages, ACTS)) ||
      (await this.#dropImagesFlag(messages)) ||
      (await this.#changeScope(messages))
    );
  }

  /** Takes the next step towards a Ready stack, once the operation has worked. Returns false at a dead end. */
  async repair(): Promise<boolean> {
    const messages = await this.#read();
    return (await this.#pushFix(messages)) || (await this.#runPrinted(messages, /^(?:apply|resume|stack start)\b/));
  }

  /** Returns the output of the last step, along with the newest request and the status. */
  async #read(): Promise<string> {
    const scene = this.#scene;
    const id = scene.requests.at(-1);
    if (id !== undefined) await scene.run('requests', id);
    for (const { address } of scene.copies) await scene.run('get', address);
    return scene.takeUnread();
  }

  #isNew(step: string): boolean {
    if (this.#taken.has(step)) return false;
    this.#taken.add(step);
    this.#scene.transcript += `\n# The operator's next step: ${step}\n`;
    return true;
  }

  async #runPrinted(messages: string, kind: RegExp): Promise<boolean> {
    const isUsable = (command: string): boolean =>
      kind.test(command) &&
      !NEEDS_A_DECISION.test(command.replace(/"[^"]*"/g, '')) &&
      !(this.#operation.replacesData && UNDOES.test(command));
    const command = listCommands(messages).find((printed) => isUsable(printed) && this.#isNew(printed));
    if (command === undefined) return false;
    const [name = '', ...args] = splitCommand(command);
    if (name === 'request') await this.#scene.request(...args);
    else await this.#scene.run(name, ...args, ...(name === 'apply' ? ['--yes'] : []));
    if (name === 'resume') await this.#scene.pass();
    this.#mayRetry = name !== 'request';
    return true;
  }

  /** Repeats the operation with the flag or the archive that a message asks for. */
  async #chooseAgain(messages: string): Promise<boolean> {
    const [good] = this.#scene.archives;
    const choices = this.#choices;
    const asked = [...messages.replace(/\s+/g, ' ').matchAll(ASKS_FOR_FLAG)].map(([, flag]) => flag!);
    const flag = asked.find((candidate) => this.#isNew(candidate));
    const hasOlder = choices.archive !== undefined && choices.archive !== good;
    if (flag !== undefined) choices.flags.push(...flag.split(' '));
    else if (hasOlder && ASKS_FOR_ARCHIVE.test(messages) && this.#isNew('an older archive')) choices.archive = good;
    else return false;
    await this.attempt();
    return true;
  }

  async #revertCommit(messages: string): Promise<boolean> {
    const scene = this.#scene;
    if (!ASKS_FOR_REVERT.test(messages) || !this.#isNew('a revert')) return false;
    Object.assign(scene.declared, this.#declaredAtFirst);
    scene.push('Revert the change');
    await scene.pass();
    return true;
  }

  async #dropImagesFlag(messages: string): Promise<boolean> {
    const { flags } = this.#choices;
    if (!flags.includes('--images') || !ASKS_TO_DROP_FLAG.test(messages) || !this.#isNew('no --images')) return false;
    flags.splice(flags.indexOf('--images'), 2);
    await this.attempt();
    return true;
  }

  async #pushFix(messages: string): Promise<boolean> {
    const scene = this.#scene;
    if (!ASKS_FOR_COMMIT.test(messages)) return false;
    const render = (): string => JSON.stringify(renderStack(scene.name, scene.declared));
    const before = render();
    this.#trouble.fix?.(scene, this.#operation);
    if (render() === before || !this.#isNew('a fixing commit')) return false;
    scene.push('Get around the trouble');
    await scene.pass();
    this.#mayRetry = true;
    return true;
  }

  /** Goes from a partial restore to a whole one, or the other way. */
  async #changeScope(messages: string): Promise<boolean> {
    const [cue, other] =
      this.#operation === PARTIAL_RESTORE ? [ASKS_FOR_WHOLE, RESTORE] : [ASKS_FOR_PART, PARTIAL_RESTORE];
    if (!this.#operation.replacesData || !cue.test(messages) || !this.#isNew('another kind of restore')) return false;
    this.#operation = other;
    await this.attempt();
    return true;
  }
}
