#!/bin/bash
# Process 1 of a systemd host: assembles its root file system, and becomes systemd.
# Usage: boot.sh BASE FOLDER [SOURCE TARGET]..., inside new network, mount, PID, IPC, UTS and cgroup namespaces.
set -euo pipefail
[ $$ -eq 1 ]
base=$1 folder=$2
shift 2

mkdir -p "$folder"/{root,work}
mount -t overlay overlay -o "lowerdir=$base,upperdir=$folder/upper,workdir=$folder/work" "$folder/root"
cd "$folder/root"
# An engine cannot keep its layers on an overlay.
for path in var/lib home srv; do
  [ -d "$folder/${path##*/}" ] || cp -a "$base/$path" "$folder/"
  mount --bind "$folder/${path##*/}" "$path"
done
while [ $# -gt 0 ]; do
  mkdir -p ".$2"
  mount --bind -o ro "$1" ".$2"
  shift 2
done

# These units would change the shared kernel, or use the network.
for unit in systemd-{sysctl,binfmt,modules-load,pstore,random-seed,firstboot}.service proc-sys-fs-binfmt_misc.automount \
  sys-kernel-{config,debug,tracing}.mount dev-hugepages.mount {console-getty,getty@,modprobe@}.service getty.target \
  {apt-daily,apt-daily-upgrade,fstrim}.timer; do
  ln -sfn /dev/null "etc/systemd/system/$unit"
done

# Of the kernel's settings, only those of the host's own network can be written.
mount -t proc proc proc
mount --bind proc/sys/net proc/sys/net
mount --rbind proc/sys proc/sys
mount -o remount,bind,ro "$PWD/proc/sys"
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
mkdir -p dev/{pts,shm,net,.nest/proc,.nest/sys} .old
# A user namespace may mount these two only if an uncovered one exists.
chmod 700 dev/.nest
mount -t proc proc dev/.nest/proc
mount -t sysfs sysfs dev/.nest/sys
cp -a /dev/{null,zero,full,random,urandom,tty,fuse} dev/
cp -a /dev/net/tun dev/net/
chmod 666 dev/{fuse,net/tun}
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
mount -t tmpfs -o mode=755 tmpfs run
pivot_root . .old
hash -r
umount --lazy /.old
mount --make-rshared /
exec env -i container=other setpriv --pdeathsig keep --bounding-set -sys_module,-sys_time,-sys_rawio /usr/lib/systemd/systemd
