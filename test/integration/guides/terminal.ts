// A reader's terminal: one bash with an empty home folder, in which `windlass` is the built program.
//
// It shares the engine with other tests and has no registry, so it replaces three things in what it is given, and
// restores them in what it prints: stack names get a prefix, ports on 127.0.0.1 become free ones, and public images
// become test images.
import { type ChildProcessWithoutNullStreams, execFile, spawn, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { removeKeepTags } from '../../../scripts/test/keep-tags.ts';
import { PROGRAM } from '../../program.ts';
import { freePort } from '../../servers.ts';
import { POSTGRES } from '../app-images/postgres-images.ts';

const STACKS = /\b(?:greeter|shop|mailer|notes|blog|wiki|clock)/g;
const IMAGES = {
  'busybox:1.36': 'windlass-test/busybox:1',
  'busybox:1.37': 'windlass-test/busybox:2',
  'postgres:15': `${POSTGRES}:15`,
  'postgres:18': `${POSTGRES}:18`,
};
const ADDRESSES = /127\.0\.0\.1:\d+/g;

/** The shell reports the first failure of each script that it is sent, because `set -e` would end it. */
const READ_SCRIPTS = `
trap 'failed=\${failed:-$?}' ERR
while read -r script; do
  failed=
  . "$script" </dev/null >"$script.out" 2>&1
  echo "\${failed:-$?}"
done`;

export interface Result {
  readonly exitCode: number;
  readonly output: string;
}

async function docker(...args: string[]): Promise<string[]> {
  const { stdout } = await promisify(execFile)('docker', args);
  return stdout.split('\n').filter(Boolean);
}

export class Terminal {
  readonly #folder = mkdtempSync(join(tmpdir(), 'wlt-guide-'));
  readonly home = join(this.#folder, 'home');
  readonly prefix = `wlt-${randomBytes(3).toString('hex')}-`;
  readonly #replacements = new Map(Object.entries(IMAGES));
  readonly #shell: ChildProcessWithoutNullStreams;
  readonly #exitCodes: AsyncIterator<string>;
  #scripts = 0;

  /** `settle` replaces the default settle time of `apply` and `run`. */
  constructor({ settle }: { readonly settle?: string } = {}) {
    const bin = join(this.#folder, 'bin');
    for (const folder of [bin, this.home]) mkdirSync(folder);
    const addFlag = settle ? `case $1 in apply | run) set -- "$@" --settle ${settle} ;; esac\n` : '';
    const launcher = `#!/bin/sh\n${addFlag}exec '${process.execPath}' '${PROGRAM}' "$@"\n`;
    writeFileSync(join(bin, 'windlass'), launcher, { mode: 0o755 });
    writeFileSync(join(this.home, '.gitconfig'), '[user]\nname = Anna\nemail = anna@example.org\n');
    const inherited = Object.entries(process.env).filter(([name]) => /^(?:DOCKER_|NODE_COMPILE_CACHE$)/.test(name));
    this.#shell = spawn('bash', ['-c', READ_SCRIPTS], {
      cwd: this.home,
      // Its own process group lets `close` end a controller that a guide left running.
      detached: true,
      env: {
        DOCKER_CONFIG: join(homedir(), '.docker'),
        ...Object.fromEntries(inherited),
        GIT_CONFIG_NOSYSTEM: '1',
        HOME: this.home,
        PATH: `${bin}:${process.env['PATH']}`,
      },
    });
    this.#exitCodes = createInterface(this.#shell.stdout)[Symbol.asyncIterator]();
  }

  async run(command: string): Promise<Result> {
    const script = join(this.#folder, `script-${++this.#scripts}`);
    writeFileSync(script, await this.#replace(command));
    this.#shell.stdin.write(`${script}\n`);
    const { done, value } = await this.#exitCodes.next();
    if (done) throw new Error(`the shell ended during: ${command}`);
    return { exitCode: Number(value), output: this.#restore(readFileSync(`${script}.out`, 'utf8')) };
  }

  /** Adds a replacement, such as that of a server's name by its address on loopback. */
  substitute(printed: string, used: string): void {
    this.#replacements.set(printed, used);
  }

  save(path: string, text: string): Promise<Result> {
    return this.run(`mkdir -p ${dirname(path)} && cat > ${path} <<'END_OF_FILE'\n${text}END_OF_FILE`);
  }

  async #replace(text: string): Promise<string> {
    for (const [address] of text.matchAll(ADDRESSES))
      if (!this.#replacements.has(address)) this.#replacements.set(address, `127.0.0.1:${await freePort()}`);
    let replaced = text.replace(STACKS, `${this.prefix}$&`);
    for (const [printed, used] of this.#replacements) replaced = replaced.replaceAll(printed, used);
    // This fails for an image that the engine lacks, which a deploy would try to pull, unless its registry is on loopback.
    for (const [, image] of replaced.matchAll(/\bimage: (?!127\.0\.0\.1:)(\S+)/g))
      await docker('image', 'inspect', image!);
    return replaced;
  }

  #restore(output: string): string {
    let restored = output.replaceAll(this.prefix, '');
    for (const [printed, used] of this.#replacements) restored = restored.replaceAll(used, printed);
    return restored.replaceAll(this.home, '/home/anna');
  }

  async close(): Promise<void> {
    if (this.#shell.exitCode === null && this.#shell.signalCode === null) {
      process.kill(-this.#shell.pid!, 'SIGKILL');
      await once(this.#shell, 'exit');
    }
    for (const [kind, list, remove] of [
      ['container', '-aq', '-fv'],
      ['network', '-q', '-f'],
      ['volume', '-q', '-f'],
    ] as const) {
      const ids = await docker(kind, 'ls', list, '--filter', `name=${this.prefix}`);
      if (ids.length > 0) await docker(kind, 'rm', remove, ...ids);
    }
    const { stdout } = spawnSync('find', [this.#folder, '-name', 'windlass.db'], { encoding: 'utf8' });
    for (const database of stdout.split('\n').filter(Boolean)) removeKeepTags(dirname(database));
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
