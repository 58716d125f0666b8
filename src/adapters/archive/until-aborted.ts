// Makes a stream cancellable by an abort signal, even while its source hangs.
import { Fault } from '../../core/fault.ts';

/** Throws CANCELLED on abort. Errors from the source are passed on unchanged. */
export async function* untilAborted(
  source: AsyncIterable<Uint8Array>,
  signal: AbortSignal | undefined,
): AsyncGenerator<Uint8Array> {
  if (signal === undefined) {
    yield* source;
    return;
  }
  const iterator = source[Symbol.asyncIterator]();
  let cancel: (() => void) | null = null;
  const onAbort = () => cancel?.();
  signal.addEventListener('abort', onAbort, { once: true });
  let isDone = false;
  try {
    for (;;) {
      // Create a promise per chunk. Racing against one long-lived promise would keep every chunk in memory.
      const step = await new Promise<IteratorResult<Uint8Array>>((resolve, reject) => {
        cancel = () =>
          reject(new Fault('CANCELLED', 'the archive store operation was cancelled', { cause: signal.reason }));
        if (signal.aborted) cancel();
        else iterator.next().then(resolve, reject);
      });
      if (step.done) {
        isDone = true;
        return;
      }
      yield step.value;
    }
  } finally {
    signal.removeEventListener('abort', onAbort);
    // Do not await this: the source may still hang in the abandoned `next()` call.
    if (!isDone) iterator.return?.()?.catch(() => {});
  }
}
