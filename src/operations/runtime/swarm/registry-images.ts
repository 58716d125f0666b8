// Looks up service images in their registries. One operation asks for each image only once, so that services with the
// same tag get the same image.
import type { Platform, RegistryImage } from '../../../core/swarm/platforms.ts';
import type { Swarm } from '../../../ports/swarm.ts';

/** A heal or a hook must not wait long for a registry that is down. */
const PLATFORMS_TIMEOUT_MS = 10_000;

export class RegistryImages {
  readonly #swarm: Swarm;
  readonly #signal: AbortSignal;
  readonly #note: ((line: string) => void) | undefined;
  readonly #known = new Map<string, RegistryImage | null>();

  constructor(swarm: Swarm, signal: AbortSignal, note?: (line: string) => void) {
    this.#note = note;
    this.#swarm = swarm;
    this.#signal = signal;
  }

  /** Appends the registry's digest to a tag, if it has one. */
  async pinTag(tag: string): Promise<string> {
    const found = await this.#resolve(tag, this.#signal);
    if (!found) return tag;
    this.#known.set(`${tag}@${found.digest}`, found);
    return `${tag}@${found.digest}`;
  }

  /** Returns the image's platforms. The list is empty if the registry cannot tell, and Swarm then uses every node. */
  async readPlatforms(image: string): Promise<readonly Platform[]> {
    const deadline = AbortSignal.timeout(PLATFORMS_TIMEOUT_MS);
    try {
      return (await this.#resolve(image, AbortSignal.any([this.#signal, deadline])))?.platforms ?? [];
    } catch (error) {
      if (this.#signal.aborted || !deadline.aborted) throw error;
      this.#known.set(image, null);
      return [];
    }
  }

  async #resolve(image: string, signal: AbortSignal): Promise<RegistryImage | null> {
    if (!this.#known.has(image)) this.#known.set(image, await this.#swarm.resolveImage(image, signal, this.#note));
    return this.#known.get(image) ?? null;
  }
}
