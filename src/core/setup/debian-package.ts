// The programs of the Debian package, which brings its own Node.js and restic. scripts/release/ puts them there.

export const PACKAGED_PROGRAMS = {
  windlass: '/usr/bin/windlass',
  node: '/usr/lib/windlass/runtime/node',
  restic: '/usr/lib/windlass/bin/restic',
} as const;
