// The wordings of image registries, as the engine passes them on. They depend on the engine's image store as well as on
// the registry, so the versions are those of the engine.
import { type WordingTable, wording } from '../../core/wording.ts';

const V26 = 'Docker 26.1.5';
const V26_SOURCE = 'Docker 26.1.5 (source)';
const V28 = 'Docker 28.5.2';
const V28_SOURCE = 'Docker 28.5.2 (source)';
const V29_SOURCE = 'Docker 29.7.2 (source)';

export const REGISTRY_WORDINGS = {
  noImage: [
    wording(/pull access denied for (?<image>[^\s,]+)/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
    wording(/manifest for (?<image>\S+) not found/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
    wording(/manifest unknown/i, V26, V28, V29_SOURCE),
    wording(/repository (?<repository>\S+) not found/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
    wording(/failed to resolve reference "(?<image>[^"]+)": \S+: not found/i, V26, V28, V29_SOURCE),
  ],
  /** Docker Hub and others deny access to a repository that does not exist, even after a successful login. */
  unknownManifest: [
    wording(/manifest unknown/i, V26, V28, V29_SOURCE),
    wording(/name unknown/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
    wording(/not found/i),
    wording(/access to the resource is denied/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
    wording(/insufficient_scope/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
  ],
  denied: [wording(/(?<!permission )\bdenied\b/i, V26, V28, V29_SOURCE)],
  loginRefused: [
    wording(/unauthorized|authentication required/i, V26, V28, V29_SOURCE),
    wording(/no basic auth/i, V26, V28, V29_SOURCE),
    wording(/403 Forbidden/i),
  ],
  rateLimited: [wording(/toomanyrequests/i, V26, V28, V29_SOURCE), wording(/too many requests/i, V26, V28, V29_SOURCE)],
  /** The request has not reached a registry, so no login was refused. */
  unreachable: [wording(/\bdial tcp\b|\bconnect: /, V26, V28)],
  /** A build could not get its base image. */
  baseImage: [wording(/failed to resolve source metadata for (?<image>\S+): /, V26, V28, V29_SOURCE)],
} satisfies WordingTable;
