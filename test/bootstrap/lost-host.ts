// A real installation without stacks or an engine, whose disk can be lost. Its replica, kit and repository survive.
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { deriveAgeRecipient, generateAgeIdentity } from '../../src/adapters/vault/age.ts';
import { type OpenDependencies, openDependencies } from '../../src/bootstrap/dependencies.ts';
import { openApp } from '../../src/bootstrap/open-app.ts';
import { loadSettings } from '../../src/bootstrap/settings/load.ts';
import { type CliResult, type TerminalOptions, windlass } from '../cli/fake-terminal.ts';
import { SigningFixture } from '../cli/signing-fixture.ts';

export class LostHost {
  readonly people = new SigningFixture();
  readonly disk = this.people.file('disk');
  readonly config = join(this.disk, 'etc/windlass.yaml');
  readonly state = join(this.disk, 'state');
  readonly replica = this.people.file('offsite');
  readonly kit = this.people.file('kit.age');
  readonly identity = this.people.file('recovery.key');
  /** The warnings from opening and closing the installation. */
  readonly warnings: string[] = [];

  constructor() {
    this.people.commitFile('README.md', 'a fleet');
    this.write('etc/token', 'only-in-the-token-file');
    this.write('etc/secrets/smtp', 'only-in-the-secrets-folder', 0o644);
    this.write(
      'etc/windlass.yaml',
      `apiVersion: windlass/v1
kind: Controller
state: ${this.state} # on the system disk
sources: [{ url: ${this.people.fleet} }]
nodes: { local: { host: "unix://${this.people.file('no-engine.sock')}" } }
api: { tokenFile: ${this.disk}/etc/token }
secrets: { directory: ${this.disk}/etc/secrets }
archives: { replicas: [{ name: offsite, kind: dir, directory: ${this.replica} }] }
`,
    );
  }

  write(path: string, text: string, mode = 0o600): void {
    mkdirSync(dirname(join(this.disk, path)), { recursive: true, mode: 0o700 });
    writeFileSync(join(this.disk, path), text, { mode });
  }

  read = (path: string): string => readFileSync(join(this.disk, path), 'utf8');
  lose = (): void => rmSync(this.disk, { recursive: true, force: true });
  close = (): void => this.people.close();

  cli(args: readonly string[], options: TerminalOptions = {}): Promise<CliResult> {
    return windlass(null, args, {
      installation: {
        open: (flags, needs) => openApp(flags, needs, false, (line) => void this.warnings.push(line)),
        hasNodes: async () => false,
        newHost: () => import('../../src/bootstrap/new-host/restore-controller.ts'),
      },
      ...options,
    });
  }

  run = (...args: string[]): Promise<CliResult> => this.cli([...args, '--config', this.config]);
  bootstrap = (...args: string[]): Promise<CliResult> =>
    this.cli(['bootstrap', this.kit, '--identity', this.identity, ...args]);

  setSecret = (input: string): Promise<CliResult> =>
    this.cli(['vault', 'set', 'key', '--scope', 'fleet', '--config', this.config], { input });
  readSecret = async (config = this.config): Promise<string> =>
    (await this.cli(['vault', 'get', 'key', '--scope', 'fleet', '--reveal', '--config', config])).out.trim();

  async writeKit(): Promise<void> {
    const key = await generateAgeIdentity();
    writeFileSync(this.identity, `# a comment\n${key}\n`);
    const { code, err } = await this.run('recovery-kit', this.kit, '--recipient', await deriveAgeRecipient(key));
    if (code !== 0) throw new Error(err);
  }

  async withDependencies<T>(use: (deps: OpenDependencies) => Promise<T>): Promise<T> {
    const { source, ...options } = await loadSettings({ config: this.config });
    const deps = await openDependencies({ ...options, source: source! });
    return use(deps).finally(() => deps.close());
  }

  /** Lists the files below a folder, without those of running writers. */
  listFiles = (folder: string): string[] =>
    readdirSync(folder, { recursive: true, withFileTypes: true })
      .flatMap((entry) => (entry.isFile() && entry.name !== 'lock' ? join(entry.parentPath, entry.name) : []))
      .sort();
}
