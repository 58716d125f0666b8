// A real Gitea on loopback, for test/integration: users, tokens, repositories, branch protection and the merge button.
import { execFile } from 'node:child_process';
import { chownSync, readFileSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { findServerProgram, NOBODY, probeHttp, type RunningServer, start } from './servers.ts';

export const MERGE_STYLES = ['merge', 'rebase', 'rebase-merge', 'squash', 'fast-forward-only'] as const;
export type MergeStyle = (typeof MERGE_STYLES)[number];

export const GITEA_PASSWORD = 'a-password-of-the-tests';
const READY_MS = 120_000;

export interface GiteaUser {
  readonly name: string;
  readonly email: string;
  readonly token: string;
}

export class GiteaError extends Error {
  readonly status: number;
  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** Starts Gitea without users. It refuses to run as root, so under root it runs as `nobody`. */
export async function startGitea(): Promise<Gitea> {
  const { path } = findServerProgram('gitea');
  const uid = process.getuid?.() === 0 ? NOBODY : undefined;
  // Every push starts Gitea several times as a git hook, and collecting garbage takes a quarter of each start.
  const env = { USER: uid === undefined ? userInfo().username : 'nobody', GOGC: 'off', GOMEMLIMIT: '512MiB' };
  const server = await start({
    path,
    args: (_port, folder) => ['-c', join(folder, 'app.ini'), 'web'],
    env,
    ...(uid === undefined ? {} : { uid }),
    prepare(folder, port) {
      writeFileSync(join(folder, 'app.ini'), buildConfig(folder, port));
      if (uid !== undefined) for (const name of ['', 'app.ini']) chownSync(join(folder, name), uid, uid);
    },
    probe: probeHttp('/api/healthz'),
  });
  return new Gitea(server, (args) =>
    promisify(execFile)(path, ['-c', join(server.folder, 'app.ini'), ...args], {
      env: { PATH: process.env['PATH'], HOME: server.folder, ...env },
      cwd: server.folder,
      ...(uid === undefined ? {} : { uid, gid: uid }),
    }),
  );
}

const buildConfig = (folder: string, port: number): string => `WORK_PATH = ${folder}
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = ${port}
ROOT_URL = http://127.0.0.1:${port}/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
SQLITE_TIMEOUT = 20000
[security]
INSTALL_LOCK = true
[api]
; Small pages make a few pull requests enough to test paging.
MAX_RESPONSE_ITEMS = 5
[webhook]
ALLOWED_HOST_LIST = loopback
[log]
LEVEL = Warn
[cron.update_checker]
ENABLED = false
[picture]
DISABLE_GRAVATAR = true
ENABLE_FEDERATED_AVATAR = false
[actions]
ENABLED = false
`;

export class Gitea {
  readonly url: string;
  readonly stop: () => Promise<void>;
  readonly #folder: string;
  readonly #runCommand: (args: readonly string[]) => Promise<unknown>;
  #tokens = 0;

  constructor(server: RunningServer, runCommand: (args: readonly string[]) => Promise<unknown>) {
    this.url = `http://127.0.0.1:${server.port}`;
    this.stop = server.stop;
    this.#folder = server.folder;
    this.#runCommand = runCommand;
  }

  async createUser(name: string, scopes: readonly string[] = ['all']): Promise<GiteaUser> {
    const email = `${name}@example.invalid`;
    const account = [
      '--username',
      name,
      '--password',
      GITEA_PASSWORD,
      '--email',
      email,
      '--must-change-password=false',
    ];
    await this.#runCommand(['admin', 'user', 'create', ...account]);
    return { name, email, token: await this.createToken(name, scopes) };
  }

  async createToken(name: string, scopes: readonly string[]): Promise<string> {
    const login = `Basic ${Buffer.from(`${name}:${GITEA_PASSWORD}`).toString('base64')}`;
    const body = { name: `token-${++this.#tokens}`, scopes };
    return (await this.#send<{ sha1: string }>(login, 'POST', `/users/${name}/tokens`, body)).sha1;
  }

  /** Creates an empty private repository whose default branch is `main`. */
  async createRepository(owner: GiteaUser, name: string, writers: readonly GiteaUser[] = []): Promise<GiteaRepository> {
    await this.api(owner, 'POST', '/user/repos', { name, private: true, default_branch: 'main' });
    shortenUpdateHook(join(this.#folder, 'data/gitea-repositories', owner.name, `${name}.git`));
    const repository = new GiteaRepository(this, owner, name);
    for (const writer of writers) await repository.addCollaborator(writer, 'write');
    return repository;
  }

  /** Calls a path below /api/v1. Throws GiteaError for an error status. */
  api<T = unknown>(user: GiteaUser, method: string, path: string, body?: unknown): Promise<T> {
    return this.#send(`token ${user.token}`, method, path, body);
  }

  async #send<T>(authorization: string, method: string, path: string, body: unknown): Promise<T> {
    const response = await fetch(`${this.url}/api/v1${path}`, {
      method,
      headers: { authorization, 'content-type': 'application/json', connection: 'close' },
      ...(body === undefined ? {} : { body: JSON.stringify(body) }),
    });
    const text = await response.text();
    if (!response.ok) throw new GiteaError(response.status, `${method} ${path}: ${response.status} ${text}`);
    return (text === '' ? null : JSON.parse(text)) as T;
  }
}

/** This hook starts Gitea once for every pushed ref, only to refuse those of pull requests. */
function shortenUpdateHook(repositoryFolder: string): void {
  const hook = join(repositoryFolder, 'hooks/update.d/gitea');
  writeFileSync(hook, readFileSync(hook, 'utf8').replace('\n', '\n[[ $1 == refs/pull/* ]] || exit 0\n'));
}

export class GiteaRepository {
  /** `OWNER/NAME`. */
  readonly path: string;
  /** The clone URL, without credentials. */
  readonly url: string;
  readonly #gitea: Gitea;
  readonly #owner: GiteaUser;

  constructor(gitea: Gitea, owner: GiteaUser, name: string) {
    this.#gitea = gitea;
    this.#owner = owner;
    this.path = `${owner.name}/${name}`;
    this.url = `${gitea.url}/${this.path}.git`;
  }

  /** The clone URL with a user's token in it. */
  urlFor(user: GiteaUser): string {
    return this.url.replace('://', `://${user.name}:${user.token}@`);
  }

  /** Calls a path below the repository's, by default as its owner. */
  api<T = unknown>(method: string, path: string, body?: unknown, user = this.#owner): Promise<T> {
    return this.#gitea.api(user, method, `/repos/${this.path}${path}`, body);
  }

  async addCollaborator(user: GiteaUser, permission: 'read' | 'write'): Promise<void> {
    await this.api('PUT', `/collaborators/${user.name}`, { permission });
  }

  /** Afterwards the branch changes only through pull requests. */
  async protect(branch = 'main'): Promise<void> {
    await this.api('POST', '/branch_protections', { rule_name: branch, enable_push: false });
  }

  /** Returns the number. It waits for Gitea, which registers a pushed branch in the background. */
  async openPullRequest(head: string, { base = 'main', title = head, user = this.#owner } = {}): Promise<number> {
    return (await retryOn(404, () => this.api<{ number: number }>('POST', '/pulls', { head, base, title }, user)))
      .number;
  }

  /** Presses the merge button once Gitea has checked for conflicts, and deletes the branch. Returns the new tip. */
  async merge(number: number, style: MergeStyle): Promise<string> {
    await retryOn(405, () =>
      this.api('POST', `/pulls/${number}/merge`, { Do: style, delete_branch_after_merge: true }),
    );
    return (await this.api<{ merge_commit_sha: string }>('GET', `/pulls/${number}`)).merge_commit_sha;
  }

  async listComments(number: number): Promise<{ id: number; author: string; body: string }[]> {
    type Comment = { id: number; user: { login: string }; body: string };
    const comments = await this.api<Comment[]>('GET', `/issues/${number}/comments`);
    return comments.map(({ id, user, body }) => ({ id, author: user.login, body }));
  }

  /** Returns the newest status of each context. */
  async listStatuses(commit: string): Promise<{ context: string; state: string; description: string }[]> {
    type Status = { context: string; status: string; description: string };
    const { statuses } = await this.api<{ statuses: Status[] | null }>('GET', `/commits/${commit}/status`);
    return (statuses ?? []).map(({ context, status, description }) => ({ context, state: status, description }));
  }
}

async function retryOn<T>(status: number, call: () => Promise<T>): Promise<T> {
  for (const untilMs = Date.now() + READY_MS; ; await sleep(100)) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof GiteaError) || error.status !== status || Date.now() > untilMs) throw error;
    }
  }
}
