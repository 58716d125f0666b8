// Compares the archived version of a stack with the deployed one, which a partial restore runs on the archived data.

import type { Manifest } from '../../../core/archive/manifest.ts';
import { parseMajor, readTagMajor } from '../../../core/databases/upgrade.ts';
import { Fault, ignoreCodes } from '../../../core/fault.ts';
import type { Applied } from '../../../core/state/applied.ts';
import { followsFailedRelease } from '../../archive/unfinished-deploy.ts';
import type { OperationContext } from '../../context.ts';

type ServiceImage = Manifest['images'][number];

export const listDeployedImages = ({ desired, images, imageIds }: Applied): ServiceImage[] =>
  desired.services.map(({ name, image }) => ({
    service: name,
    reference: image,
    digest: images?.[name]?.digest ?? null,
    imageId: images?.[name]?.id || imageIds[name] || null,
  }));

const isSameImage = (a: ServiceImage, b: ServiceImage): boolean =>
  a.imageId !== null && b.imageId !== null ? a.imageId === b.imageId : a.reference === b.reference;

/** Returns false in doubt, for example if git no longer has the archived commit. */
export async function isDeployedVersion(ctx: OperationContext, applied: Applied, manifest: Manifest): Promise<boolean> {
  if (manifest.revision === null || followsFailedRelease(ctx.deps, manifest)) return false;
  const hasSameImages = listDeployedImages(applied).every((deployed) =>
    manifest.images.some((archived) => archived.service === deployed.service && isSameImage(archived, deployed)),
  );
  return (
    hasSameImages && (await ctx.versions.compare(applied.stack, manifest.revision.commit, applied.revision)) === 'same'
  );
}

/** Throws USAGE if one of the services is a database server that had another major version in the archive. */
export async function assertSameMajors(
  ctx: OperationContext,
  applied: Applied,
  manifest: Manifest,
  services: readonly string[],
  alternative: string,
  signal: AbortSignal,
): Promise<void> {
  for (const deployed of listDeployedImages(applied).filter(({ service }) => services.includes(service))) {
    const { service } = deployed;
    const archived = manifest.images.find((image) => image.service === service);
    if (!archived || isSameImage(archived, deployed)) continue;
    const dumped = manifest.databases?.find((database) => database.service === service);
    const from = dumped ? readFirstNumber(dumped.version) : await readServerMajor(ctx, archived, signal);
    const to = await readServerMajor(ctx, deployed, signal);
    if (from !== null && to !== null && from !== to)
      throw new Fault(
        'USAGE',
        `cannot restore database ${service}: the archive is of its major version ${from}, but ${to} is deployed; choose an archive of version ${to}, or ${alternative}`,
        { data: { service, from, to } },
      );
  }
}

/** A Debian package's version may begin with an epoch, such as `1:`. */
function readFirstNumber(version: string | undefined): number | null {
  const [, major] = /^(?:\d+:)?(\d+)/.exec(version ?? '') ?? [];
  return major === undefined ? null : Number(major);
}

/** Returns null for an image that is no known database server, or that does not tell its version. */
async function readServerMajor(
  { deps }: OperationContext,
  { imageId, reference }: ServiceImage,
  signal: AbortSignal,
): Promise<number | null> {
  const ignoreMissing = ignoreCodes('IMAGE_MISSING', 'NOT_FOUND');
  const defaults = imageId === null ? null : await deps.engine.readImageDefaults(imageId, signal).catch(ignoreMissing);
  const variables = defaults?.environment ?? {};
  return (
    parseMajor(variables['PG_MAJOR']) ??
    readFirstNumber(variables['MARIADB_VERSION'] ?? variables['MYSQL_VERSION'] ?? variables['MONGO_VERSION']) ??
    readTagMajor(reference) ??
    readFirstNumber(/(?:^|\/)(?:mariadb|mysql|mongo):([^/]+)$/.exec(reference)?.[1])
  );
}
