// The names that suggest a secret.

/** A broad pattern. It only decides whether one value is hidden on output, where a false match costs little. */
export const MAYBE_SECRET = /pass|pwd|psk|secret|token|key|credential|auth|private|dsn|salt|(?:\b|_)(?:pw|pin|url)$/i;

/** A strict pattern, for variables that are the secret itself, unlike `PASSWORD_FILE` or `TOKEN_TTL`. */
export const SURELY_SECRET =
  /(?:pass(?:word|wd|phrase)?|pwd|secret|token|(?<!pub_?|public_?)key|salt|(?:^|_)(?:pw|pin))$/i;

/** A name in a configuration file, up to its value. The `*_pass` directives of nginx name an upstream, and Keycloak is a product. */
export const SECRET_ASSIGNMENT =
  /(?:(?<!proxy_?|cgi_|uwsgi_|grpc_|by)pass|pwd|pw\b|psk|secret|token|key(?!cloak)|credential|auth|bearer|private|salt|dsn|webhook|identified)[\w.-]*["'\]]*(?:\s*(?:=>|[:=>,(])\s*|\s+|$)/i;

/** These decide which stored fields are digests. Never change them: an upgrade would see each such field as changed. */
export const STORED_AS_DIGEST = {
  /** The field of a variable with such a name is stored as a digest. */
  field: /pass|secret|token|key|credential|auth|private|dsn|_url$|^url$/i,
  /** Every field that contains the value of a variable with such a name is stored as a digest. */
  value: /pass(word|wd|phrase)?$|password|secret|token$|api_?key|private_?key|credential/i,
  /** Like `value`, for a variable from outside git, even if its value looks like a setting. */
  privateValue: /pass|pwd|secret|token|key|credential|salt|(?:^|_)(?:pw|pin)$/i,
} as const;

/**
 * The value of such a variable is redacted wherever it appears. Of names with `key`, only API keys and private keys
 * count, because the others often hold the name of something.
 */
export const REDACTED_EVERYWHERE = new RegExp(`${STORED_AS_DIGEST.value.source}|(?:pwd|salt|_pw)$`, 'i');

const SECRET_WORD =
  'pass(?:word|wd|phrase)|secret|token|(?:api|secret|app|master|private)key|requirepass|masterauth|(?:^|_)(?:pass|pw|psk|salt)|(?:db|root|admin|user)pass|_(?:pwd|key)';
const SECRET_NAME = new RegExp(`(?:(?:${SECRET_WORD})(?:_(?:hash|base|base64|b64|\\d+))?|basicauth_users)$`, 'i');
/** These words make a switch of the name, as in `ALLOW_EMPTY_PASSWORD`, or say that the value is no secret. */
const HARMLESS_NAME =
  /(?:^|_)(?:allow|enable|disable|use|require|skip|show|hide|random|generate|no|max|public|publishable)_|(?:^|_)(?:pub|site|sort|cache|partition|routing|project|license|ssl|tls)_key(?:_base64)?$|(?:^|_)(?:proxy|fastcgi|uwsgi|grpc)_pass$/i;

/** Whether a deploy is held if such a variable is blank. That needs more certainty than hiding a value does. */
export function isSecretName(name: string): boolean {
  const words = name.replace(/[.-]/g, '_');
  return SECRET_NAME.test(words) && !HARMLESS_NAME.test(words);
}

/** A login at an identity provider, a mail relay or an outgoing proxy. */
const CLIENT_LOGIN = /client_?secret$|(?:^|_)(?:smtp|imap|e?mail(?:er)?|relayhost)_(?:\w+_)?pass\w*$|^proxy_password$/i;
/** The key or token of a hosted service. Its secret for webhooks is not one, because that checks what comes in. */
const HOSTED_KEY =
  /(?:^|_)(aws|azure|google|gcp|github|gitlab|cloudflare|cf|slack|discord|telegram|stripe|sentry|mapbox|twilio|hf|huggingface|supabase)_(?!\w*(?:webhook|signing))(?:\w+_)?(?:key|token)$/i;
const NAMED_API_KEY = /^(\w+)_api_?(?:key|token)$/i;
/** An API key that is named with such a word guards the service that gets it. */
const OWN_WORD =
  /^(?:admin|app|auth|backend|default|http|internal|master|private|rest|root|secret|server|service|web)$/;

/**
 * Whether a service presents this secret to a program outside its stack. Left blank, it turns a feature off and lets
 * nobody in. `programs` are the names of the stack, its services and their images.
 */
export function isOutgoingSecret(name: string, programs: readonly string[]): boolean {
  if (CLIENT_LOGIN.test(name)) return true;
  const [, owner] = HOSTED_KEY.exec(name) ?? NAMED_API_KEY.exec(name) ?? [];
  const ownWords = programs.flatMap((program) => program.toLowerCase().split(/[^a-z0-9]+/));
  const isOwn = (word: string): boolean => OWN_WORD.test(word) || ownWords.some((own) => own.startsWith(word));
  return owner !== undefined && !owner.toLowerCase().split(/_+/).some(isOwn);
}
