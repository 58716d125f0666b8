// Keeps a browser in an opened backup whose application knows its public name, and would send it to the live site.
//
// Someone could take the live site for the backup, and change it. Each application keeps its public name in another
// place, so HTTP answers are rewritten instead of settings.
import { findRedirect } from '../ask/pages.ts';

/** Stands for the copy's address in `findRedirect`, and is the base of relative addresses. */
const LOCAL = 'http://localhost';
const MAX_NAMES = 20;
const TAG = /<[a-z][^<>]*>/gi;
/** `value` is not among these attributes, because someone may copy a field's content back to the live site. */
const LINK_ATTRIBUTE = /\s(?:href|src|srcset|action|formaction|poster|content)=(?:"[^"]*"|'[^']*'|[^\s>]+)/gi;
const ORIGIN = /(?<=["'=\s,])(?:https?:)?\/\/([\w.-]+(?::\d+)?)(?![\w.:@-])\/*/gi;
const OWN_ADDRESS_TAG = /\s(?:rel=["']?(?:canonical|EditURI)|property=["']?og:url)\b|^<base\s/i;

export const describePublicName = (service: string, name: string): string =>
  `${service} knows its public name ${name}: redirects and links stay in the copy, but a script can still lead to the live site`;

export class OpenedSite {
  readonly #service: string;
  readonly #warn: (line: string) => void;
  readonly #names = new Set<string>();
  readonly #warnings = new Set<string>();
  #requiredOrigin: URL | null = null;

  /** `name` is the public name that the stack's settings give. Others are learned from the application's answers. */
  constructor(service: string, name: string | null, warn: (line: string) => void) {
    this.#service = service;
    this.#warn = warn;
    if (name !== null) this.#names.add(name.toLowerCase());
  }

  /**
   * Set once the application has shown that it answers only under its public name. Other applications are not told
   * that name, because they would build their links from it.
   */
  get requiredOrigin(): URL | null {
    return this.#requiredOrigin;
  }

  /**
   * Returns the path in the copy at which a redirect continues, or null if it may be meant for another site. `from` is
   * the address that the browser has asked for.
   */
  followRedirect(method: string | undefined, from: URL, status: number, to: URL): string | null {
    const isKnown = to.host === from.host || this.#names.has(to.host);
    const isSamePage = to.pathname === from.pathname && to.search === from.search;
    const local = new URL(LOCAL + from.pathname);
    if (!isKnown && !isSamePage && findRedirect(local, status, to.href, this.#names.size > 0) === null) {
      this.#warnOnce(`${this.#service} redirects to ${to.host}, which is outside the copy, so the browser asks first`);
      return null;
    }
    if (!isKnown) this.#learn(to.host);
    // A form usually redirects to its own page, which says nothing about the name.
    if (isSamePage && method === 'GET') this.#requiredOrigin = new URL(to.origin);
    return toLocalPath(to);
  }

  /** Points the links, forms and resources of whole tags at the copy. Text stays as it was archived. */
  rewriteLinks(html: string, from: URL): string {
    const tags = this.#names.size === 0 ? (html.match(TAG) ?? []) : [];
    const [own] = tags.filter((tag) => OWN_ADDRESS_TAG.test(tag)).flatMap((tag) => [...tag.matchAll(ORIGIN)]);
    if (own?.[1] && own[1] !== from.host) this.#learn(own[1].toLowerCase());
    const rewrite = (attribute: string): string =>
      attribute.replace(ORIGIN, (origin, host: string) => (this.#names.has(host.toLowerCase()) ? '/' : origin));
    return html.replace(TAG, (tag) => tag.replace(LINK_ATTRIBUTE, rewrite));
  }

  noteEncryption(): void {
    this.#warnOnce(
      `the connection to ${this.#service} is encrypted, so its redirects and links may lead to the live site`,
    );
  }

  #learn(name: string): void {
    if (this.#names.size < MAX_NAMES) this.#names.add(name);
    this.#warnOnce(describePublicName(this.#service, name));
  }

  #warnOnce(line: string): void {
    if (this.#warnings.has(line) || this.#warnings.size >= MAX_NAMES) return;
    this.#warnings.add(line);
    this.#warn(line);
  }
}

/** A browser would read a path that starts with two slashes as the name of a host. */
const toLocalPath = ({ pathname, search, hash }: URL): string => pathname.replace(/^\/+/, '/') + search + hash;

const escapeHtml = (text: string): string => text.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);

/** The page that replaces a redirect to an unknown host, which may be the live site or a sign-in service. */
export const renderLeavingPage = (to: URL): string => `<!doctype html>
<title>Leaving the backup</title>
<h1>This leads out of the opened backup</h1>
<p>The application redirects to ${escapeHtml(to.host)}. What you change there is changed on a live site.</p>
<p><a href="${escapeHtml(toLocalPath(to))}">Open that page in the backup</a></p>
<p><a href="${escapeHtml(to.href)}">Leave the backup</a></p>
`;
