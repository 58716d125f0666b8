// The preview of a pull request must not see the contents of host files or encrypted files. These ports give its loader
// and resolver made-up contents instead, with a placeholder for each value. The preview learns only whether a path on
// the host exists, and what kind it is.

import { basename, resolve } from 'node:path';
import { computeBlobOid } from '../../core/blob-oid.ts';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { guessOutline, type VariableOutline } from '../../core/preview/env-outline.ts';
import { notPreviewed } from '../../core/preview/not-previewed.ts';
import { hasPlaceholderWord, type Placeholders, UNKNOWN_CONTENT } from '../../core/preview/placeholders.ts';
import { detectSopsFormat } from '../../core/spec/encrypted-file.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import { dirname } from '../../core/spec/repository-path.ts';
import { MAX_TEXT_BYTES } from '../../core/spec/yaml.ts';
import type { Listing } from '../../core/state/listing.ts';
import type { HostFileStat, HostFiles } from '../../ports/host-files.ts';
import type { Source } from '../../ports/source.ts';
import type { Dependencies } from '../dependencies.ts';
import { toOutlineId } from '../resolve/inputs/env-outlines.ts';
import { getStacksDir, pathWithin } from '../stack-paths.ts';

const YAML_FILE = /\.ya?ml$/;
const MAX_SCANNED_FILES = 20;

/** What all placeholder ports of one preview share. */
export interface PlaceholderScope {
  readonly placeholders: Placeholders;
  /** Reads files from git, within the limit that a preview has on the bytes it reads. */
  readonly source: Pick<Source, 'blob'>;
  /** The files of the commit that merging the pull request would create. */
  readonly listing: Listing;
  /** The tracked branch, as the controller has loaded it with the real values. */
  readonly realFleet: LoadedFleet;
}

export class PlaceholderPorts {
  readonly hostFiles: HostFiles;
  readonly providers: NonNullable<Dependencies['providers']>;
  /**
   * The paths of the files for which the preview had to guess which variables they set. These are host files without an
   * up-to-date outline (the stored list of a file's variables), and encrypted files that are not in dotenv format.
   */
  readonly guessed = new Set<string>();
  /** The names of the variables in the host files that the preview asked for, taken from the files' outlines. */
  readonly hostVariables = new Set<string>();
  /** The ciphertext of each encrypted file that the preview asked for, by path. */
  readonly encrypted = new Map<string, string>();
  readonly #real: Dependencies;
  readonly #scope: PlaceholderScope;
  readonly #visible: readonly string[];
  readonly #stats = new Map<string, Promise<HostFileStat | null>>();

  /**
   * `real` are the unrestricted dependencies of a node. `knownPaths` are host paths that the deployed stack already
   * uses, so the preview may ask whether they exist.
   */
  constructor(real: Dependencies, scope: PlaceholderScope, knownPaths: readonly string[] = []) {
    const { overlay, isOverlayOnNode = false, allowedDirectories } = real.hostFiles;
    this.#real = real;
    this.#scope = scope;
    this.#visible = [...allowedDirectories, overlay ?? [], getStacksDir(real.settings.stateDir), ...knownPaths].flat();
    this.hostFiles = {
      overlay,
      isOverlayOnNode,
      allowedDirectories,
      stat: async (path, options) => {
        const kind = (await this.#stat(path, options?.isControllers === true))?.kind;
        return kind ? { kind, fingerprint: kind } : null;
      },
      inspect: async (path) => {
        const kind = (await this.#stat(path, false))?.kind;
        return kind ? { kind, realPath: path, inode: 'unread', isEmpty: false } : null;
      },
      read: async (path) => Buffer.from(await this.#readHostFile(path)),
      appendInOverlay: () => Promise.reject(notPreviewed('it writes to the overlay')),
      getSides: async () => null,
      forMount: () => null,
      readOnNode: (_directory, path) => Promise.reject(new Fault('HOST_FILE_REFUSED', `a check does not read ${path}`)),
      async *walk() {},
    };
    this.providers = { sopsFiles: { decrypt: async (path, bytes) => Buffer.from(this.#decrypt(path, bytes)) } };
  }

  async #stat(written: string, isControllers: boolean): Promise<HostFileStat | null> {
    const path = resolve(written);
    if (hasPlaceholderWord(path)) return { kind: 'file', fingerprint: '' };
    if (!this.#visible.some((root) => isWithin(path, root))) throw notPreviewed('it uses a file or folder on the host');
    const key = `${isControllers} ${path}`;
    const stat = this.#stats.get(key) ?? this.#real.hostFiles.stat(path, { isControllers });
    this.#stats.set(key, stat);
    return stat;
  }

  async #readHostFile(path: string): Promise<string> {
    const { placeholders } = this.#scope;
    const id = toOutlineId(this.#real, path);
    const stat = await this.#stat(path, true);
    const outline = this.#real.state.source.envOutlines.get(id);
    if (outline && outline.fingerprint === stat?.fingerprint) {
      for (const { name } of outline.variables) this.hostVariables.add(name);
      return `# ${placeholders.get(basename(path), 'text', id)}\n${placeholders.formatEnvFile(outline.variables, id)}`;
    }
    this.guessed.add(path);
    if (YAML_FILE.test(path)) return `# ${placeholders.get(basename(path), 'text', id)}\nservices: {}\n`;
    return this.#formatUnknown(basename(path) === '.env' ? await this.#guessVariables(path) : [], id);
  }

  #formatUnknown(variables: readonly VariableOutline[], origin: string): string {
    return this.#scope.placeholders.formatEnvFile([...variables, { name: UNKNOWN_CONTENT, shape: 'text' }], origin);
  }

  async #guessVariables(dotenv: string): Promise<readonly VariableOutline[]> {
    const { source, listing } = this.#scope;
    const path = this.hostFiles.overlay === null ? null : pathWithin(this.hostFiles.overlay, dotenv);
    if (path === null) return [];
    const files = listing.entries.filter(
      (entry) => entry.mode === '100644' && YAML_FILE.test(entry.path) && dirname(entry.path) === dirname(path),
    );
    let text = '';
    for (const { oid } of files.slice(0, MAX_SCANNED_FILES))
      text += Buffer.from(await source.blob(oid, MAX_TEXT_BYTES).catch(() => [])).toString();
    return guessOutline(text);
  }

  #decrypt(path: string, bytes: Uint8Array): string {
    const text = Buffer.from(bytes).toString();
    const known = this.#real.state.source.envOutlines.get(path)?.variables ?? [];
    this.encrypted.set(path, text);
    if (detectSopsFormat(path, bytes) === 'dotenv') return this.#scope.placeholders.replaceCiphertext(text, known);
    this.guessed.add(path);
    return this.#formatUnknown(known, computeBlobOid(bytes));
  }
}
