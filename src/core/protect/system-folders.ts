// Recognises the host paths that `windlass protect` never proposes for `archives.hostRoots`, because a restore would
// replace them.
import { isHostResource } from '../storage/location.ts';

const HOME = '/(?:root|(?:var/)?home/[^/]+|Users/[^/]+)';

/** What the host itself owns. It is no stack's data. */
const OF_THE_HOST = new RegExp(
  [
    '^/(?:etc|usr|usr/local|usr/share|var|var/lib|var/cache|var/spool|var/tmp|tmp|var/lib/docker/volumes)$',
    '^/(?:(?:usr/(?:local/)?)?(?:s?bin|lib(?:32|64|x32|exec)?|src$)|boot|efi|nix|snap|var/lock|tmp/\\.X11-unix)(?:/|$)',
    '^/usr/(?:local/)?share/(?:zoneinfo|fonts|ca-certificates)(?:/|$)',
    '^/etc/(?:TZ|hosts|hostname|resolv\\.conf|passwd|group|g?shadow|[a-z]+-release|ssl/certs|pki|ssh|systemd|docker/daemon\\.json)(?:/|$)',
    '^/var/lib/(?:docker(?:$|/(?:containers|overlay2|image|network|plugins|swarm))|containerd|containers(?:$|/storage)|kubelet|dpkg|apt|rpm|systemd|dbus|sudo)(?:/|$)',
    `^${HOME}/\\.(?:ssh|gnupg|aws|kube|docker/config\\.json|gitconfig|netrc|profile|bash\\w*|zsh\\w*)(?:/|$)`,
  ].join('|'),
);

/** Folders that may hold a stack's data, though only the host's owner can tell. */
const SHARED_WITH_THE_HOST = new RegExp(
  [
    '^/(?:etc|usr|dev|proc|sys|var/log|var/spool/cron|var/lib/(?:docker|containers))/',
    '^/(?:home|Users|opt|srv|mnt|media|var/(?:home|opt|local|mail|backups|snap))$',
    `^${HOME}(?:/\\.(?:docker|config|local|local/share|(?:local/bin|config/(?:systemd|sops))(?:/.*)?))?$`,
  ].join('|'),
);

export const belongsToHost = (path: string): boolean => isHostResource(path) || OF_THE_HOST.test(path);

export const isSystemFolder = (path: string): boolean => belongsToHost(path) || SHARED_WITH_THE_HOST.test(path);
