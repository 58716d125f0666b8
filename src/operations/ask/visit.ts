// Loads one page as a browser would: through its redirects, with their cookies, and with a few of its scripts and styles.
import type { Answer } from '../../core/ask/evidence.ts';
import { findRedirect, isDocument, listAssets, readPage, toKeptPath } from '../../core/ask/pages.ts';
import { LOCALHOST } from '../../core/ask/requests.ts';
import type { AskedService } from '../../core/ask/settings.ts';
import type { PageRequest, PageResponse } from '../../ports/port-relay.ts';

const MAX_REDIRECTS = 10;
const MAX_COOKIES = 20;
/** More assets are tried than needed, so that a new optional one, which may be absent, displaces no other. */
const ENOUGH_ASSETS = 4;
const MAX_ASSETS = 5;

export interface Browser {
  readonly service: AskedService;
  /** The ports of the container that may get a request. */
  readonly ports: readonly number[];
  readonly send: (request: Omit<PageRequest, 'timeoutMs'>) => Promise<PageResponse>;
  readonly redact: (text: string) => string;
}

export interface Target extends Pick<PageRequest, 'port' | 'isTls' | 'isHttp'> {
  readonly host: string;
  readonly path: string;
  /** Whether `isTls` is only the first guess. */
  readonly triesBothProtocols: boolean;
  readonly loadsAssets: boolean;
}

type Response = Exclude<PageResponse, string>;

export class Visit {
  readonly #browser: Browser;
  readonly #target: Target;
  readonly #cookies = new Map<string, string>();
  #url: URL;
  #connection: Pick<PageRequest, 'port' | 'isTls'>;

  constructor(browser: Browser, target: Target) {
    this.#browser = browser;
    this.#target = target;
    this.#url = new URL(`${target.host === LOCALHOST ? 'http' : 'https'}://${target.host}`);
    this.#url.pathname = target.path;
    this.#connection = { port: target.port, isTls: target.isTls };
  }

  async load(): Promise<Answer | 'silent' | 'other'> {
    const { port, host, loadsAssets } = this.#target;
    const start = this.#url;
    const first = await this.#open();
    const { isTls } = this.#connection;
    const end = await this.#follow(first);
    if (typeof end === 'string') return end;
    const { response, ...flags } = end;
    const path = toKeptPath(this.#url, this.#browser.redact);
    const assets = loadsAssets && response.status === 200 && (await this.#loadAssets(response.html));
    const page = readPage(response, this.#url.pathname === start.pathname ? '' : path);
    return {
      port,
      status: response.status,
      path,
      host,
      ...(isTls && { isTls }),
      ...flags,
      ...page,
      ...(assets && { assets }),
    };
  }

  async #open(): Promise<PageResponse> {
    const { port, isTls, isHttp, triesBothProtocols } = this.#target;
    const first = await this.#browser.send({ port, isTls, isHttp, url: this.#url });
    // Many TLS servers answer a plain request with 400, and the others close the connection.
    const isRejected = first === 'other' || (first !== 'silent' && first.status === 400 && !isTls);
    if (!triesBothProtocols || !isRejected) return first;
    const second = await this.#browser.send({ port, isTls: !isTls, isHttp: false, url: this.#url });
    if (typeof second === 'string') return first;
    this.#connection = { port, isTls: !isTls };
    return second;
  }

  async #follow(
    first: PageResponse,
  ): Promise<({ readonly response: Response } & Pick<Answer, 'isLoop' | 'isDeadEnd'>) | 'silent' | 'other'> {
    const { hostname } = this.#url;
    const identify = (url: URL): string => [this.#connection.port, url.href, ...this.#cookies.keys()].join(' ');
    const visited = [identify(this.#url)];
    let response = first;
    while (typeof response !== 'string') {
      this.#keepCookies(response);
      const next = findRedirect(this.#url, response.status, response.location, this.#target.host !== LOCALHOST);
      if (!next) return { response };
      const tlsPort = visited.includes(identify(next)) ? this.#findTlsPort(next) : undefined;
      if (tlsPort) this.#connection = { port: tlsPort, isTls: true };
      // A page may be passed twice, because the server can change a session in between.
      if (visited.filter((one) => one === identify(next)).length > 1 || visited.length > MAX_REDIRECTS) {
        const isForOtherServer = next.hostname !== hostname || this.#mayBeRewritten(next);
        return isForOtherServer ? { response, isDeadEnd: true } : { response, isLoop: true };
      }
      visited.push(identify(next));
      const following = await this.#send(next);
      // A copy cannot get a certificate from a public authority.
      if (tlsPort && following === 'other') return { response, isDeadEnd: true };
      [this.#url, response] = [next, following];
    }
    return response;
  }

  /** The port in a redirect is the published one, which the container need not have. */
  #findTlsPort({ protocol, port }: URL): number | undefined {
    if (protocol !== 'https:' || this.#connection.isTls) return undefined;
    return [Number(port), 443, 8443].find((one) => one !== this.#connection.port && this.#browser.ports.includes(one));
  }

  /** Whether the address has a prefix that a proxy may remove before the service sees it. */
  #mayBeRewritten({ pathname }: URL): boolean {
    const { prefixes } = this.#browser.service.candidates;
    const folders = prefixes.map((prefix) => prefix.replace(/\/?$/, '/'));
    return folders.some((folder) => pathname.startsWith(folder) && !`${this.#target.path}/`.startsWith(folder));
  }

  async #loadAssets(html: string): Promise<Answer['assets']> {
    let [loaded, missing] = [0, 0];
    for (const url of listAssets(this.#url, html).slice(0, MAX_ASSETS)) {
      const response = await this.#send(url);
      if (typeof response === 'string') break;
      const { status } = response;
      if (status === 200 && !isDocument(response.html)) loaded++;
      else if ((status >= 500 || [200, 403, 404, 410].includes(status)) && !this.#mayBeRewritten(url)) missing++;
      if (loaded === ENOUGH_ASSETS) break;
    }
    return loaded + missing > 0 ? { loaded, missing } : undefined;
  }

  #keepCookies({ cookies = [] }: Response): void {
    for (const cookie of cookies) {
      const [, name, value] = /^([!-:<>-~]{1,200})=([ -:<-~]{0,4096})(?:;|$)/.exec(cookie) ?? [];
      if (!name) continue;
      if (!value || /;\s*max-age=(?:0|-)/i.test(cookie)) this.#cookies.delete(name);
      else if (this.#cookies.size < MAX_COOKIES) this.#cookies.set(name, value);
    }
  }

  #send(url: URL): Promise<PageResponse> {
    const cookie = [...this.#cookies].map((pair) => pair.join('=')).join('; ');
    return this.#browser.send({ ...this.#connection, url, isHttp: true, cookie });
  }
}
