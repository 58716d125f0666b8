// Makes sure that a node's engine has the helper image: the configured one, or one built from the controller's programs.
import { Fault, ignoreCodes } from '../../../core/fault.ts';
import type { FileCache } from '../../../ports/file-cache.ts';
import type { Programs } from '../../process/run.ts';
import type { ApiClient } from '../api/client.ts';
import { buildImageArchive, type ImageArchive, type ImageKind, OWN_ARCHITECTURE } from './image-archive.ts';

const LOAD_TIMEOUT_MS = 300_000;

export interface HelperImageOptions {
  readonly client: ApiClient;
  readonly run: Programs['run'];
  readonly node: string;
  /** The setting `nodes.NAME.helperImage`. It is never pulled. */
  readonly configured: string | null;
  /** Lets later processes name the built-in image without reading its programs. */
  readonly cache?: FileCache;
}

/** The helper image's archive of each kind, which all nodes share. */
const archives = new Map<ImageKind, Promise<ImageArchive>>();

export class HelperImage {
  readonly #options: HelperImageOptions;
  readonly #pending = new Map<ImageKind, Promise<string>>();

  constructor(options: HelperImageOptions) {
    this.#options = options;
  }

  /**
   * Returns the name of an image that is on the engine now. Call it before each use, because `docker system prune`
   * removes the image. Throws HELPER_IMAGE_UNAVAILABLE, or the engine's error.
   */
  ensure(kind: ImageKind = 'files'): Promise<string> {
    const pending = this.#pending.get(kind) ?? this.#ensure(kind).finally(() => this.#pending.delete(kind));
    this.#pending.set(kind, pending);
    return pending;
  }

  /** Whether the node can have a helper image. Throws the engine's error if that cannot be found out. */
  async isAvailable(): Promise<boolean> {
    return (await this.ensure().catch(ignoreCodes('HELPER_IMAGE_UNAVAILABLE'))) !== null;
  }

  get isConfigured(): boolean {
    return this.#options.configured !== null;
  }

  createFault(reason: string): Fault {
    const { node } = this.#options;
    const setting = `nodes.${node}.helperImage`;
    return new Fault(
      'HELPER_IMAGE_UNAVAILABLE',
      `node ${node} has no usable helper image (\`${setting}\`): ${reason}`,
      {
        data: { node, setting },
      },
    );
  }

  async #ensure(kind: ImageKind, isRepeated = false): Promise<string> {
    const { client, run, configured, cache } = this.#options;
    if (configured !== null) {
      if (await this.#isPresent(configured)) return configured;
      throw this.createFault(`${configured} is not on the node`);
    }
    const archive = archives.get(kind) ?? buildImageArchive(run, kind, cache);
    archives.set(kind, archive);
    const { name, pack } = await archive.catch((error: Error) => {
      archives.delete(kind);
      throw this.createFault(error.message);
    });
    if (await this.#isPresent(name)) return name;
    const { Os, Arch } = await client.json<{ Os: string; Arch: string }>({ method: 'GET', path: '/version' });
    if (Os !== 'linux' || Arch !== OWN_ARCHITECTURE)
      throw this.createFault(`the node is ${Os}/${Arch}, and the controller's programs are linux/${OWN_ARCHITECTURE}`);
    const packed = await pack().catch((error: Error) => {
      archives.delete(kind);
      if (isRepeated) throw this.createFault(error.message);
    });
    // Packing fails if an upgrade of the host has replaced a program since the image's name was computed. The image is
    // then built once more.
    if (!packed) return await this.#ensure(kind, true);
    const query = { quiet: true };
    const { body } = await client.send({
      method: 'POST',
      path: '/images/load',
      query,
      body: packed,
      deadlineMs: LOAD_TIMEOUT_MS,
    });
    // The engine reports a failed load in the body of a successful response.
    if (await this.#isPresent(name)) return name;
    throw new Fault('ENGINE_REFUSED', `cannot load the helper image: ${body.toString().trim().slice(-500)}`);
  }

  async #isPresent(name: string): Promise<boolean> {
    const path = `/images/${encodeURIComponent(name)}/json`;
    return (await this.#options.client.send({ method: 'GET', path, accept: [404] })).status === 200;
  }
}
