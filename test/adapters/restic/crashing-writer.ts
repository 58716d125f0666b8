// Writes an endless payload until it is killed, and prints `half` once restic has received some data. Its arguments are
// the directory of the cleanup records, the repository, the password file and the cache.
import { setTimeout as sleep } from 'node:timers/promises';
import { run, spawnStream } from '../../../src/adapters/process/run.ts';
import { ExternalRepository } from '../../../src/adapters/restic/external-repository.ts';

const [directory = '', repository = '', passwordFile = '', cacheDirectory = ''] = process.argv.slice(2);
const signal = new AbortController().signal;

async function* endless(): AsyncGenerator<Uint8Array> {
  for (let chunk = 0; ; chunk++) {
    yield Buffer.alloc(1024 * 1024, chunk);
    if (chunk === 8) process.stdout.write('half\n');
    if (chunk >= 8) await sleep(50);
  }
}

const writer = await new ExternalRepository({
  programs: { run, spawnStream },
  redactor: { add() {} },
  repository,
  passwordFile,
  cacheDirectory,
  directory,
}).open(signal);
await writer.put(endless(), { stack: 'shop', signal });
