// Reads a volume of a real host over TLS, more slowly than its helper container writes.
import { once } from 'node:events';
import { get } from 'node:http';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { openApiClient } from '../../src/adapters/docker/api/client.ts';
import { HelperContainers } from '../../src/adapters/docker/helper/helper-containers.ts';
import { HelperImage } from '../../src/adapters/docker/helper/helper-image.ts';
import { fingerprintTar } from '../../src/adapters/payload/tar-comparison.ts';
import { openHelperContainerTransport } from '../../src/adapters/payload/transports/helper-container.ts';
import { READ_ALL } from '../../src/adapters/payload/transports/transport.ts';
import { run } from '../../src/adapters/process/run.ts';
import { type HostSet, startHosts } from '../hosts/host-set.ts';

const IMAGE = 'windlass-test/busybox:1';
/** More than all buffers on the way can hold. */
const MEBIBYTES = 32;

let set: HostSet<'attic'>;

/** The engine closes a finished connection only then. */
async function collectEngineGarbage() {
  const socketPath = new URL(set.hosts.attic.directAddress).pathname;
  const [response] = await once(get({ socketPath, path: '/debug/pprof/heap?gc=1' }), 'response');
  expect(response.resume().statusCode).toBe(200);
}

beforeAll(async () => {
  set = await startHosts(['attic'], { images: [IMAGE] });
});
afterAll(() => set?.stop());

it('receives the end of a tar that the engine still holds after the container has exited', async ({ signal }) => {
  const { attic } = set.hosts;
  const fill = ['dd', 'if=/dev/zero', 'of=/data/file', 'bs=1M', `count=${MEBIBYTES}`];
  await attic.docker('run', '--rm', '--network=none', '--volume=data:/data', IMAGE, ...fill);
  const host = { url: attic.getSettings('tls').host, certificates: attic.clientFolder };
  const client = openApiClient(host, { deadlineMs: 60_000, maxBytes: 64 * 1024 * 1024, maxSockets: 2 });
  const image = new HelperImage({ client, run, node: 'attic', configured: null });
  const transport = openHelperContainerTransport({
    helpers: new HelperContainers(client, image, '', () => false),
    client,
    image: await image.ensure(),
    ensureNodeImage: async () => null,
    stallMs: 60_000,
  });
  const location = { kind: 'volume', name: 'data', mountpoint: '', isAtMountpoint: true } as const;

  async function* readSlowly() {
    for await (const chunk of transport.read(location, { ...READ_ALL, signal })) {
      await collectEngineGarbage();
      yield chunk;
    }
  }

  expect((await fingerprintTar(readSlowly())).summary.sizeBytes).toBe(MEBIBYTES * 1024 * 1024);
});
