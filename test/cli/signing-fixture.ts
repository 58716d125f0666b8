// A real git clone of a fleet with several signers, throwaway keys and an isolated home directory.
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openClone } from '../../src/adapters/git/clone/clone.ts';
import { run } from '../../src/adapters/process/run.ts';
import { warmStart } from '../program.ts';
import { type CliResult, type TerminalOptions, windlass } from './fake-terminal.ts';

export type SignerName = 'anna' | 'bert' | 'cleo' | 'mallory';
export const PEOPLE: readonly SignerName[] = ['anna', 'bert', 'cleo', 'mallory'];

export interface JsonCliResult extends CliResult {
  /** The parsed stdout. */
  readonly json: Record<string, unknown>;
}

export class SigningFixture {
  readonly folder = mkdtempSync(join(tmpdir(), 'wl-people-'));
  readonly fleet = join(this.folder, 'fleet');
  readonly env: Record<string, string> = {
    PATH: process.env['PATH'] ?? '',
    HOME: this.folder,
    LC_ALL: 'C',
    TZ: 'UTC',
    GNUPGHOME: join(this.folder, 'g'),
    GIT_CONFIG_NOSYSTEM: '1',
    // Disabling automatic maintenance saves two processes per commit.
    ...{ GIT_CONFIG_COUNT: '1', GIT_CONFIG_KEY_0: 'maintenance.auto', GIT_CONFIG_VALUE_0: 'false' },
    ...warmStart,
  };

  /** Copies `template` if it is given, because creating the keys and repository takes about thirty processes. */
  constructor(template?: SigningFixture) {
    if (template) {
      cpSync(template.folder, this.folder, { recursive: true, preserveTimestamps: true, verbatimSymlinks: true });
      const config = this.pathInClone('.git/config');
      writeFileSync(config, readFileSync(config, 'utf8').replaceAll(template.folder, this.folder));
      // The copy has new inodes, so git would otherwise consider every file modified.
      this.git('update-index', '-q', '--refresh');
      return;
    }
    mkdirSync(this.env['GNUPGHOME']!, { mode: 0o700 });
    for (const name of PEOPLE) this.sshKey(name);
    writeFileSync(
      this.file('allowed'),
      PEOPLE.map((name) => `${name} namespaces="git" ${this.publicKey(name)}\n`).join(''),
    );
    this.sh('git', 'init', '-q', '-b', 'main', this.fleet);
    this.git('config', 'user.name', 'Whoever');
    this.git('config', 'user.email', 'whoever@example.org');
    this.git('config', 'gpg.ssh.allowedSignersFile', this.file('allowed'));
  }

  close(): void {
    spawnSync('gpgconf', ['--homedir', this.env['GNUPGHOME']!, '--kill', 'all'], { env: this.env });
    rmSync(this.folder, { recursive: true, force: true });
  }

  file = (name: string): string => join(this.folder, name);
  pathInClone = (path: string): string => join(this.fleet, path);
  read = (path: string): string => readFileSync(this.pathInClone(path), 'utf8');
  publicKey = (name: string): string => readFileSync(this.file(`${name}.pub`), 'utf8').trim();

  sshKey(name: string, ...more: readonly string[]): string {
    this.sh('ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-C', `${name}@example.org`, '-f', this.file(name), ...more);
    return this.file(`${name}.pub`);
  }

  /** Generates an OpenPGP key and returns its fingerprint and the path of the armored public key. */
  gpgKey(name: string): { readonly fingerprint: string; readonly armored: string } {
    const quiet = ['--batch', '--yes', '--quiet', '--no-tty', '--pinentry-mode', 'loopback', '--passphrase', ''];
    this.sh('gpg', ...quiet, '--quick-generate-key', `${name} <${name}@example.org>`, 'ed25519', 'sign', 'never');
    const listing = this.sh('gpg', ...quiet, '--with-colons', '--list-keys', `${name}@example.org`);
    const fingerprint = /^fpr:+([0-9A-F]{40}):/m.exec(listing)?.[1] ?? '';
    writeFileSync(this.file(`${name}.asc`), this.sh('gpg', ...quiet, '--armor', '--export', fingerprint));
    return { fingerprint, armored: this.file(`${name}.asc`) };
  }

  sh(program: string, ...args: readonly string[]): string {
    return execFileSync(program, [...args], { env: this.env, cwd: this.folder, stdio: ['ignore', 'pipe', 'pipe'] })
      .toString()
      .trimEnd();
  }

  git(...args: readonly string[]): string {
    return this.sh('git', '-C', this.fleet, ...args);
  }

  /** Runs git and returns its exit code. */
  tryGit(...args: readonly string[]): number {
    return spawnSync('git', ['-C', this.fleet, ...args], { env: this.env, cwd: this.folder }).status ?? -1;
  }

  /** Makes git sign with this user's key. */
  signAs(name: SignerName): void {
    this.git('config', 'gpg.format', 'ssh');
    this.git('config', 'user.signingkey', this.file(`${name}.pub`));
  }

  commitFile(path: string, text: string, message = `Write ${path}`): void {
    mkdirSync(join(this.pathInClone(path), '..'), { recursive: true });
    writeFileSync(this.pathInClone(path), text);
    this.git('add', '--', path);
    this.git('commit', '-q', '-m', message, '--', path);
  }

  async windlass(argv: readonly string[], options: TerminalOptions = {}): Promise<JsonCliResult> {
    const result = await windlass(null, argv, {
      clone: () => openClone({ folder: this.fleet, run, env: this.env }),
      ...options,
    });
    return {
      ...result,
      get json() {
        return JSON.parse(result.out) as Record<string, unknown>;
      },
    };
  }

  /** Runs a command as the given user, with JSON output and without prompts. */
  async runAs(name: SignerName, ...argv: readonly string[]): Promise<JsonCliResult> {
    this.signAs(name);
    return this.windlass([...argv, '-o', 'json', ...(argv[0] === 'trust' && argv[1] === 'init' ? [] : ['--yes'])]);
  }

  /** Creates the first commit and a policy that requires two of anna, bert and cleo. */
  async initTrust(admins: readonly string[] = ['anna', 'bert', 'cleo']): Promise<void> {
    this.commitFile('stacks/shop/compose.yaml', 'services: { web: { image: "nginx:1" } }\n', 'Begin');
    const result = await this.runAs(
      'anna',
      'trust',
      'init',
      ...admins.flatMap((name) => ['--admin', `${name}=${this.file(`${name}.pub`)}`]),
      '--threshold',
      '2',
    );
    if (result.code !== 0) throw new Error(result.err);
  }
}
