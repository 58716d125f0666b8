// Resolves one revision of one stack for the preview of a pull request, with placeholders in place of private values.
// It also records what remains unknown because the real values were not read.
//
// Compose parses ports, sizes and paths, and would reject arbitrary text in their place. Each placeholder therefore has
// the shape of its value. Booleans and counts have so few values that a literal in the pull request could equal the
// placeholder by chance, so the uses of such variables are also compared as they are written.

import { archivedHostPath } from '../../core/archive/sealed-path.ts';
import { computeBlobOid } from '../../core/blob-oid.ts';
import { asMap } from '../../core/json.ts';
import type { Placeholders } from '../../core/preview/placeholders.ts';
import type { PublicRevision } from '../../core/preview/publish-fields.ts';
import { interpolate, withoutUnset } from '../../core/render/interpolation.ts';
import { replaceTokens } from '../../core/render/secrets/token.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { TreeEntry } from '../../core/state/listing.ts';
import type { StackVersion } from '../../core/state/stack-version.ts';
import type { Source } from '../../ports/source.ts';
import type { Dependencies } from '../dependencies.ts';
import { computeStackVersion } from '../hooks/hooks-digest.ts';
import { readPins } from '../overlay/pins.ts';
import { renderDeclaration } from '../resolve/declaration.ts';
import { type StagedInputs, stageInputs } from '../resolve/inputs/stage-inputs.ts';
import { Resolution } from '../resolve/resolution.ts';
import type { Resolved } from '../resolve/resolved.ts';
import { Resolver } from '../resolve/resolver.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { findHiddenExtends, type HiddenExtends, removeHiddenExtends } from './hidden-extends.ts';
import { PlaceholderPorts, type PlaceholderScope } from './placeholder-ports.ts';
import { findPlainEnvFiles, spellOutEnvFiles } from './spell-out-env-files.ts';

/**
 * Compose would inherit these variables from the controller, so a preview renames their uses and gives the new names
 * placeholders. The new names have the same length, so that errors still point at the right column.
 */
const INHERITED = { HOME: 'H0ME', PATH: 'P4TH' };
const INHERITED_USE = /(?<!\$)((?:\$\$)*\$\{?)(HOME|PATH)\b/g;
const INTERPOLATED_FILE = /\.ya?ml$|env[^/]*$/;
/** Compose keeps these as text, in which a placeholder stays recognizable. */
const TEXT_FIELD = /^(?:environment|labels|command|entrypoint|image|user|build\.args|deploy\.labels)(?:\.|$)/;

export interface PlaceholderRevision extends PublicRevision {
  readonly stack: LoadedStack;
  readonly snapshot: FleetSnapshot;
  readonly resolved: Resolved;
  readonly modelText: string;
  /**
   * For each service, the uses of variables that its resolved definition does not show, such as a placeholder that
   * Compose has turned into a boolean. See `#findConversions`.
   */
  readonly conversions: ReadonlyMap<string, string>;
  /** The result can be compared only with other versions that were resolved with the same placeholders. */
  computeVersion(): Promise<StackVersion>;
}

export class PlaceholderResolve {
  readonly ports: PlaceholderPorts;
  /** The env and Compose files for which the preview had to guess which variables they set. */
  guessed: readonly string[] = [];
  /** The words of the Compose and env files in git. */
  words: ReadonlySet<string> = new Set();
  hiddenExtends: readonly HiddenExtends[] = [];
  readonly #restricted: Dependencies;
  readonly #placeholders: Placeholders;
  #stack: LoadedStack;
  #snapshot: FleetSnapshot;
  #plainEnvFiles: ReadonlyMap<string, string> = new Map();
  readonly #archived = new Map<string, Uint8Array>();

  constructor(
    deps: { readonly real: Dependencies; readonly restricted: Dependencies },
    scope: PlaceholderScope,
    stack: LoadedStack,
    snapshot: FleetSnapshot,
  ) {
    const pinned = [...readPins(deps.real.state, stack.name).values()].map(({ location }) => location);
    this.ports = new PlaceholderPorts(deps.real, scope, pinned);
    this.#restricted = deps.restricted;
    this.#placeholders = scope.placeholders;
    this.#stack = stack;
    this.#snapshot = snapshot;
  }

  /** Throws like `Resolver.resolve`. */
  async run(signal?: AbortSignal): Promise<PlaceholderRevision> {
    const [stack, snapshot] = [this.#stack, this.#snapshot];
    const { hostFiles, providers } = this.ports;
    const deps = {
      ...this.#restricted,
      hostFiles,
      providers,
      source: this.#openSource(),
      settings: this.#getSettings(),
    };
    const inputs = await this.#stage(deps, signal);
    this.#plainEnvFiles = findPlainEnvFiles(inputs, this.#placeholders);
    this.hiddenExtends = findHiddenExtends(inputs, this.#placeholders, this.guessed.length > 0);
    const resolver = new Resolver(deps);
    const closed = await resolver.resolve(this.#stack, this.#snapshot, signal, { closed: true });
    // A preview does not read the vault, so every secret counts as not generated yet. That would look like a lost
    // vault, so the list is cleared.
    const resolved = { ...closed, unminted: [] };
    const modelText = await resolved.modelText(signal);
    const computeVersion = () =>
      computeStackVersion({ stack, snapshot, resolved }, (service) =>
        resolver.resolveForJob(this.#stack, this.#snapshot, service, signal, 'closed'),
      );
    return {
      stack,
      snapshot,
      resolved,
      desired: resolved.desired,
      modelText,
      computeVersion,
      ...this.#findConversions(inputs),
    };
  }

  /**
   * Tells the check of host access which texts contain a placeholder. Such a path is unknown, because the real value
   * may name a folder of the stack as well as one of the host.
   */
  #getSettings(): Dependencies['settings'] {
    const { settings } = this.#restricted;
    const isUnknown = (text: string): boolean => this.#placeholders.occursIn(text);
    return settings.hostAccess ? { ...settings, hostAccess: { ...settings.hostAccess, isUnknown } } : settings;
  }

  /** Serves git's files with plain `env_file` paths, and with placeholders for the controller's own variables. */
  #openSource(): Source {
    const { source } = this.#restricted;
    const stack = this.#stack;
    const interpolated = new Set(stack.files.flatMap(({ path, oid }) => (INTERPOLATED_FILE.test(path) ? oid : [])));
    const blob: Source['blob'] = async (oid, maxBytes) => {
      const bytes = this.#archived.get(oid) ?? (await source.blob(oid, maxBytes));
      if (stack.layout.kind === 'app' || !interpolated.has(oid)) return bytes;
      const text = Buffer.from(bytes).toString('latin1');
      const renamed = text.replace(INHERITED_USE, (_, start: string, name: keyof typeof INHERITED) => {
        const vars = { [INHERITED[name]]: this.#placeholders.get(name, 'path', ''), ...this.#stack.vars };
        this.#stack = { ...this.#stack, vars };
        return start + INHERITED[name];
      });
      const plain = spellOutEnvFiles(Buffer.from(renamed, 'latin1'), this.#plainEnvFiles);
      return removeHiddenExtends(plain, this.hiddenExtends);
    };
    return Object.assign(Object.create(source) as Source, { blob });
  }

  /** Finds the files that Compose will read. */
  async #stage(deps: Dependencies, signal: AbortSignal | undefined): Promise<StagedInputs> {
    const stage = async () => {
      const request = {
        stack: this.#stack,
        snapshot: this.#snapshot,
        variant: {},
        secretUse: 'closed',
        signal,
      } as const;
      const resolution = new Resolution(deps, request);
      return { resolution, inputs: await stageInputs(resolution, renderDeclaration(request.stack, request.snapshot)) };
    };
    try {
      const declared = this.#stack;
      const first = await stage();
      // Reading the files may have added variables, and a path may depend on those.
      const { resolution, inputs } = this.#stack === declared ? first : await stage();
      await this.#redirectAbsoluteFiles(resolution);
      const inGit = await Promise.all(
        [...resolution.tracked.inputs]
          .flatMap((path) => resolution.tracked.get(path) ?? [])
          .map(({ oid }) => resolution.tracked.readText(oid)),
      );
      this.words = new Set(inGit.join('\n').match(/\w+/g));
      return inputs;
    } finally {
      this.guessed = [...this.ports.guessed];
    }
  }

  /**
   * Compose would read an absolute `env_file` from the host itself. So a version with placeholders is added to the
   * commit's file listing, at the path where an archive would keep that host file.
   */
  async #redirectAbsoluteFiles({ hostFiles }: Resolution): Promise<void> {
    const copies: TreeEntry[] = [];
    for (const { path, repositoryPath, kind } of hostFiles.values()) {
      if (kind !== 'env' || repositoryPath !== null) continue;
      const bytes = await this.ports.hostFiles.read(path, 0);
      const oid = computeBlobOid(bytes);
      this.#archived.set(oid, bytes);
      copies.push({ path: archivedHostPath(path), mode: '100644', oid, isSealed: true });
    }
    if (copies.length === 0) return;
    const { listing } = this.#snapshot;
    this.#snapshot = { ...this.#snapshot, listing: { ...listing, entries: [...listing.entries, ...copies] } };
  }

  /**
   * Finds the uses of variables that the resolved model hides. Compose turns the placeholder in `privileged: ${X}` into
   * a plain `true`, which looks like a literal one. Where it is unknown whether a variable is set, its default also
   * looks like a literal.
   */
  #findConversions({ services }: StagedInputs): Pick<PlaceholderRevision, 'templates' | 'conversions'> {
    const templates = new Map<string, Record<string, string>>();
    const conversions = new Map<string, string>();
    for (const [service, parts] of services) {
      const found: Record<string, string> = {};
      const values: string[] = [];
      for (const { fields, lookup } of parts)
        for (const [path, template] of listTexts(fields, '')) {
          const used: (string | undefined)[] = [];
          const isTyped = (value: string | undefined): boolean => this.#placeholders.isTyped(value ?? '');
          const shown = interpolate(template, (name) => {
            used.push(lookup(name));
            return isTyped(lookup(name)) ? `\${${name}}` : lookup(name);
          });
          if (used.some(isTyped)) found[path] = replaceTokens(withoutUnset(shown), () => '(secret)');
          const isConverted = used.some(isTyped) && !TEXT_FIELD.test(path);
          if (isConverted || (this.guessed.length > 0 && used.includes(undefined)))
            values.push(JSON.stringify([path, template, used]));
        }
      templates.set(service, found);
      conversions.set(service, values.sort().join());
    }
    return { templates, conversions };
  }
}

function listTexts(value: unknown, path: string): readonly (readonly [path: string, text: string])[] {
  if (typeof value === 'string') return value.includes('$') ? [[path, value]] : [];
  const entries = Object.entries(Array.isArray(value) ? value : asMap(value));
  return entries.flatMap(([key, item]) => listTexts(item, path === '' ? key : `${path}.${key}`));
}
