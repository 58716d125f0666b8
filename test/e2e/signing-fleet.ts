// A fleet on the real engine with one signer, who works on the controller's host. The commands run in this process.
import { execFileSync } from 'node:child_process';
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { stringify } from 'yaml';
import type { RequestAccount } from '../../src/core/request/account.ts';
import { PROTECTED } from '../protect.ts';
import { type CommandOutput, Fleet } from './fleet.ts';
import { runAsInShell } from './in-process.ts';

const SETTLE = '200ms';

export class SigningFleet extends Fleet {
  readonly #config = join(this.dir, 'windlass.yaml');

  constructor() {
    super({ settle: SETTLE, settings: PROTECTED });
  }

  /** Pushes the first policy, and anchors the controller to it. */
  async initTrust(): Promise<void> {
    const key = join(this.dir, 'anna');
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
    const identity = {
      'gpg.format': 'ssh',
      'user.signingkey': key,
      'user.name': 'Anna',
      'user.email': 'a@example.org',
    };
    for (const setting of Object.entries(identity)) this.git(this.clone, 'config', ...setting);
    const settings = { state: this.state, sources: [{ url: this.bare }], reconcile: { settle: SETTLE } };
    writeFileSync(this.#config, stringify({ apiVersion: 'windlass/v1', kind: 'Controller', ...settings }));
    this.push({});
    appendFileSync(this.#config, (await this.succeed('trust', 'init', '--admin', `anna=${key}.pub`, '--push')).out);
  }

  /** Adds keys to windlass.yaml. Call it after `initTrust`. */
  configure(keys: object): void {
    appendFileSync(this.#config, stringify(keys));
  }

  /** Runs a command in the signer's clone. */
  runInClone(...args: string[]): Promise<CommandOutput> {
    return runAsInShell([...args, '--config', this.#config], this.clone);
  }

  /** Like `runInClone`, but fails the test unless the command exits with 0. */
  async succeed(...args: string[]): Promise<CommandOutput> {
    const result = await this.runInClone(...args);
    expect(result.code, `${args.join(' ')}\n${result.out}${result.err}`).toBe(0);
    return result;
  }

  async readJson(...args: string[]) {
    return JSON.parse((await this.succeed(...args, '-o', 'json')).out);
  }

  async backUp(...args: string[]): Promise<string> {
    return (await this.succeed('backup', ...args)).out.trim();
  }

  /** Signs, approves and pushes a request. Returns the account of its effects that the signer has read. */
  async sign(id: string, ...args: string[]): Promise<RequestAccount> {
    const flags = ['--id', id, '--reason', 'a test', '--approve', '--push', '--yes'];
    return (await this.readJson('request', ...args, ...flags)).account;
  }

  /** Lets a new controller make one pass, and returns its log and the state of the request afterwards. */
  async runRequest(id: string): Promise<{ readonly state: string; readonly log: string }> {
    const { out, err } = await this.windlass('run', '--once');
    const { snapshot } = JSON.parse((await this.query('requests', id, '-o', 'json')).out);
    return { state: snapshot?.state, log: out + err };
  }

  async complete(id: string): Promise<void> {
    const { state, log } = await this.runRequest(id);
    expect(state, log).toBe('succeeded');
  }
}
