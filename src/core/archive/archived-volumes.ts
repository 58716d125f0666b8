// Classifies the volumes of an archive by where their data lies and whether a restore creates them.
import type { Manifest } from './manifest.ts';

type ManifestVolume = Manifest['volumes'][number];

export const isTmpfsVolume = (volume: Pick<ManifestVolume, 'driverOpts'>): boolean =>
  volume.driverOpts['type'] === 'tmpfs';

export const isStoredOutsideDocker = (volume: Pick<ManifestVolume, 'driver' | 'driverOpts'>): boolean =>
  volume.driver !== 'local' || volume.driverOpts['device'] !== undefined;

/** Whether a restore first boots every service, which rebuilds each volume that the archive holds no data for. */
export const hasFullFirstBoot = ({ boot, bootServices }: Manifest): boolean => boot.kind === 'double' && !bootServices;

/** A restore creates the archived volumes and those that a first boot rebuilds, which must never be the live ones. */
export const listVolumesToCreate = (manifest: Manifest): readonly ManifestVolume[] =>
  manifest.volumes.filter(
    (volume) =>
      volume.payload !== null || (hasFullFirstBoot(manifest) && !volume.external && !isStoredOutsideDocker(volume)),
  );
