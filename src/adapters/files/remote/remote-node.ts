// The means to read and write the files of a node that does not share the controller's file system.
import { join, resolve } from 'node:path';
import { isStrictlyWithin } from '../../../core/paths.ts';
import type { HelperContainers } from '../../docker/helper/helper-containers.ts';
import { asFilesFault } from '../files-fault.ts';
import { MetadataSnapshot } from './metadata-snapshot.ts';
import { NodeReader } from './node-reader.ts';
import { NodeWriter } from './node-writer.ts';
import { ReadSession } from './read-session.ts';

export interface RemoteNodeOptions {
  readonly node: string;
  readonly helpers: HelperContainers;
  readonly stateDir: string;
  /** The absolute paths of the files that Windlass wrote for all stacks of the node. */
  readonly listTracked: () => readonly string[];
}

export class RemoteNode {
  readonly reader: NodeReader;
  readonly snapshot: MetadataSnapshot;
  readonly stacksDir: string;
  readonly #helpers: HelperContainers;
  readonly #session: ReadSession;

  constructor({ node, helpers, stateDir, listTracked }: RemoteNodeOptions) {
    this.#helpers = helpers;
    this.#session = new ReadSession(helpers);
    this.reader = new NodeReader(node, this.#session);
    this.snapshot = new MetadataSnapshot(this.reader.lstat, listTracked);
    this.stacksDir = resolve(stateDir, 'stacks');
  }

  /** Returns STATE/stacks/ID for a path at or below it, or else null. */
  findStackDir(path: string): string | null {
    if (!isStrictlyWithin(path, this.stacksDir)) return null;
    return join(this.stacksDir, path.slice(this.stacksDir.length + 1).split('/')[0]!);
  }

  async write<Result>(
    directory: string,
    work: (writer: NodeWriter) => Promise<Result>,
    signal?: AbortSignal,
  ): Promise<Result> {
    const writer = new NodeWriter(this.#helpers, {
      node: this.reader.node,
      directory,
      stackDir: this.findStackDir(directory),
    });
    try {
      return await work(writer);
    } catch (error) {
      throw asFilesFault(directory, error, signal);
    } finally {
      this.snapshot.discard();
      await writer.close();
    }
  }

  close(): Promise<void> {
    return this.#session.close();
  }
}
