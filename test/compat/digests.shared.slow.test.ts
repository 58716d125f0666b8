// Digests that outlive an upgrade: saved plans, holds, container labels and approved requests all name them.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { DirStore } from '../../src/adapters/archive/directory/dir-store.ts';
import { readBundledApps } from '../../src/bootstrap/package-files.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { computeRestoreDigest, planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { RestoreWorld } from '../sim/restore-world.ts';
import {
  computeArchiveDigest,
  computeDeployDigests,
  FIRST_FLEET,
  type Restore,
  SECOND_FLEET,
} from './digest-inputs.ts';
import {
  EIGHTH_RELEASE,
  FIFTH_RELEASE,
  FIRST_RELEASE,
  FOURTH_RELEASE,
  Installation,
  LATER_RELEASES,
  NINTH_RELEASE,
  SEVENTH_RELEASE,
  SIXTH_RELEASE,
} from './release.ts';

const CURRENT = {
  DirStore,
  OperationContext,
  RestoreWorld,
  computeRestoreDigest,
  planRestore,
  readBundledApps,
  windlass,
};

const firstRestores = Object.entries<string>(FIRST_RELEASE.readJson('digests.json').restore).map(
  ([target, digest]) => ({
    stack: 'pin-shop',
    target,
    archive: FIRST_RELEASE.readGolden('request').output.claimed.request.archive,
    digest,
  }),
);

describe.each([
  { release: FIRST_RELEASE, fleet: FIRST_FLEET, restores: firstRestores },
  ...LATER_RELEASES.map((release) => ({
    release,
    fleet: SECOND_FLEET,
    restores: release.readJson('digests.json').restores,
  })),
])('release $release.name', ({ release, fleet, restores }) => {
  let installation: Installation;
  beforeAll(async () => {
    installation = await Installation.unpack(release);
  });
  afterAll(() => installation[Symbol.asyncDispose]());

  it('has the same source, desired and plan digests', async () => {
    expect(await computeDeployDigests(CURRENT, fleet)).toEqual(release.readJson('digests.json').deploy);
  });

  it.each<Restore & { digest: string }>(restores)(
    'has the same digest for a restore of $stack as $target',
    async ({ digest, ...request }) => {
      expect(await computeArchiveDigest(CURRENT, installation.pathOf('state/archives'), request)).toBe(digest);
    },
  );
});

it('has the digests of the releases since 8752a3cb for new stacks, which get the corrected templates of the bundled apps', async () => {
  const digests = await computeDeployDigests(CURRENT, SECOND_FLEET, (bundled) => bundled);
  for (const release of [FOURTH_RELEASE, FIFTH_RELEASE, SIXTH_RELEASE, SEVENTH_RELEASE, EIGHTH_RELEASE, NINTH_RELEASE])
    expect(digests).toEqual(release.readJson('digests.json').correctedDeploy);
});
