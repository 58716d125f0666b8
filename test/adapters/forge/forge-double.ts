// The state, paging and conditional requests that the GitHub and GitLab doubles share.
import { hash } from 'node:crypto';
import { openForge } from '../../../src/adapters/forge/http-forge.ts';
import { type ForgeKind, resolveForgeAddress } from '../../../src/core/forge/address.ts';
import type { Forge } from '../../../src/ports/forge.ts';
import type { ForgeHarness, TokenKind } from './forge-contract.ts';
import { type LoopbackServer, type Reply, type Request, serve } from './loopback-server.ts';

export const USER_IDS: Record<string, number> = { alice: 1, bot: 2, reader: 3, outsider: 4 };

export interface StoredPullRequest {
  readonly number: number;
  readonly title: string;
  readonly author: string;
  readonly branch: string;
  readonly base: string;
  readonly commit: string;
  isFork?: boolean;
  state: 'open' | 'closed' | 'merged';
  merge?: { readonly style: string; readonly commit: string };
}

export interface StoredComment {
  readonly id: number;
  readonly number: number;
  readonly author: string;
  body: string;
}

export interface StoredStatus {
  readonly id: number;
  readonly commit: string;
  readonly context: string;
  state: string;
  description: string;
  url: string | null;
}

export abstract class ForgeDouble implements ForgeHarness {
  abstract readonly kind: ForgeKind;
  abstract readonly repository: string;
  /** The path below which the forge is installed. */
  abstract readonly subPath: string;
  readonly manyPullRequests = 205;
  readonly mergeStyles = ['merge', 'squash', 'fast-forward'];
  readonly branches = new Map<string, string>();
  readonly pullRequests: StoredPullRequest[] = [];
  readonly statuses: StoredStatus[] = [];
  comments: StoredComment[] = [];
  server!: LoopbackServer;
  #lastId = 1_000;

  /** `user` is null for a missing or revoked token. */
  protected abstract route(request: Request, user: string | null, token: string): Reply;

  get url(): string {
    return this.server.url + this.subPath;
  }

  async start(): Promise<void> {
    this.server = await serve((request) => {
      const token = /^Bearer token-of-(.+)$/.exec(request.headers.authorization ?? '')?.[1] ?? '';
      const user = token === 'anonymous' ? 'bot' : token in USER_IDS ? token : null;
      const reply = this.route(request, user, token);
      if (request.method !== 'GET' || reply.status !== undefined) return reply;
      const etag = `W/"${hash('sha1', JSON.stringify(reply.json))}"`;
      if (request.headers['if-none-match'] === etag) return { status: 304, headers: { etag } };
      return { ...reply, headers: { ...reply.headers, etag } };
    });
  }

  open(token: TokenKind): Promise<Forge> {
    const address = resolveForgeAddress(this.kind, `${this.url}/${this.repository}.git`, { url: this.url });
    if ('problem' in address) throw new Error(address.problem);
    const readToken = async () => `token-of-${token}`;
    return openForge({ ...address, allowsForks: false, clock: { nowMs: Date.now }, env: {}, readToken });
  }

  async pushBranch(name: string): Promise<string> {
    this.branches.set(name, hash('sha1', name));
    return hash('sha1', name);
  }

  async openPullRequest(branch: string, base = 'main'): Promise<number> {
    return this.storePullRequest({ branch, base, title: branch, author: 'alice' }).number;
  }

  async openForkPullRequest(): Promise<number> {
    return this.storePullRequest({ branch: 'patch', base: 'main', title: 'Fork', author: 'reader', isFork: true })
      .number;
  }

  async close(number: number): Promise<void> {
    this.pullRequests[number - 1]!.state = 'closed';
  }

  async merge(number: number, style: string): Promise<string> {
    const pull = this.pullRequests[number - 1]!;
    pull.state = 'merged';
    pull.merge = { style, commit: style === 'fast-forward' ? pull.commit : hash('sha1', `merge ${number}`) };
    this.branches.delete(pull.branch);
    this.branches.set('main', pull.merge.commit);
    return pull.merge.commit;
  }

  async addComment(number: number, body: string): Promise<void> {
    this.storeComment(number, 'alice', body);
  }

  async deleteComment(id: number): Promise<void> {
    this.comments = this.comments.filter((comment) => comment.id !== id);
  }

  async listComments(number: number): Promise<StoredComment[]> {
    return structuredClone(this.comments.filter((comment) => comment.number === number));
  }

  async listStatuses(commit: string): Promise<StoredStatus[]> {
    return this.statuses
      .filter((status) => status.commit === commit)
      .map((status) => ({ ...status, state: status.state === 'failed' ? 'failure' : status.state }));
  }

  protected nextId(): number {
    return ++this.#lastId;
  }

  protected storePullRequest(fields: Omit<StoredPullRequest, 'number' | 'commit' | 'state'>): StoredPullRequest {
    const number = this.pullRequests.length + 1;
    const pull: StoredPullRequest = { ...fields, number, commit: hash('sha1', fields.branch), state: 'open' };
    this.pullRequests.push(pull);
    return pull;
  }

  protected storeComment(number: number, author: string, body: string): StoredComment {
    const comment = { id: this.nextId(), number, author, body };
    this.comments.push(comment);
    return comment;
  }

  protected hasOpenPullRequest(branch: string, base: string): boolean {
    return this.pullRequests.some((pull) => pull.state === 'open' && pull.branch === branch && pull.base === base);
  }

  /** Returns the pull requests that contain a commit or were merged as it. */
  protected findByCommit(commit: string): StoredPullRequest[] {
    return this.pullRequests.filter((pull) => pull.commit === commit || pull.merge?.commit === commit);
  }

  protected paginate({ url }: Request, items: readonly unknown[], defaultSize: number): Reply {
    const size = Math.min(Number(url.searchParams.get('per_page') ?? defaultSize), 100);
    const page = Number(url.searchParams.get('page') ?? 1);
    const link = (target: number, relation: string): string => {
      const linked = new URL(url);
      linked.searchParams.set('page', String(target));
      return `<${linked}>; rel="${relation}"`;
    };
    const links = [
      ...(page > 1 ? [link(page - 1, 'prev')] : []),
      ...(page * size < items.length ? [link(page + 1, 'next'), link(Math.ceil(items.length / size), 'last')] : []),
    ];
    return { json: items.slice((page - 1) * size, page * size), headers: { link: links.join(', ') } };
  }
}

export const fail = (status: number, message: unknown): Reply => ({ status, json: { message } });

/** Replaces the IDs in a path with `:id`, and returns the last of them. */
export function matchRoute(method: string, path: string): { route: string; id: string } {
  const ids = /(?<=\/)(\d+|[0-9a-f]{40})(?=\/|$)/g;
  return { route: `${method} ${path.replace(ids, ':id')}`, id: path.match(ids)?.at(-1) ?? '' };
}
