// Recognises the file systems whose data is on another machine.

/** The magic numbers of NFS, CIFS, SMB2, FUSE, Ceph and 9P. */
const NETWORK_FILE_SYSTEMS: ReadonlySet<number> = new Set([
  0x6969, 0xff534d42, 0xfe534d42, 0x65735546, 0x00c36400, 0x01021997,
]);

/** `type` is that of `statfs`, which may be negative. */
export const isNetworkFileSystemType = (type: number): boolean => NETWORK_FILE_SYSTEMS.has(type >>> 0);
