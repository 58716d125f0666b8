// A file tree with every kind of entry, name and attribute that a backup must bring back.
import { file, folder, type TarEntrySpec } from './tar-builder.ts';

export const LONG_PATH = Array.from({ length: 6 }, (_, index) => `${index}${'long'.repeat(12)}`).join('/');

/** A POSIX ACL as the kernel keeps it: the owner rwx, user 999 r, group r, mask r, others nothing. */
export function buildAcl(): Buffer {
  const entries: readonly (readonly [number, number, number])[] = [
    [1, 7, 0xffffffff],
    [2, 4, 999],
    [4, 4, 0xffffffff],
    [16, 4, 0xffffffff],
    [32, 0, 0xffffffff],
  ];
  const bytes = Buffer.alloc(4 + 8 * entries.length);
  bytes.writeUInt32LE(2);
  for (const [index, [tag, permissions, id]] of entries.entries()) {
    bytes.writeUInt16LE(tag, 4 + index * 8);
    bytes.writeUInt16LE(permissions, 6 + index * 8);
    bytes.writeUInt32LE(id, 8 + index * 8);
  }
  return bytes;
}

export const ODD_TREE: readonly TarEntrySpec[] = [
  folder('./', { mode: 0o700, uid: 26, gid: 26 }),
  file('./-dash', 'd', { uid: 999, gid: 999, mode: 0o600 }),
  folder('./empty/', { mode: 0o1777, uid: 65534, gid: 65534 }),
  folder('./group/', { mode: 0o2750, uid: 999, gid: 26 }),
  file('./group/listed', 'acl', {
    uid: 999,
    gid: 26,
    mode: 0o740,
    pax: [['SCHILY.xattr.system.posix_acl_access', buildAcl()]],
  }),
  file('./new\nline', 'n', { uid: 999 }),
  file('./run', '#!/bin/sh\n', { mode: 0o6755, uid: 0, gid: 26 }),
  { path: './run-too', type: '1', link: './run', mode: 0o6755, gid: 26 },
  { path: './soft', type: '2', link: '/var/lib/elsewhere', mode: 0o777, uid: 999 },
  { path: './fifo', type: '6', mode: 0o600, uid: 999 },
  file('./tagged', 'x', {
    pax: [
      ['SCHILY.xattr.user.origin', 'here'],
      ['SCHILY.xattr.user.binary', Buffer.from([0, 1, 255])],
      ['SCHILY.xattr.security.capability', Buffer.from('0100000200200000000000000000000000000000', 'hex')],
      ['mtime', '1650000000.123456789'],
    ],
  }),
  file('./zero'),
  file('./ünï 日本', 'u', { uid: 65534, gid: 65534 }),
  { path: Buffer.from([0x2e, 0x2f, 0x6c, 0xe4, 0x74]), content: 'latin' },
  file(`./${LONG_PATH}`, 'deep', { uid: 26 }),
];
