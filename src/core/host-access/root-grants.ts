// Warns of the grants that are known to amount to root on the host.
import { isStrictlyWithin, isWithin } from '../paths.ts';
import type { Diagnostic } from '../spec/diagnostic.ts';
import { formatGrant, type Grant, parseGrants } from './grants.ts';
import { ENGINE_SOCKET } from './host-access.ts';
import type { HostAccessPolicy } from './policy.ts';

/** These hold root's sockets or credentials, so a read-only mount is enough. */
const SECRET_PATHS =
  `/run/docker.sock /run/docker /run/containerd /run/podman /run/systemd/private /run/dbus /run/libvirt
  /var/lib/docker /var/lib/containerd /root/.ssh /root/.docker /etc/shadow /etc/ssh /proc/1`.split(/\s+/);
/** The host runs or obeys what is written here. */
const SYSTEM_PATHS =
  '/etc /usr /bin /sbin /lib /lib64 /boot /root /proc /sys /run/systemd /run/udev /var/spool/cron'.split(' ');
const TIME_ZONE = /^\/etc\/(?:localtime|timezone)$/;
const HOME = /^\/home(?:\/[^/]+(?:\/\.ssh(?:\/.*)?)?)?$/;
const DISK_OR_MEMORY =
  /^\/dev(?:$|\/(?:k?mem$|port$|root$|(?:s|h|v|xv)d[a-z]|nvme|mmcblk|md|dm-|loop|mapper|disk|block|zfs))/;
const ROOT_CAPABILITY = /^(?:ALL|SYS_(?:ADMIN|MODULE|RAWIO|BOOT)|DAC_READ_SEARCH|BPF|MAC_(?:ADMIN|OVERRIDE))$/;

export function warnAboutRootGrants({
  hostAccess: policy,
  stateDir,
}: {
  readonly hostAccess?: HostAccessPolicy;
  readonly stateDir: string;
}): readonly Diagnostic[] {
  const grants = Object.entries(policy?.grants ?? {}).flatMap(([stack, written]) =>
    parseGrants(written).map((grant) => ({ ...grant, stack })),
  );
  return grants.flatMap((grant): Diagnostic[] => {
    const reason = findRootReason(grant, grants, [stateDir, ...(policy?.controllerPaths ?? [])]);
    if (reason === null) return [];
    const summary = `granting ${formatGrant(grant)} to ${grant.stack} amounts to root: ${reason}`;
    const help = 'narrow the grant in windlass.yaml; if the stack needs it, move the stack to `hostAccess.allow`';
    return [{ severity: 'warning', code: 'HOST_GRANT_IS_ROOT', summary, help }];
  });
}

function findRootReason(
  { kind, name, mode }: Grant,
  all: readonly Grant[],
  controllerPaths: readonly string[],
): string | null {
  if (kind === 'capabilities') return ROOT_CAPABILITY.test(name) ? 'it lets a process leave its container' : null;
  if (kind === 'namespaces') return name === 'pid' ? "it reaches the host's processes" : null;
  if (DISK_OR_MEMORY.test(name)) return "it opens the host's disks or memory";
  if (kind !== 'paths') return null;
  const toReal = (path: string): string => path.replace(/^\/var\/run(?=\/|$)/, '/run');
  const overlaps = (other: string): boolean =>
    name === '/' || isWithin(toReal(name), toReal(other)) || isWithin(toReal(other), toReal(name));
  if (ENGINE_SOCKET.test(name)) return 'it controls the engine, even if it is read-only';
  if (SECRET_PATHS.some(overlaps) || HOME.test(name)) return "it holds sockets or credentials of the host's users";
  if (controllerPaths.some(overlaps)) return 'it holds files of the controller';
  if (mode.includes('w') && SYSTEM_PATHS.some(overlaps) && !TIME_ZONE.test(name))
    return 'the host runs or obeys files there';
  const outer = all.find(
    (other) => other.kind === 'paths' && other.mode.includes('w') && isStrictlyWithin(name, other.name),
  );
  return outer ? `a container that writes to ${outer.name} can replace it with a link to any path` : null;
}
