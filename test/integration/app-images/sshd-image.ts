// Debian's OpenSSH server. It keeps its host key in /data, and logs every connection to its standard error.
import type { ImageRecipe } from './debian-image.ts';

const ENTRYPOINT = `#!/bin/sh
set -eu
mkdir -p /run/sshd
[ -e /data/key ] || ssh-keygen -q -t ed25519 -N '' -f /data/key
exec /usr/sbin/sshd -D -e -f /dev/null -h /data/key -o LogLevel=VERBOSE "$@"
`;

export const SSHD_IMAGE: ImageRecipe = {
  tag: 'windlass-test-apps/sshd:9',
  packages: ['openssh-server'],
  user: { name: 'sshd', id: 100, home: '/run/sshd', folders: ['/data'] },
  files: { '/usr/local/bin/docker-entrypoint.sh': ENTRYPOINT },
  instructions: ['ENTRYPOINT ["docker-entrypoint.sh"]'],
};
