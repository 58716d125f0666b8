// Stands in for helper containers: runs the same commands with this host's GNU programs, on the sources of the binds.
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  HELPER_TMP,
  type HelperBind,
  type HelperCommand,
  type HelperContainers,
  type HelperResult,
} from '../../../src/adapters/docker/helper/helper-containers.ts';
import { NODE_ROOT } from '../../../src/adapters/files/remote/read-session.ts';

/** Spells `/` with the length of NODE_ROOT, so that replacing one with the other keeps a tar archive intact. */
const ROOT = '/./..';

export interface DirectHelpers {
  readonly helpers: HelperContainers;
  readonly commands: HelperCommand[];
  /** Runs before each command, and may throw as a lost connection does. */
  beforeCommand(command: HelperCommand): void;
}

export function createDirectHelpers(): DirectHelpers {
  const direct: DirectHelpers = { helpers: { open } as HelperContainers, commands: [], beforeCommand() {} };

  async function open(binds: readonly HelperBind[]) {
    const tmp = mkdtempSync(join(tmpdir(), 'windlass-helper-'));
    const isReader = binds[0]!.target === NODE_ROOT;
    for (const { source, createsSource } of binds) if (createsSource) mkdirSync(source, { recursive: true });
    const sources = new Map([
      [HELPER_TMP, tmp],
      ...binds.map(({ source, target }) => [target, realpathSync(source)] as const),
    ]);
    const pattern = new RegExp(`(?<=^|[ =])(?:${[...sources.keys()].join('|')})(?=$|[ /])`, 'gm');
    const translate = (text: string): string => text.replace(pattern, (target) => sources.get(target)!);
    const replaceBytes = (bytes: Uint8Array, from: string, to: string): Buffer =>
      Buffer.from(Buffer.from(bytes).toString('latin1').replaceAll(`${from}/`, `${to}/`), 'latin1');

    async function run(request: HelperCommand): Promise<HelperResult> {
      request.signal?.throwIfAborted();
      direct.beforeCommand(request);
      direct.commands.push(request);
      const [program, ...args] = request.command.map(translate);
      const steps = join(tmp, 'steps');
      if (args.includes(steps)) writeFileSync(steps, translate(readFileSync(steps, 'utf8')));
      const input = isReader && request.stdin ? replaceBytes(request.stdin, NODE_ROOT, ROOT) : (request.stdin ?? '');
      const env = { PATH: '/usr/bin:/bin', LC_ALL: 'C' };
      const { status, stdout, stderr } = spawnSync(program!, args, { input, env, maxBuffer: 2 ** 29 });
      return { exitCode: status ?? 137, stdout: replaceBytes(stdout, ROOT, NODE_ROOT), stderr: stderr.toString() };
    }
    return { run, close: async () => rmSync(tmp, { recursive: true, force: true }) };
  }
  return direct;
}
