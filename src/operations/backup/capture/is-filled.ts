// Looks whether a volume or path that a backup could read has any content.
import { ignoreFault } from '../../../core/fault.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { Dependencies } from '../../dependencies.ts';
import { getNodePaths } from './host-roots.ts';

/** Whether the volume or path has content. One that cannot be read counts as filled. */
export async function isFilled(
  deps: Dependencies,
  source: string,
  isMounted: boolean,
  signal: AbortSignal,
): Promise<boolean> {
  const look = async (): Promise<boolean> => {
    if (source.startsWith('/')) {
      const info = await (await getNodePaths(deps)).inspect(source);
      // A path that is mounted exists, even if a controller in a container does not see it.
      return info ? info.kind !== 'other' && !info.isEmpty : isMounted;
    }
    const { payloads } = requireArchiveTools(deps);
    const volume = { kind: 'volume', name: source } as const;
    const contents = await payloads.findContents(volume, signal);
    return contents === 'unknown' ? payloads.findMatch(volume, '*', signal) : contents === 'filled';
  };
  return (await look().catch(ignoreFault)) ?? true;
}
