// Copies one archive to an S3 server and prints its peak memory use. It runs as a process that tests can kill.
import { DirStore } from '../../../src/adapters/archive/directory/dir-store.ts';
import { RemoteStore } from '../../../src/adapters/archive/remote/remote-store.ts';
import { S3Objects } from '../../../src/adapters/archive/s3/s3-objects.ts';
import { copyArchive } from '../../../src/operations/archive/copy-archive.ts';

const [directory = '', endpoint = '', bucket = '', region = '', accessKeyId = '', secretAccessKey = '', id = ''] =
  process.argv.slice(2);

const objects = new S3Objects({
  config: {
    endpoint,
    bucket,
    region,
    prefix: '',
    pathStyle: true,
    ca: null,
    credentials: async () => ({ accessKeyId, secretAccessKey }),
  },
});
const to = new RemoteStore({ objects });
let peakBytes = 0;
const watch = setInterval(() => {
  peakBytes = Math.max(peakBytes, process.memoryUsage.rss());
}, 20);
const copied = await copyArchive(id, {
  from: new DirStore({ directory }),
  to,
  check: () => 'key',
  sleep: (ms) => new Promise((resolve) => setTimeout(resolve, ms)),
  signal: new AbortController().signal,
});
clearInterval(watch);
await to.close();
process.stdout.write(`${JSON.stringify({ ...copied, peakBytes })}\n`);
