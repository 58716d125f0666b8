// Reads the files and other inputs that the fleet loader asks for at one commit, and tracks those that can change while
// the commit stays the same, such as host files.

import { isAbsolute, join, resolve } from 'node:path';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { LoadRequest, Query, Text } from '../../core/spec/loaded.ts';
import { MAX_TEXT_BYTES } from '../../core/spec/yaml.ts';
import type { HostFiles } from '../../ports/host-files.ts';
import type { Dependencies } from '../dependencies.ts';
import { getTreeDir } from '../stack-paths.ts';
import type { ComposeQueries } from './compose-queries.ts';
import { listManagedProjects } from './stack-names.ts';
import type { SubmoduleReader } from './submodule-reader.ts';

export class RequestReader {
  readonly #deps: Dependencies;
  readonly #hostFiles: HostFiles;
  readonly #compose: ComposeQueries;
  readonly #submodules: SubmoduleReader;
  readonly #oids: ReadonlyMap<string, string>;
  /** The fingerprint of each host path that was read. It is undefined for a file that did not exist. */
  readonly #fingerprints = new Map<string, string | undefined>();
  #hasRetryableFailure = false;
  #managedProjects: Promise<string[]> | undefined;

  constructor(deps: Dependencies, hostFiles: HostFiles, compose: ComposeQueries, submodules: SubmoduleReader) {
    this.#deps = deps;
    this.#hostFiles = hostFiles;
    this.#compose = compose;
    this.#submodules = submodules;
    this.#oids = new Map(submodules.listing.entries.map(({ path, oid }) => [path, oid]));
  }

  /** Reads one input for the loader. A git failure is thrown. Others are returned, so that they stop only one stack. */
  async read(request: LoadRequest): Promise<Text> {
    if (typeof request === 'string') return this.#readTracked(request, true);
    if (request.kind === 'lenient-text') return this.#readTracked(request.path, false);
    try {
      return await this.#answer(request);
    } catch (error) {
      if (!(error instanceof Fault)) throw error;
      if (error.code !== 'COMPOSE_INVALID') this.#hasRetryableFailure = true;
      return { refused: 'failed', code: error.code, message: this.#deps.redact(error.message), help: error.help };
    }
  }

  /** Whether the same requests would still get the same answers. */
  async isCurrent(): Promise<boolean> {
    if (this.#hasRetryableFailure) return false;
    const checks = [...this.#fingerprints].map(([path, fingerprint]) =>
      this.#hostFiles.stat(path, { isControllers: true }).then(
        (stat) => stat?.fingerprint === fingerprint,
        () => false,
      ),
    );
    return (await Promise.all([...checks, this.#submodules.isCurrent()])).every(Boolean);
  }

  async #answer(query: Exclude<Query, { kind: 'lenient-text' }>): Promise<Text> {
    if (query.kind === 'host-file') return this.#readHostFile(query.path);
    if (query.kind === 'submodule') return this.#submodules.read(query.path);
    if (query.kind === 'managed-projects') {
      this.#managedProjects ??= listManagedProjects(this.#deps);
      return JSON.stringify(await this.#managedProjects);
    }
    if (query.kind === 'project-folder')
      return (await this.#hostFiles.stat(getTreeDir(this.#deps.settings.stateDir, query.stack), {
        isControllers: true,
      }))
        ? ''
        : { refused: 'missing' };
    if (query.kind === 'parse') return this.#compose.parse(query.text);
    const sops = this.#deps.providers?.sopsFiles;
    if (!sops) throw new Fault('SECRET_REFUSED', 'SOPS decryption is not configured');
    return new TextDecoder().decode(await sops.decrypt(query.path, Buffer.from(query.text)));
  }

  async #readHostFile(path: string): Promise<Text> {
    const { overlay, isOverlayOnNode, allowedDirectories } = this.#hostFiles;
    // Without access to the host, treat an env file as empty. A Compose file has no such substitute, so it is missing.
    if (this.#deps.settings.lacksHost && overlay === null) return /\.ya?ml$/.test(path) ? { refused: 'missing' } : '';
    if ((overlay === null || isOverlayOnNode) && !isAbsolute(path)) return { refused: 'missing' };
    const hostPath = resolve(overlay ?? '/', path);
    if (isAbsolute(path) && !allowedDirectories.some((directory) => hostPath.startsWith(join(directory, '/'))))
      throw new Fault('HOST_FILE_REFUSED', 'the file is outside the allowed directories');
    const stat = await this.#hostFiles.stat(hostPath, { isControllers: true });
    this.#fingerprints.set(hostPath, stat?.fingerprint);
    if (stat?.kind !== 'file') return { refused: stat ? 'not-a-file' : 'missing' };
    return new TextDecoder().decode(await this.#hostFiles.read(hostPath, MAX_TEXT_BYTES));
  }

  async #readTracked(path: string, requiresUtf8: boolean): Promise<Text> {
    const oid = this.#oids.get(path);
    if (!oid) return { refused: 'missing' };
    const bytes = await this.#deps.source.blob(oid, MAX_TEXT_BYTES).catch(ignoreCodes('GIT_TOO_LARGE'));
    if (bytes === null) return { refused: 'too-large' };
    try {
      return new TextDecoder('utf-8', { fatal: requiresUtf8 }).decode(bytes);
    } catch {
      return { refused: 'not-utf8' };
    }
  }
}
