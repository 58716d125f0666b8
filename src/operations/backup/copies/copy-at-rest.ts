// Stores a volume, folder or file that nothing uses, in one pass and in either format.
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import { StoreWaits } from '../store-waits.ts';
import { DataWatch } from './data-watch.ts';
import type { CopyContext, CopyParts, SourceToRead } from './format-copy.ts';
import { openResticCopy } from './restic-copy.ts';
import { TarCopy } from './tar-copy.ts';

export async function copyAtRest(
  entry: SourceToRead,
  tools: Pick<CopyContext, 'deps' | 'stack' | 'payloads' | 'writer' | 'signal'>,
  onProgress: (doneBytes: number, totalBytes: number | null) => void,
): Promise<PayloadRecord> {
  const { deps, payloads, signal } = tools;
  const { source, exclude } = entry;
  const parts: CopyParts = {
    entry,
    context: {
      ...tools,
      waits: new StoreWaits(deps.clock, signal),
      reusable: null,
      mayReuse: false,
      soughtNames: [],
      note: () => {},
      report: (_activity, doneBytes, totalBytes) => onProgress(doneBytes, totalBytes),
      listLiveWriters: () => [],
    },
    timing: 'directly',
    watch: new DataWatch(payloads, source, { signal, exclude }),
    startPass: () => ({ signal, exclude, onProgress: (doneBytes) => onProgress(doneBytes, null) }),
  };
  const copy = (await openResticCopy(parts)) ?? new TarCopy(parts);
  try {
    await copy.copy('final');
    return await copy.store();
  } finally {
    await copy.close();
  }
}
