// Classifies the volumes of an archive by where their data lies and whether a restore creates them.
import type { Manifest } from './manifest.ts';

type ManifestVolume = Manifest['volumes'][number];

export const isTmpfsVolume = (volume: Pick<ManifestVolume, 'driverOpts'>): boolean =>
  volume.driverOpts['type'] === 'tmpfs';

export const isStoredOutsideDocker = (volume: Pick<ManifestVolume, 'driver' | 'driverOpts'>): boolean =>
  volume.driver !== 'local' || volume.driverOpts['device'] !== undefined;

/**
 * Whether a restore starts all of the stack's services an extra time to rebuild data (the "first boot"). That boot
 * rebuilds each volume that the archive holds no data for.
 */
export const hasFullFirstBoot = ({ boot, bootServices }: Manifest): boolean => boot.kind === 'double' && !bootServices;

/**
 * Lists the volumes that a restore creates: those with archived data, and those that the services rebuild when the
 * restore first starts them. A rebuild must never write to the live volumes.
 */
export const listVolumesToCreate = (manifest: Manifest): readonly ManifestVolume[] =>
  manifest.volumes.filter(
    (volume) =>
      volume.payload !== null || (hasFullFirstBoot(manifest) && !volume.external && !isStoredOutsideDocker(volume)),
  );

const PASSWORD_KEY = /pass(?:word|wd|phrase)?2?$|secret|token/i;
/** CIFS doubles a comma in a password. */
const PASSWORD_OPTION = /(?<=(?:^|,)(?:pass|password2?|secret)=)(?:,,|[^,])+/g;

/**
 * Drops the passwords of a share or of a volume plugin, because a manifest may be stored in plaintext. A restore takes
 * the options of such a volume from the Compose file.
 */
export function withoutPasswords(options: ManifestVolume['driverOpts']): ManifestVolume['driverOpts'] {
  return Object.fromEntries(
    Object.entries(options).map(([key, value]) => [
      key,
      PASSWORD_KEY.test(key) ? '' : value.replace(PASSWORD_OPTION, ''),
    ]),
  );
}
