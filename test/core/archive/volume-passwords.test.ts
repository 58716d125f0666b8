// A manifest has the options of a volume without their passwords, and no label or option that shows a secret.
import { expect, it } from 'vitest';
import { withoutPasswords, withoutSecrets } from '../../../src/core/archive/archived-volumes.ts';

it.each([
  [
    { type: 'cifs', device: '//nas/files', o: 'addr=nas,username=shop,password=a$b,,c,vers=3.0' },
    { type: 'cifs', device: '//nas/files', o: 'addr=nas,username=shop,password=,vers=3.0' },
  ],
  [
    { sshcmd: 'shop@nas:/files', password: 'abc' },
    { sshcmd: 'shop@nas:/files', password: '' },
  ],
  [
    { type: 'tmpfs', device: 'tmpfs', o: 'size=1m' },
    { type: 'tmpfs', device: 'tmpfs', o: 'size=1m' },
  ],
])('archives %j as %j', (options, archived) => {
  expect(withoutPasswords(options)).toEqual(archived);
});

const redact = (text: string): string => text.replaceAll('s3,cret', '***');

it.each([
  ['rclone', { url: 'https://shop:s3,cret@dav', vendor: 'other' }, { url: '', vendor: 'other' }],
  [
    'local',
    { type: 'cifs', device: '//nas/files', o: 'addr=nas,username=s3,cret,vers=3.0' },
    { type: 'cifs', device: '//nas/files', o: 'addr=nas' },
  ],
  [
    'local',
    { type: 'cifs', device: '//nas/files', o: 'addr=nas,password=abcd,vers=3.0' },
    { type: 'cifs', device: '//nas/files', o: 'addr=nas,password=,vers=3.0' },
  ],
])('archives the options of %s, %j, as %j', (driver, driverOpts, archived) => {
  expect(withoutSecrets({ driver, driverOpts, labels: {} }, true, redact).driverOpts).toEqual(archived);
  expect(withoutSecrets({ driver, driverOpts, labels: {} }, false, redact).driverOpts).toEqual(
    withoutPasswords(driverOpts),
  );
});
