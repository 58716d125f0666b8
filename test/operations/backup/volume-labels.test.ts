// A manifest may be stored in plaintext, so it has no label of a volume that shows a secret.
import { expect, it, onTestFinished } from 'vitest';
import { Redactor } from '../../../src/adapters/process/redact.ts';
import type { ParsedArchive } from '../../../src/core/archive/manifest.ts';
import type { Request } from '../../../src/core/spec/kinds/request.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { executeRequestOperation, planRequestOperation } from '../../../src/operations/requests/request-operation.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

const TOKEN = 'Zq7-upload-token';

it('leaves such a label out of the manifest, and a restore brings it back', async () => {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const { sim } = world;
  sim.source.push({
    'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nvars: { UPLOAD_TOKEN: ${TOKEN} }\n`,
    'stacks/shop/compose.yaml': `services: { web: { image: windlass-test/busybox:1, volumes: ["data:/data"] } }
volumes: { data: { labels: { team: sales, upload: "https://$UPLOAD_TOKEN@example.org" } } }
`,
  });
  await sim.apply();
  world.data.set('shop_data', 'rows');
  const redactor = new Redactor();
  const ctx = new OperationContext({
    ...world.ctx.deps,
    hide: (text) => redactor.add(text),
    redact: (text) => redactor.redact(text),
  });
  const { archive } = await sim.run(backup(ctx, 'shop', { signal: never }));
  const { manifest } = (await new ArchiveCatalog(ctx.deps).show(archive)).read as ParsedArchive;
  expect(manifest.volumes[0]?.labels).toMatchObject({ team: 'sales', 'com.docker.compose.volume': 'data' });
  expect(JSON.stringify(manifest.volumes)).not.toContain(TOKEN);

  await sim.run(uninstall(ctx, ctx.deps.store.applied('shop')!, 'test', never));
  sim.world.engine.volumes.delete('shop_data');
  const planned = await sim.run(
    planRequestOperation(ctx, { kind: 'Restore', stack: 'shop', archive } as Request, never),
  );
  if (planned.kind === 'wait') throw new Error(planned.why);
  await sim.run(executeRequestOperation(ctx, 'r1', planned.work, { signal: never }));
  expect(sim.world.engine.volumes.get('shop_data')?.labels['upload']).toBe(`https://${TOKEN}@example.org`);
});
