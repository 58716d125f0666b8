// Parses the URLs and refs of sources. Nothing that git could take for an option or a remote helper is accepted, and credentials are
// split off so that they never reach arguments, logs or stored state.
import { fileURLToPath } from 'node:url';
import { Fault } from '../../core/fault.ts';
import { redactor } from '../process/redact.ts';

export type SourceAddress =
  | { readonly kind: 'http'; readonly scheme: 'http' | 'https'; readonly url: string; readonly login?: Login }
  | { readonly kind: 'ssh' | 'git'; readonly url: string }
  | { readonly kind: 'local'; readonly path: string };

/** From `https://username:password@host`. Without a password, the user name may be a token. */
interface Login {
  readonly username: string;
  readonly password: string;
}

const MAX_LENGTH = 2_048;
/** Shorter user names are not tokens, and redacting them would hide ordinary words. */
const MIN_TOKEN_LENGTH = 16;
/** `[user@]host:path`; brackets hold an IPv6 address or `host:port`. No part can start with a dash, and `helper::` does not match. */
const SCP_LIKE = /^(\w[\w.+@-]*@)?(\w[\w.-]*|\[(\w[\w.-]*@)?[\w:][\w:.-]*\]):(?![-:])[^\s\\]+$/;
const HOST = /^(\w[\w.-]*|\[[0-9A-Fa-f:.]+\])$/;

/** Throws USAGE with a message that lists the supported URL forms. */
export function parseAddress(text: string): SourceAddress {
  if (text === '') throw createUrlFault('the source URL is empty');
  if (text.length > MAX_LENGTH) throw createUrlFault('the source URL is too long');
  if (/[\s\x00-\x1f\x7f]/.test(text) && !text.startsWith('/'))
    throw createUrlFault('the source URL contains whitespace');
  if (/[\x00-\x1f\x7f]/.test(text)) throw createUrlFault('the source URL contains a control character');
  if (text.startsWith('/')) return { kind: 'local', path: text };
  const normalized = text.replace(/^(git\+ssh|ssh\+git):\/\//i, 'ssh://');
  const scheme = /^([A-Za-z][A-Za-z0-9+.-]*):\/\//.exec(normalized)?.[1]?.toLowerCase();
  if (scheme === undefined) {
    if (/^[^/@[]*:[^/]*@/.test(text)) throw createUrlFault('a source URL with a password must start with https://');
    if (SCP_LIKE.test(text)) return { kind: 'ssh', url: text };
    throw createUrlFault(`"${sanitizeText(text)}" is not a supported source URL`);
  }
  const url = URL.parse(normalized);
  if (url === null) throw createUrlFault('the source URL is not valid');
  const login = { username: safeDecode(url.username), password: safeDecode(url.password) };
  redactor.add(login.password);
  if (url.search !== '' || url.hash !== '') throw createUrlFault('the source URL must not have a query or a fragment');
  if (scheme === 'file') {
    if (url.host !== '') throw createUrlFault('a file:// URL needs three slashes: file:///path');
    return { kind: 'local', path: fileURLToPath(url) };
  }
  if (scheme !== 'http' && scheme !== 'https' && scheme !== 'ssh' && scheme !== 'git') {
    throw createUrlFault(`the source URL scheme "${scheme}" is not supported`);
  }
  if (!HOST.test(url.hostname)) throw createUrlFault('the source URL has an invalid host name');
  if (scheme === 'ssh' || scheme === 'git') {
    if (url.password !== '')
      throw createUrlFault(`${scheme}:// URLs cannot contain a password (for ssh, set \`sshKeyFile\`)`);
    if (url.username !== '' && !/^\w[\w.+@-]*$/.test(login.username)) {
      throw createUrlFault('the source URL has an invalid user name');
    }
    if (url.pathname.startsWith('/-')) throw createUrlFault('the path of the source URL must not start with "-"');
    return { kind: scheme, url: url.href };
  }
  if (url.username === '' && url.password === '') return { kind: 'http', scheme, url: url.href };
  const mayBeToken = login.password === '' || login.password === 'x-oauth-basic';
  if (mayBeToken && login.username.length >= MIN_TOKEN_LENGTH) redactor.add(login.username);
  return { kind: 'http', scheme, url: url.origin + url.pathname, login };
}

function safeDecode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

function createUrlFault(problem: string): Fault {
  return new Fault(
    'USAGE',
    `${problem}; use https://host/path, http://…, ssh://user@host/path, [user@]host:path, git://host/path, file:///path or a path`,
  );
}

/** Expands a branch name to a full ref. Throws USAGE for a name that git would reject. */
export function parseRef(text: string): string {
  const full = text.startsWith('refs/') ? text : `refs/heads/${text}`;
  const isInvalid =
    text === '' ||
    text.length > 255 ||
    text.startsWith('-') ||
    text === 'HEAD' ||
    !full.isWellFormed() ||
    full.endsWith('/') ||
    full.endsWith('.') ||
    full.includes('..') ||
    full.includes('@{') ||
    /[\x00-\x20\x7f~^:?*[\\]/.test(full) ||
    full.split('/').some((part) => part === '' || part.startsWith('.') || part.endsWith('.lock')) ||
    full.split('/').length < 3;
  if (isInvalid)
    throw new Fault('USAGE', `"${sanitizeText(text)}" is not a valid branch or tag name; use a name such as "main"`);
  return full;
}

function sanitizeText(text: string): string {
  return text.slice(0, 200).replace(/[^\x20-\x7e]/g, '?');
}
