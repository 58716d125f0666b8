// conda-forge's Gitea, laid out like the official rootless image as far as apps/gitea relies on it: user 1000, BusyBox
// with bash, git and curl, two volumes, and an app.ini that is written from the GITEA__section__KEY variables.
import { findServerProgram } from '../../servers.ts';
import type { ImageRecipe } from './debian-image.ts';

/** The values of the official image that differ from Gitea's own defaults and matter to the app. */
const DEFAULT_CONFIG = `RUN_USER = git
[repository]
ROOT = /var/lib/gitea/git/repositories
[lfs]
PATH = /var/lib/gitea/git/lfs
[server]
APP_DATA_PATH = /var/lib/gitea
START_SSH_SERVER = true
SSH_DOMAIN = localhost
SSH_PORT = 2222
SSH_LISTEN_PORT = 2222
`;

// A repeated key overrides the earlier one, so the variables can be appended.
const ENTRYPOINT = String.raw`#!/bin/sh
set -eu
mkdir -p "$HOME" "$GITEA_CUSTOM" "$TMPDIR"
[ -f "$GITEA_APP_INI" ] || cp /etc/templates/app.ini "$GITEA_APP_INI"
env | sed -n 's/_0X2E_/./g; s/_0X2D_/-/g; s/^GITEA__\([^=]*\)__\([^=]*\)=/[\1]\n\2 = /p' |
  sed 's/^\[\]$/[DEFAULT]/' >>"$GITEA_APP_INI"
[ $# -gt 0 ] || set -- gitea web
exec "$@"
`;

export const GITEA_IMAGE: ImageRecipe = {
  tag: 'windlass-test-apps/gitea:1.25',
  packages: ['git', 'curl', 'bash'],
  user: { name: 'git', id: 1000, home: '/var/lib/gitea/git', folders: ['/var/lib/gitea', '/etc/gitea'] },
  files: {
    '/etc/templates/app.ini': DEFAULT_CONFIG,
    '/usr/local/bin/docker-entrypoint.sh': ENTRYPOINT,
    '/usr/local/bin/gitea': '#!/bin/sh\nexec /app/gitea/gitea --config "$GITEA_APP_INI" "$@"\n',
  },
  programs: { '/app/gitea/gitea': () => findServerProgram('gitea').path },
  instructions: [
    'ENV GITEA_WORK_DIR=/var/lib/gitea GITEA_CUSTOM=/var/lib/gitea/custom GITEA_APP_INI=/etc/gitea/app.ini',
    'ENV HOME=/var/lib/gitea/git TMPDIR=/tmp/gitea',
    'USER 1000:1000',
    'VOLUME ["/var/lib/gitea", "/etc/gitea"]',
    'WORKDIR /var/lib/gitea',
    'EXPOSE 2222 3000',
    'ENTRYPOINT ["docker-entrypoint.sh"]',
  ],
};
