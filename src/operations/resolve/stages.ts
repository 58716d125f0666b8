// The pluggable stages of the resolve pipeline, in the order in which they run.
import { relocateMounts } from '../overlay/relocate-mounts.ts';
import { decodeEnvFile } from '../sops/decrypt.ts';
import { mountDecryptedFiles } from '../sops/mounts.ts';
import type { Resolution } from './resolution.ts';

/** Returns the plaintext of an env file that Compose is about to read, or null if the file needs no decoding. */
export type EnvFileDecoder = (resolution: Resolution, path: string, bytes: Uint8Array) => Promise<Uint8Array | null>;

/**
 * Changes the JSON of `docker compose config`, in which repository paths lie below `resolution.treeDir`. It runs once on the model that
 * labels are computed from and once on the final model. It must keep Compose's spelling, because the text is hashed.
 */
export type ModelRewrite = (resolution: Resolution, model: string) => Promise<string>;

export const ENV_FILE_DECODERS: readonly EnvFileDecoder[] = [decodeEnvFile];

export const MODEL_REWRITES: readonly ModelRewrite[] = [relocateMounts, mountDecryptedFiles];
