// The folders that hold tracked files of a stack. Conflict detection, `get` and `resolve` cover all of them.
import type { FilesInput, Written } from '../../ports/files.ts';
import type { Dependencies } from '../dependencies.ts';
import { openOverlayRoot } from '../overlay/tracked-files.ts';
import { listServiceFiles, type ServiceFile } from './ownership.ts';
import type { ResolvedStack } from './stack-mounts.ts';
import { describeFiles } from './tracked-files.ts';

export interface FileRoot {
  /** What a deploy of `subject` would pass to `Files.materialize`. */
  describe(subject: ResolvedStack): Promise<FilesInput>;
  putWritten(written: Written): void;
  listServiceFiles(): Promise<readonly ServiceFile[]>;
}

export function listFileRoots(deps: Dependencies, stack: string): readonly FileRoot[] {
  const projectFolder: FileRoot = {
    describe: (subject) => describeFiles(deps, subject),
    putWritten: (written) => deps.store.putWritten(stack, written),
    listServiceFiles: () => listServiceFiles(deps, stack),
  };
  const overlay = openOverlayRoot(deps, stack);
  return overlay ? [projectFolder, overlay] : [projectFolder];
}

export async function listAllServiceFiles(deps: Dependencies, stack: string): Promise<readonly ServiceFile[]> {
  return (await Promise.all(listFileRoots(deps, stack).map((root) => root.listServiceFiles()))).flat();
}
