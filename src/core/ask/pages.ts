// Reads a service's response: where it redirects to, and whether it is an installer.

/** What an application shows if it finds no data: WordPress, MediaWiki, Drupal, Joomla and others. */
const INSTALLER_SCRIPT = /\/(?:(?:install(?:er)?|setup(?:-config)?)\.php|mw-config(?:\/index\.php)?)\/?$/i;
const INSTALLER_PATH = /\/(?:install(?:er|ation)?|setup)(?:\/index\.(?:php|html))?\/?$/i;
const INSTALLER_TITLE = /<title>\s{0,100}(?:install(?:er|ation)?|setup)\b/i;
const PASSWORD_FIELD = /\btype=["']?password\b/i;
const MEDIAWIKI_INSTALLER_LINK = /\bhref="[^"]{0,200}\bmw-config\/index\.php"/;
const LOOPBACK_NAMES = ['localhost', '127.0.0.1', '[::1]'];
const REDIRECTS = [301, 302, 303, 307, 308];
const PERMANENT_REDIRECTS = [301, 308];
const MAX_PATH_LENGTH = 200;

/**
 * `html` is the start of the page. Gitea and MediaWiki do not redirect to their installers. A title alone proves
 * nothing, because a manual may have the same one.
 */
export const isInstaller = (path: string, html: string): boolean =>
  INSTALLER_SCRIPT.test(path) ||
  INSTALLER_PATH.test(path) ||
  MEDIAWIKI_INSTALLER_LINK.test(html) ||
  (INSTALLER_TITLE.test(html) && PASSWORD_FIELD.test(html));

/**
 * Returns the address to ask the same container for next, or null if the response is no redirect or leads to another
 * site. Without `hasPublicName`, the request has gone to `localhost`, and the application may reveal its name by
 * redirecting there. A redirect to a sign-in service differs from that: it is temporary, and has another path.
 */
export function findRedirect(from: URL, status: number, location: string | null, hasPublicName: boolean): URL | null {
  const to = REDIRECTS.includes(status) && location !== null ? URL.parse(location, from.href) : null;
  if (!to || !['http:', 'https:'].includes(to.protocol)) return null;
  if (to.hostname === from.hostname || LOOPBACK_NAMES.includes(to.hostname)) return to;
  if (hasPublicName || !LOOPBACK_NAMES.includes(from.hostname)) return null;
  const isOwn =
    PERMANENT_REDIRECTS.includes(status) || to.pathname === from.pathname || INSTALLER_SCRIPT.test(to.pathname);
  return isOwn ? to : null;
}

/** Drops the query, and the parameters after a semicolon, in which Java servers put a session's ID. */
export const toKeptPath = ({ pathname }: URL, redact: (text: string) => string): string =>
  redact(pathname.replace(/;.*/, '')).slice(0, MAX_PATH_LENGTH);
