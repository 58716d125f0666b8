// Reads the contents of a stack's files, as one stream if there are many and their order is known.
import type { Source } from '../../ports/source.ts';
import { MAX_PROJECT_FILE_BYTES } from '../stack-paths.ts';

/** Fewer blobs than this are read one by one, because a stream has to start a git process. */
const MIN_STREAMED_BLOBS = 100;

export interface BlobReader {
  /** Announces the order of the coming reads. It only makes them faster: any blob can be read at any time. */
  readonly readAhead: (oids: readonly string[]) => void;
  /** Throws like `Source.blob`. */
  readonly read: (oid: string) => Promise<Uint8Array>;
}

export async function withBlobReader<Result>(
  source: Source,
  work: (reader: BlobReader) => Promise<Result>,
): Promise<Result> {
  let stream = null as AsyncGenerator<Uint8Array> | null;
  let announced: readonly string[] = [];
  let position = 0;
  try {
    return await work({
      readAhead(oids) {
        if (stream !== null || oids.length < MIN_STREAMED_BLOBS) return;
        stream = source.streamBlobs(oids, MAX_PROJECT_FILE_BYTES);
        announced = oids;
      },
      async read(oid) {
        if (stream !== null && announced[position] === oid) {
          position += 1;
          try {
            const { done, value } = await stream.next();
            if (!done) return value;
          } catch {
            // The single read below either succeeds or reports what is wrong.
          }
        }
        return source.blob(oid, MAX_PROJECT_FILE_BYTES);
      },
    });
  } finally {
    await stream?.return(undefined);
  }
}
