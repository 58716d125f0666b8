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

type VolumeSettings = Pick<ManifestVolume, 'driver' | 'driverOpts' | 'labels'>;

const MANAGED_LABEL = /^(?:com\.docker|dev\.windlass)\./;
const LOCATING_OPTION = /^(?:addr=|r?bind$)/;

/**
 * Drops the labels and options that show a secret under any name. If the Compose file defines the volume, a restore takes
 * the options from there, and needs from the manifest only where the data of the `local` driver lies. It creates any
 * other volume with the archived options, so those lose only their passwords.
 */
export function withoutSecrets(
  volume: VolumeSettings,
  isDefined: boolean,
  redact: (text: string) => string,
): VolumeSettings {
  const { driver, driverOpts, labels } = volume;
  const showsSecret = (text: string): boolean => redact(text) !== text;
  const cleanOption = (value: string, key: string): string => {
    if (!isDefined || !isStoredOutsideDocker(volume) || !showsSecret(value)) return value;
    if (driver !== 'local') return '';
    return key === 'o'
      ? value
          .split(',')
          .filter((option) => LOCATING_OPTION.test(option))
          .join(',')
      : value;
  };
  // The passwords go first, so that the other options of a share stay if they hold no secret.
  const options = Object.entries(withoutPasswords(driverOpts)).map(([key, value]) => [key, cleanOption(value, key)]);
  const kept = Object.entries(labels).filter(
    ([key, value]) => MANAGED_LABEL.test(key) || !showsSecret(`${key}=${value}`),
  );
  return { driver, driverOpts: Object.fromEntries(options), labels: Object.fromEntries(kept) };
}
