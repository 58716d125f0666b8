// Runs the commands of the guide "Recover a lost host" for a test that has its own fleet, hosts and folders.
import { execFile } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { PROGRAM } from '../../program.ts';
import { type CommandStep, findDifference, readSteps } from './steps.ts';

export const readGuide = (section: string): CommandStep[] =>
  readSteps(`guides/recover-a-lost-host.md#${section}`).filter((step) => 'command' in step);

export class GuideShell {
  readonly env: Record<string, string>;
  /** Everything that the commands have printed. */
  transcript = '';
  readonly #names: Readonly<Record<string, string>>;

  /** `names` maps what the test uses to what the guide shows, and applies in its order. */
  constructor(home: string, env: Readonly<Record<string, string>>, names: Readonly<Record<string, string>>) {
    const bin = join(home, 'bin');
    mkdirSync(bin);
    writeFileSync(join(bin, 'windlass'), `#!/bin/sh\nexec '${process.execPath}' '${PROGRAM}' "$@"\n`, { mode: 0o755 });
    this.env = { ...env, HOME: home, PATH: `${bin}:${env['PATH']}`, WINDLASS_KIT_PASSPHRASE: 'seven blue anchors' };
    this.#names = names;
  }

  run(command: string, cwd: string): Promise<{ code: number; output: string }> {
    return new Promise((resolve) => {
      execFile('bash', ['-c', `exec 2>&1; ${command}`], { cwd, env: this.env, timeout: 600_000 }, (error, output) => {
        this.transcript += output;
        resolve({ code: error ? Number(error.code ?? -1) : 0, output });
      });
    });
  }

  async succeed(command: string, cwd: string): Promise<string> {
    const { code, output } = await this.run(command, cwd);
    expect(code, `$ ${command}\n${output}`).toBe(0);
    return output;
  }

  /** Fails unless the text has what the guide shows. */
  compare(shown: string, text: string): void {
    const renamed = Object.entries(this.#names).reduce((rest, [used, name]) => rest.replaceAll(used, name), text);
    expect(findDifference(shown, renamed), text).toBeUndefined();
  }

  /** Returns the output of the last step. */
  async follow(steps: readonly CommandStep[], cwd: string): Promise<string> {
    let output = '';
    for (const { command, shown } of steps) {
      output = await this.succeed(command, cwd);
      this.compare(shown, output);
    }
    return output;
  }
}
