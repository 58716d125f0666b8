// Stores decrypted files on another host, and never on the controller's disk. No service can write to their folders.
import { dirname, join, relative } from 'node:path';
import { isStrictlyWithin } from '../../../core/paths.ts';
import type { PlaintextFile, PlaintextFiles } from '../../../ports/plaintext-files.ts';
import { HELPER_TMP } from '../../docker/helper/helper-containers.ts';
import { getBaseName } from '../tree-paths.ts';
import { runProgram } from './node-writer.ts';
import type { RemoteNode } from './remote-node.ts';
import { walkRemote } from './remote-view.ts';
import { overwrite } from './write-steps.ts';

const PROTECT = runProgram('chmod', '700', '.');

export class RemotePlaintextFiles implements PlaintextFiles {
  readonly #node: RemoteNode;
  readonly #local: PlaintextFiles;

  constructor(node: RemoteNode, local: PlaintextFiles) {
    this.#node = node;
    this.#local = local;
  }

  async protect(directory: string): Promise<void> {
    // The folder is protected on the controller too. After a restore, the controller's copy of the project folder also
    // holds the files that the archive stored encrypted.
    await this.#local.protect(directory);
    await this.#node.write(directory, (writer) => writer.runOrThrow([{ folder: '', actions: [PROTECT] }]));
  }

  write(directory: string, { path, content, executable, inPlace }: PlaintextFile): Promise<void> {
    return this.#node.write(directory, async (writer) => {
      const existing = (await this.#node.reader.resolve(path)).stats;
      const [source, target] = [`${HELPER_TMP}/plaintext`, `./${relative(directory, path)}`];
      const staged = `${dirname(target)}/.wl-new`;
      const mode = executable ? 0o755 : 0o644;
      await writer.upload([{ path: 'plaintext', kind: 'file', content, mode }]);
      const replace = [
        // The engine creates a directory when it starts a container whose mount source is missing.
        existing?.isDirectory() ? runProgram('rm', '-r', target) : [],
        runProgram('cp', '--preserve=mode', '--remove-destination', source, staged),
        runProgram('sync', staged),
        runProgram('mv', '-fT', staged, target),
      ];
      const actions = [
        PROTECT,
        runProgram('mkdir', '-p', dirname(target)),
        ...(inPlace && existing?.isFile()
          ? [overwrite(source, target, content.length), runProgram('chmod', mode.toString(8), target)]
          : replace),
        runProgram('sync', dirname(target)),
      ];
      await writer.runOrThrow([{ folder: '', actions }]);
    });
  }

  async fingerprint(path: string, expected?: string | null): Promise<string | null> {
    const { reader, snapshot } = this.#node;
    const read = async (lstat: typeof reader.lstat): Promise<string | null> => {
      const { stats } = await reader.resolve(path, lstat);
      return stats?.isFile() ? [stats.size, stats.mtimeNs, stats.mode].join(':') : null;
    };
    return expected && (await read(snapshot.lstat)) === expected ? expected : read(reader.lstat);
  }

  async prune(directory: string, keep: readonly string[]): Promise<void> {
    const { reader } = this.#node;
    const root = await reader.resolve(directory);
    if (root.stats === null) return;
    const name = getBaseName(directory);
    const obsolete = keep.length === 0 ? [name] : [];
    if (keep.length > 0)
      for await (const { path, stats } of walkRemote(reader, root.path, (entry) =>
        keep.includes(join(directory, entry)),
      ))
        if (!stats.isDirectory() || !keep.some((kept) => isStrictlyWithin(kept, join(directory, path))))
          obsolete.push(join(name, path));
    const steps = obsolete.map((path) => ({ folder: '', actions: [runProgram('rm', '-rf', `./${path}`)] }));
    await this.#node.write(dirname(directory), (writer) => writer.runOrThrow(steps));
  }
}
