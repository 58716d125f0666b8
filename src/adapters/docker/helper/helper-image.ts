// Makes sure that a node's engine has the helper image: the configured one, or one built from the controller's programs.
import { Fault, ignoreCodes } from '../../../core/fault.ts';
import type { Programs } from '../../process/run.ts';
import type { ApiClient } from '../api/client.ts';
import { buildImageArchive, type ImageArchive, OWN_ARCHITECTURE } from './image-archive.ts';

const LOAD_TIMEOUT_MS = 300_000;

export interface HelperImageOptions {
  readonly client: ApiClient;
  readonly run: Programs['run'];
  readonly node: string;
  /** The setting `nodes.NAME.helperImage`. It is never pulled. */
  readonly configured: string | null;
}

/** All nodes share one archive. */
let archive: Promise<ImageArchive> | null = null;

export class HelperImage {
  readonly #options: HelperImageOptions;
  #pending: Promise<string> | null = null;

  constructor(options: HelperImageOptions) {
    this.#options = options;
  }

  /**
   * Returns the name of an image that is on the engine now. Call it before each use, because `docker system prune`
   * removes the image. Throws HELPER_IMAGE_UNAVAILABLE, or the engine's error.
   */
  ensure(): Promise<string> {
    this.#pending ??= this.#ensure().finally(() => {
      this.#pending = null;
    });
    return this.#pending;
  }

  /** Throws the engine's error if it cannot tell. */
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

  async #ensure(): Promise<string> {
    const { client, run, configured } = this.#options;
    if (configured !== null) {
      if (await this.#isPresent(configured)) return configured;
      throw this.createFault(`${configured} is not on the node`);
    }
    archive ??= buildImageArchive(run);
    const { name, pack } = await archive.catch((error: Error) => {
      archive = null;
      throw this.createFault(error.message);
    });
    if (await this.#isPresent(name)) return name;
    const { Os, Arch } = await client.json<{ Os: string; Arch: string }>({ method: 'GET', path: '/version' });
    if (Os !== 'linux' || Arch !== OWN_ARCHITECTURE)
      throw this.createFault(`the node is ${Os}/${Arch}, and the controller's programs are linux/${OWN_ARCHITECTURE}`);
    const query = { quiet: true };
    const { body } = await client.send({
      method: 'POST',
      path: '/images/load',
      query,
      body: pack(),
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
