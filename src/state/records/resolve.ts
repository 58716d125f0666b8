// The inputs from which a stack was last resolved.
import type { SecretRef } from '../../core/render/app/render-app.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';

/**
 * For each reference, a fingerprint that identifies the value without revealing it. Null if it has not been generated
 * yet.
 */
export type SecretFingerprints = Readonly<Record<string, string | null>>;

/** A file outside git that a stack needs. */
export interface HostFile {
  /** The absolute path on the host. */
  readonly path: string;
  /** The repository path for which the overlay supplies the file. Null if the project names it by its absolute path. */
  readonly repositoryPath: string | null;
  readonly kind: 'env' | 'compose' | 'secret' | 'config';
}

/** The tracked files of a large stack that are unusable or encrypted. */
export interface FileScan {
  /** Identifies the files that were read, and the version that read them. */
  readonly digest: string;
  readonly paths: readonly string[];
}

/** Increase this when the same input resolves to a different result, so that an upgrade uses no cached one. */
export const RESULT_VERSION = 4;

/** Stored as JSON beside `Desired`. It holds no secret value. */
export interface ResolveMetadata {
  readonly inputDigest: string;
  readonly planDigest: string;
  readonly secrets: readonly SecretRef[];
  readonly marks: SecretFingerprints;
  readonly fingerprints: Readonly<Record<string, string | null>>;
  readonly hostFiles: readonly HostFile[];
  /** The secrets and configs that are mounted by an absolute path on the node. Earlier releases did not record them. */
  readonly absoluteFiles?: readonly HostFile[];
  readonly diagnostics: readonly Diagnostic[];
  readonly scan?: FileScan;
  /** Absent if the stack was last resolved by a release that digested fewer inputs. */
  readonly hasInputDigests?: true;
  /** Absent in the results of releases before 0.8.0. */
  readonly resultVersion?: number;
}

/** What Compose made of a project with remote files, encrypted. */
export interface ComposeOutput {
  /** A salted digest of all that Compose was given. */
  readonly id: string;
  readonly sealed: string;
  /** The `inputDigest` of each desired state that came from it. */
  readonly inputDigests: readonly string[];
}

/** What `docker compose config` has printed. It has the values of env files, so it is stored only in encrypted form. */
export interface PlainComposeOutput {
  readonly text: string;
  readonly unset: readonly string[];
  /** The scratch folder in which Compose ran. */
  readonly root: string;
  readonly composeVersion: string;
}
