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

/** Throws USAGE with the cure in its summary. */
export function parseAddress(text: string): SourceAddress {
  if (text === '') throw refuse('the address of the source is empty');
  if (text.length > MAX_LENGTH) throw refuse('the address of the source is too long');
  if (/[\s\x00-\x1f\x7f]/.test(text) && !text.startsWith('/')) throw refuse('the address of the source holds a space');
  if (/[\x00-\x1f\x7f]/.test(text)) throw refuse('the address of the source holds a control character');
  if (text.startsWith('/')) return { kind: 'local', path: text };
  const normalized = text.replace(/^(git\+ssh|ssh\+git):\/\//i, 'ssh://');
  const scheme = /^([A-Za-z][A-Za-z0-9+.-]*):\/\//.exec(normalized)?.[1]?.toLowerCase();
  if (scheme === undefined) {
    if (/^[^/@[]*:[^/]*@/.test(text)) throw refuse('a source URL with a password must start with https://');
    if (SCP_LIKE.test(text)) return { kind: 'ssh', url: text };
    throw refuse(`"${printable(text)}" is not an address that Windlass reads`);
  }
  const url = URL.parse(normalized);
  if (url === null) throw refuse('the address of the source is not a URL');
  const login = { username: safeDecode(url.username), password: safeDecode(url.password) };
  redactor.add(login.password);
  if (url.search !== '' || url.hash !== '') throw refuse('the address of the source ends in a query or a fragment');
  if (scheme === 'file') {
    if (url.host !== '') throw refuse('a file:// address has three slashes: file:///path');
    return { kind: 'local', path: fileURLToPath(url) };
  }
  if (scheme !== 'http' && scheme !== 'https' && scheme !== 'ssh' && scheme !== 'git') {
    throw refuse(`"${scheme}" is not a scheme that Windlass reads`);
  }
  if (!HOST.test(url.hostname)) throw refuse('the host in the address of the source is not a host name');
  if (scheme === 'ssh' || scheme === 'git') {
    if (url.password !== '') throw refuse(`${scheme}:// URLs cannot contain a password (for ssh, set \`sshKeyFile\`)`);
    if (url.username !== '' && !/^\w[\w.+@-]*$/.test(login.username)) {
      throw refuse('the user in the address of the source is not a user name');
    }
    if (url.pathname.startsWith('/-')) throw refuse('the path in the address of the source starts with "-"');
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

function refuse(problem: string): Fault {
  return new Fault(
    'USAGE',
    `${problem}; use https://host/path, http://…, ssh://user@host/path, [user@]host:path, git://host/path, file:///path or a path`,
  );
}

/** The full name of a branch or ref. Throws USAGE for what git would not accept as one. */
export function parseRef(text: string): string {
  const full = text.startsWith('refs/') ? text : `refs/heads/${text}`;
  const wrong =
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
  if (wrong) throw new Fault('USAGE', `"${printable(text)}" is not the name of a branch or tag; give one like "main"`);
  return full;
}

function printable(text: string): string {
  return text.slice(0, 200).replace(/[^\x20-\x7e]/g, '?');
}
