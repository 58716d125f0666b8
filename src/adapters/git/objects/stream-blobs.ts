// Reads a long list of blobs through a `git cat-file --batch` of its own, without a round trip per object.
import type { Programs } from '../../process/run.ts';
import { BatchParser, type BatchResponse } from './batch-parser.ts';
import { buildReadCommand, RESPONSE_TIMEOUT_MS } from './cat-file-reader.ts';
import { requireOid, verifyObjectHash } from './object-reader.ts';

/**
 * Ends early at an object that git does not deliver, and throws GIT_OBJECT_MISSING for a wrong hash. Git waits while
 * the caller does, so only about one blob is in memory.
 */
export async function* streamBlobs(
  gitDir: string,
  programs: Programs,
  oids: readonly string[],
  maxBytes: number,
): AsyncGenerator<Uint8Array> {
  const input = oids.map((oid) => `${requireOid(oid)}\n`).join('');
  const child = await programs.spawnStream(buildReadCommand(gitDir, ['cat-file', '--batch', '--buffer']));
  const responses: BatchResponse[] = [];
  const parser = new BatchParser(
    () => maxBytes,
    (response) => responses.push(response),
    () => responses.push({ kind: 'missing' }),
  );
  const startTimer = () => setTimeout(() => void child.kill(), RESPONSE_TIMEOUT_MS).unref();
  let timer = startTimer();
  let index = 0;
  try {
    child.stdin.end(input);
    for await (const chunk of child.stdout) {
      clearTimeout(timer);
      parser.write(chunk);
      for (const response of responses.splice(0)) {
        if (response.kind !== 'object' || response.type !== 'blob') return;
        yield verifyObjectHash(oids[index++]!, response.type, response.bytes).bytes;
      }
      timer = startTimer();
    }
  } finally {
    clearTimeout(timer);
    await child.kill();
  }
}
