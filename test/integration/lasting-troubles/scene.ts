// The world of one row: a fleet with the settings of `protect`, its application, and all that the operator has read.
import { randomBytes } from 'node:crypto';
import { onTestFailed, onTestFinished } from 'vitest';
import type { Condition } from '../../../src/core/status/condition.ts';
import type { CommandOutput } from '../../e2e/fleet.ts';
import { SigningFleet } from '../../e2e/signing-fleet.ts';
import { Application, BUSYBOX, type Declaration, renderStack } from './application.ts';

export class Scene {
  readonly fleet = new SigningFleet();
  readonly name = `wlt-lt${randomBytes(3).toString('hex')}`;
  readonly original = new Application(this.name);
  /** Every copy that may hold records. */
  readonly copies = [this.original];
  readonly declared: Declaration = { release: 1, image: BUSYBOX };
  /** The records whose writes were acknowledged, from the oldest to the newest. */
  readonly records: string[] = [];
  /** The backups that an operator could choose, from the oldest to the newest. */
  readonly archives: string[] = [];
  /** The IDs of the signed requests. */
  readonly requests: string[] = [];
  /** Everything that the commands have printed. A failed row shows it. */
  transcript = '';
  #unread = '';

  /** Call this inside a test, which then removes the fleet at its end. */
  constructor() {
    onTestFinished(() => this.fleet.dispose());
    onTestFailed(() => console.error(this.transcript));
  }

  /** Has the fleet remove a project of the row at the end, along with the temporary copies of that project. */
  own(project: string): void {
    this.fleet.owns(...['', '-boot1', '-drill', '-drill-boot1'].map((suffix) => project + suffix));
  }

  push(subject: string): void {
    this.fleet.push(renderStack(this.name, this.declared), subject);
    this.transcript += `\n$ git push # ${subject}\n`;
  }

  /** Offers a new record to each copy that runs. */
  write(): void {
    for (const copy of this.copies) {
      const record = `record-${this.records.length + 1}`;
      if (copy.write(record)) this.records.push(record);
    }
  }

  async backUp(): Promise<void> {
    this.archives.push(await this.fleet.backUp(this.name));
  }

  async run(...args: string[]): Promise<CommandOutput> {
    return this.#note(args, await this.fleet.runInClone(...args));
  }

  /** Lets a new controller make one pass. */
  async pass(): Promise<void> {
    this.#note(['run', '--once'], await this.fleet.windlass('run', '--once'));
  }

  /** Signs a request, unless the command refuses it. The added flags answer what a terminal would ask. */
  async request(...args: string[]): Promise<void> {
    const id = `request-${this.requests.length + 1}`;
    const { code } = await this.run('request', ...args, '--id', id, '--push', '--yes');
    if (code !== 0) return;
    this.requests.push(id);
    await this.pass();
  }

  /** Whether the newest request has succeeded. */
  async hasSucceeded(): Promise<boolean> {
    const id = this.requests.at(-1);
    if (id === undefined) return false;
    const { out } = await this.fleet.runInClone('requests', id, '-o', 'json');
    return JSON.parse(out).snapshot?.state === 'succeeded';
  }

  async isReady({ address }: Application): Promise<boolean> {
    const { out } = await this.fleet.runInClone('get', '-o', 'json');
    const stacks: { name: string; conditions: Condition[] }[] = JSON.parse(out);
    const conditions = stacks.find(({ name }) => name === address)?.conditions ?? [];
    return conditions.some(({ type, status }) => type === 'Ready' && status === 'True');
  }

  /** Returns what the commands have printed since the last call. */
  takeUnread(): string {
    const text = this.#unread;
    this.#unread = '';
    return text;
  }

  #note(args: readonly string[], output: CommandOutput): CommandOutput {
    this.#unread += output.out + output.err;
    const time = new Date().toISOString().slice(11, 19);
    this.transcript += `\n$ windlass ${args.join(' ')} # exited with ${output.code} at ${time}\n${output.err}${output.out}`;
    return output;
  }
}
