// Creates or updates Windlass's single comment on a pull request, which starts with a hidden marker. Anyone can copy
// the marker, so a comment counts as Windlass's only if the token's user wrote it.
import { Semaphore } from '../../core/async/concurrency.ts';
import type { ApiClient } from './api-client.ts';
import type { JsonValue } from './json-value.ts';
import type { Platform } from './platform.ts';

type Outcome = 'created' | 'updated' | 'unchanged';

interface Comment {
  readonly id: number;
  readonly authorId: unknown;
  readonly body: string;
}

export class CommentWriter {
  readonly #api: ApiClient;
  readonly #platform: Platform;
  readonly #readToken: () => Promise<string>;
  #author: { readonly token: string; id: unknown } | null = null;
  readonly #lock = new Semaphore(1);

  constructor(api: ApiClient, platform: Platform, readToken: () => Promise<string>) {
    this.#api = api;
    this.#platform = platform;
    this.#readToken = readToken;
  }

  /** Calls run one after another, because two at once would both create the comment. */
  upsert(number: number, marker: string, text: string, signal?: AbortSignal): Promise<Outcome> {
    if (!/^[\w:./-]{1,200}$/.test(marker)) throw new Error(`invalid comment marker: ${marker}`);
    return this.#lock.run(() => this.#write(number, `<!-- ${marker} -->`, text, signal));
  }

  async #write(number: number, header: string, text: string, signal?: AbortSignal): Promise<Outcome> {
    const body = normalize(`${header}\n\n${text}`);
    const author = await this.#identifyAuthor(signal);
    const list = { ...this.#platform.buildCommentList(number), signal };
    const marked: Comment[] = [];
    const findOwn = (): Comment | undefined => marked.find(({ authorId }) => authorId === author.id);
    for await (const json of this.#api.list(list)) {
      const comment = this.#parseComment(json);
      if (comment.body.startsWith(header)) marked.push(comment);
      if (findOwn()) break;
    }
    const own = findOwn();
    if (own?.body === body) return 'unchanged';
    if (own && (await this.#update(number, own.id, body, signal))) return 'updated';

    const { json } = await this.#api.send({ method: 'POST', path: list.path, body: { body }, signal });
    const created = this.#parseComment(json);
    author.id = json.at(this.#platform.commentAuthorField).at('id').integer();
    // If the token may not read its own user, only the new comment reveals that user's ID. The user may then turn out
    // to have an earlier comment, which is updated while the new one is deleted.
    const earlier = own ? undefined : findOwn();
    if (!earlier || !(await this.#update(number, earlier.id, body, signal))) return 'created';
    const path = this.#platform.buildCommentPath(number, created.id);
    await this.#api.send({ method: 'DELETE', path, accept: [404], signal });
    return 'updated';
  }

  /** Returns false if the comment has been deleted. */
  async #update(number: number, id: number, body: string, signal?: AbortSignal): Promise<boolean> {
    const { status } = await this.#api.send({
      method: this.#platform.commentUpdateMethod,
      path: this.#platform.buildCommentPath(number, id),
      body: { body },
      accept: [404],
      signal,
    });
    return status !== 404;
  }

  /**
   * Returns the ID of the token's user, or a value that matches no comment while that user is unknown. The ID is read
   * again for a replaced token, which may belong to another user.
   */
  async #identifyAuthor(signal?: AbortSignal): Promise<{ id: unknown }> {
    const token = await this.#readToken();
    if (this.#author?.token !== token)
      this.#author = { token, id: (await this.#platform.readUser(this.#api, signal))?.id ?? Symbol('unknown') };
    return this.#author;
  }

  #parseComment(json: JsonValue): Comment {
    return {
      id: json.at('id').integer(),
      authorId: json.at(this.#platform.commentAuthorField).at('id').raw,
      body: normalize(json.at('body').optionalText()),
    };
  }
}

/** Forges trim a comment and change its line endings, which must not count as a difference. */
const normalize = (body: string): string => body.replaceAll('\r', '').trim();
