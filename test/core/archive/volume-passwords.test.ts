// A manifest has the options of a volume without their passwords.
import { expect, it } from 'vitest';
import { withoutPasswords } from '../../../src/core/archive/archived-volumes.ts';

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
