// The result of resolving a stack: its desired state, its secrets and its Compose model.
import type { ComposeProject } from '../../core/compose/project.ts';
import type { SecretRef } from '../../core/render/app/render-app.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { Desired, Model } from '../../core/state/desired.ts';
import type { HostFile, SecretFingerprints } from '../../state/records/resolve.ts';

export interface Resolved {
  readonly desired: Desired;
  /**
   * Secrets that no deploy has generated ("minted") yet. While there are any, `desired` holds their references and
   * there is no model.
   */
  readonly unminted: readonly SecretRef[];
  /** The digest of `desired` without the values that Windlass mints, so that minting does not make a plan stale. */
  readonly planDigest: string;
  readonly secrets: readonly SecretRef[];
  /** The files outside git that the stack uses. */
  readonly hostFiles: readonly HostFile[];
  /** The secrets and configs that are mounted by an absolute path on the node. Only a backup reads them. */
  readonly absoluteFiles?: readonly HostFile[] | undefined;
  /** The fingerprints of the secrets by reference, and of the host paths that the result depends on. */
  readonly marks?: SecretFingerprints;
  readonly fingerprints?: Readonly<Record<string, string | null>>;
  /** Warnings, and with `allowBlocked` also the errors that prevent a deploy. */
  readonly diagnostics: readonly Diagnostic[];
  /** Stores the secret values for later redaction, before containers get them. Returns whether that worked. */
  keepSecrets(signal?: AbortSignal): Promise<boolean>;
  /**
   * Returns the model to pass to the engine, and so also calls `keepSecrets`. Resolves again when the text is no longer
   * in memory. Throws VAULT_SECRET_MISSING while a secret is unminted.
   */
  model(signal?: AbortSignal): Promise<Model>;
  /** Set if the stack was resolved with the env files of its last deploy, because today's would take values away. */
  readonly hasDeployedValues?: boolean;
  /** Set once an evaluation has pinned the images in `model`. A build needs the declared names. */
  readonly unpinned?: Resolved;
  /** Set by a preview whose model has placeholders: the model of an earlier revision with the same ones. */
  readonly baseline?: ComposeProject;
  /** The text of the model, with tokens for unminted secrets. Mask it before printing. */
  modelText(signal?: AbortSignal): Promise<string>;
  /** The same model, parsed. Like `modelText`, it can cost a call of Compose, which a plan without changes must avoid. */
  project(signal?: AbortSignal): Promise<ComposeProject>;
}
