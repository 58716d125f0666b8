// Verifies a forge's webhook delivery while its body arrives, and tells which events call for a fetch.
// The body is only hashed: it is never stored or parsed.
import { createHash, createHmac, type Hmac, timingSafeEqual } from 'node:crypto';

export type ReadHeader = (name: string) => string | undefined;

export interface DeliveryVerifier {
  update(chunk: Uint8Array): void;
  /** Call this once, after the last chunk. */
  isAuthentic(): boolean;
}

/** How far the time of a delivery with GitLab's signing token may be from ours. */
const TIMESTAMP_TOLERANCE_MS = 5 * 60_000;
const SIGNING_TOKEN_PREFIX = 'whsec_';
const FORM_PREFIX = 'payload=';

/** Hashing first gives both sides the same length, so the time taken reveals neither content nor length. */
const isEqual = (a: string, b: string): boolean =>
  timingSafeEqual(createHash('sha256').update(a).digest(), createHash('sha256').update(b).digest());

/**
 * Returns null if the headers already show that the delivery is not authentic. Each credential that a delivery
 * carries is tried, because GitLab can send both a secret token and a signature, and only one of them is ours.
 */
export function createDeliveryVerifier(secret: string, header: ReadHeader, nowMs: number): DeliveryVerifier | null {
  if (secret === '') return null;
  const verifiers = [
    ...verifySecretToken(secret, header),
    ...verifySigningToken(secret, header, nowMs),
    ...verifyBodySignature(secret, header),
  ];
  if (verifiers.length === 0) return null;
  return {
    update(chunk) {
      for (const verifier of verifiers) verifier.update(chunk);
    },
    isAuthentic: () => verifiers.some((verifier) => verifier.isAuthentic()),
  };
}

/** GitLab sends the secret itself. A header arrives with one character per byte. */
function verifySecretToken(secret: string, header: ReadHeader): DeliveryVerifier[] {
  const token = header('x-gitlab-token');
  if (token === undefined || !isEqual(Buffer.from(token, 'latin1').toString(), secret)) return [];
  return [{ update: () => {}, isAuthentic: () => true }];
}

/** With a signing token, GitLab follows the Standard Webhooks specification. */
function verifySigningToken(secret: string, header: ReadHeader, nowMs: number): DeliveryVerifier[] {
  const [id, timestamp, signatures] = ['id', 'timestamp', 'signature'].map((name) => header(`webhook-${name}`));
  if (!id || !timestamp || !signatures || !secret.startsWith(SIGNING_TOKEN_PREFIX)) return [];
  if (!/^\d{1,12}$/.test(timestamp) || Math.abs(Number(timestamp) * 1_000 - nowMs) > TIMESTAMP_TOLERANCE_MS) return [];
  const key = Buffer.from(secret.slice(SIGNING_TOKEN_PREFIX.length), 'base64');
  // Text that is not base64 decodes to a short key, which others could guess.
  if (key.length < 16) return [];
  const hmac = createHmac('sha256', key).update(`${id}.${timestamp}.`);
  const isAuthentic = (): boolean => {
    const expected = `v1,${hmac.digest('base64')}`;
    return signatures.split(' ').some((signature) => isEqual(signature, expected));
  };
  return [{ update: (chunk) => void hmac.update(chunk), isAuthentic }];
}

/** GitHub, Gitea and Forgejo send an HMAC-SHA256 in hex. The SHA-1 header is not accepted. */
function verifyBodySignature(secret: string, header: ReadHeader): DeliveryVerifier[] {
  const giteaSignature = header('x-forgejo-signature') ?? header('x-gitea-signature');
  const signature = giteaSignature ?? /^sha256=(.*)$/.exec(header('x-hub-signature-256') ?? '')?.[1];
  if (signature === undefined || !/^[0-9a-f]{64}$/i.test(signature)) return [];
  const createVerifier = (convert: (chunk: Uint8Array) => Uint8Array): DeliveryVerifier => {
    const hmac: Hmac = createHmac('sha256', secret);
    return {
      update: (chunk) => void hmac.update(convert(chunk)),
      isAuthentic: () => isEqual(signature.toLowerCase(), hmac.digest('hex')),
    };
  };
  // GitHub signs a form as it is sent. Gitea signs the JSON before it puts it into the form.
  const isGiteaForm =
    giteaSignature !== undefined && /^application\/x-www-form-urlencoded/i.test(header('content-type') ?? '');
  return [createVerifier((chunk) => chunk), ...(isGiteaForm ? [createVerifier(createFormDecoder())] : [])];
}

const [PERCENT, PLUS, SPACE] = [0x25, 0x2b, 0x20];

/** Decodes the value of `payload=VALUE` chunk by chunk. Any other text yields bytes that no signature matches. */
function createFormDecoder(): (chunk: Uint8Array) => Uint8Array {
  let toSkip = FORM_PREFIX.length;
  let missingDigits = 0;
  let escaped = 0;
  return (chunk) => {
    const decoded = new Uint8Array(chunk.length);
    let length = 0;
    for (const byte of chunk) {
      if (toSkip > 0) toSkip--;
      else if (missingDigits > 0) {
        // The low four bits of a hex digit are its value, less 9 for a letter.
        escaped = ((escaped << 4) | ((byte & 0xf) + (byte > 0x39 ? 9 : 0))) & 0xff;
        if (--missingDigits === 0) decoded[length++] = escaped;
      } else if (byte === PERCENT) missingDigits = 2;
      else decoded[length++] = byte === PLUS ? SPACE : byte;
    }
    return decoded.subarray(0, length);
  };
}

/** The events that move a branch or a tag, or change a pull request. */
const FETCH_EVENTS = new Set([
  'push',
  'create',
  'delete',
  'pull_request',
  'merge_group',
  'push hook',
  'tag push hook',
  'merge request hook',
  'system hook',
]);

/**
 * Other events are ignored: pings, and the statuses and comments that the controller itself has posted. A delivery
 * that names no event comes from a script, which wants a fetch.
 */
export function callsForFetch(header: ReadHeader): boolean {
  const event = ['forgejo', 'gitea', 'gitlab', 'github'].map((forge) => header(`x-${forge}-event`)).find(Boolean);
  return event === undefined || FETCH_EVENTS.has(event.toLowerCase());
}
