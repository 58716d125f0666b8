// The state that the stages of one resolve share: its inputs, what it read from the host, and its diagnostics.

import type { SecretRef } from '../../core/render/app/render-app.ts';
import type { ProjectContext } from '../../core/render/project-context.ts';
import type { InterpolatedFile } from '../../core/render/secrets/dollar-names.ts';
import type { Variant } from '../../core/render/variant.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired } from '../../core/state/desired.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { HostFileStat, StatOptions } from '../../ports/host-files.ts';
import type { FileScan, HostFile } from '../../state/records/resolve.ts';
import type { Dependencies } from '../dependencies.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { getTreeDir } from '../stack-paths.ts';
import { ComposeSources } from './compose-sources.ts';
import type { DeployedFiles } from './deployed-values.ts';
import { UNREADABLE } from './host-watch.ts';
import { TrackedFiles } from './inputs/tracked-files.ts';
import { type Finding, InvalidStack } from './invalid-stack.ts';

export interface ResolveRequest {
  readonly stack: LoadedStack;
  readonly snapshot: FleetSnapshot;
  readonly variant: Variant;
  /** `closed` opens no secret reference; `mint` also creates the missing secrets. */
  readonly secretUse: 'open' | 'mint' | 'closed';
  readonly signal: AbortSignal | undefined;
  /** A service whose profiles are enabled too, as by `docker compose run`. */
  readonly jobService?: string | undefined;
  /** The env files of the last deploy, which replace those on the host. Such a result is never cached. */
  readonly deployedFiles?: DeployedFiles | undefined;
}

/** False where `validate` resolves the stack of another node with the local ports, so that it contacts no node. */
export const isOnOwnNode = ({ node = LOCAL_NODE }: Dependencies, stack: string): boolean => getNodeName(stack) === node;

export class Resolution implements ResolveRequest {
  readonly deps: Dependencies;
  readonly stack: LoadedStack;
  readonly snapshot: FleetSnapshot;
  readonly variant: Variant;
  readonly secretUse: ResolveRequest['secretUse'];
  readonly signal: AbortSignal | undefined;
  readonly jobService: string | undefined;
  readonly deployedFiles: DeployedFiles | undefined;
  readonly treeDir: string;
  readonly tracked: TrackedFiles;
  /** Filled while the inputs are staged. */
  readonly sources = new ComposeSources();
  /** Host path → fingerprint, or null if it was absent. The cache rechecks each before it reuses the result. */
  readonly fingerprints = new Map<string, string | null>();
  /** The host files that the stack uses, by absolute path. */
  readonly hostFiles = new Map<string, HostFile>();
  /** The secrets and configs that are mounted by an absolute path on the node, by that path. */
  readonly absoluteFiles = new Map<string, HostFile>();
  /**
   * The contents of the host files that were read. A `.env` is often an `env_file` too, and all uses must see the same
   * version.
   */
  readonly hostContents = new Map<string, Uint8Array>();
  /** Repository path → the content that Compose reads instead of what git has there. */
  readonly staged = new Map<string, Uint8Array>();
  /** The values that are masked in the stored result, each with its source. */
  readonly secretValues = new Map<string, string>();
  /** All that `hide` has registered, by source. */
  readonly hiddenValues = new Map<string, Set<string>>();
  /** The references to external stores in the env files. */
  readonly storeSecrets: SecretRef[] = [];
  /** Private values that are hidden in the model's fields, but not in other text. */
  readonly maskedValues = new Set<string>();
  /** The names of the services, which are never redacted. */
  readonly publicNames = new Set<string>();
  /** Variables that Compose replaced with an empty string. */
  readonly unset = new Set<string>();
  /** For an unset variable that a private env file uses, the variable and the file whose value uses it. */
  readonly unsetPlaces = new Map<string, string>();
  /** The Compose and env files that were read, by path. */
  readonly interpolatedFiles = new Map<string, InterpolatedFile>();
  /** Fields that stages add to the input of labels and digests. */
  contextFields: Partial<ProjectContext> = {};
  /** Fields that stages add to the result. They are stored, so they must hold no secret. */
  desiredFields: Partial<Desired> = {};
  /**
   * The list of a large stack's encrypted or unusable files. Null for a small stack, which is not scanned, so that any
   * of its files may be encrypted.
   */
  scan: FileScan | null = null;
  readonly #diagnostics = new Map<string, Diagnostic>();

  constructor(deps: Dependencies, request: ResolveRequest) {
    this.deps = deps;
    this.stack = request.stack;
    this.snapshot = request.snapshot;
    this.variant = request.variant;
    this.secretUse = request.secretUse;
    this.signal = request.signal;
    this.jobService = request.jobService;
    this.deployedFiles = request.deployedFiles;
    this.tracked = new TrackedFiles(deps.source, request.stack);
    this.treeDir = getTreeDir(deps.settings.stateDir, request.stack.name);
  }

  get diagnostics(): readonly Diagnostic[] {
    return [...this.#diagnostics.values()];
  }

  /** Stats a host path and makes the result depend on it. Call this before reading, so that a concurrent edit is noticed later. */
  async statHost(path: string, options?: StatOptions): Promise<HostFileStat | null> {
    const isFirst = !this.fingerprints.has(path);
    if (isFirst) this.fingerprints.set(path, UNREADABLE);
    const stat = await this.deps.hostFiles.stat(path, options);
    if (isFirst) this.fingerprints.set(path, stat?.fingerprint ?? null);
    return stat;
  }

  /** Keeps a value out of all output. `source` names the secret, and stays the same when its value is rotated. */
  hide(value: string, source: string): void {
    // The marker is no secret, and the message about a misplaced one must show it.
    if (value === '@secret!') return;
    this.hiddenValues.set(source, (this.hiddenValues.get(source) ?? new Set<string>()).add(value));
    this.deps.hide(value);
  }

  /** Keeps a value out of all output and out of the stored result. */
  addSecret(value: string, source: string): void {
    this.secretValues.set(value, source);
    this.hide(value, source);
  }

  warn(finding: Finding): void {
    this.#report('warning', finding);
  }

  /** Stops the stack from being planned or deployed. It can still be rendered, and the result is not cached. */
  block(finding: Finding): void {
    this.#report('error', finding);
  }

  /**
   * Reports a missing input that the controller's host may supply. It is an error, but only a warning in a check that
   * runs without that host, as in CI.
   */
  blockUnlessSupplied(finding: Finding): void {
    this.#report(this.deps.settings.lacksHost ? 'warning' : 'error', finding);
  }

  /** The error to throw when no model can be produced. It includes earlier errors, which are often the cause. */
  invalid(...findings: readonly Finding[]): InvalidStack {
    for (const finding of findings) this.block(finding);
    return new InvalidStack(this.diagnostics.filter(({ severity }) => severity === 'error'));
  }

  #report(severity: Diagnostic['severity'], finding: Finding): void {
    const { name, place } = this.stack;
    const diagnostic = { place, ...finding, severity, summary: this.deps.redact(finding.summary), stack: name };
    this.#diagnostics.set(JSON.stringify(diagnostic), diagnostic);
  }
}
