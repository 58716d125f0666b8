#!/bin/bash
# Process 1 of a test host: switches to the host's own root file system, then runs sshd and dockerd.
# Usage: boot.sh DISK CONFIG NAME SSHD [NEWEST_ENGINE], inside new network, mount, PID, IPC and UTS namespaces.
set -euo pipefail
disk=$1 config=$2 name=$3 sshd=$4 engine=${5:-}

share() {
  mkdir -p "$disk$2"
  mount --bind -o ro "$1" "$disk$2"
}

mount --bind "$disk" "$disk"
cd "$disk"
mkdir -p dev proc sys run root old-root var/lib/engine-socket
mkdir -p -m 1777 tmp var/tmp
ln -sfn /run var/run

# Only programs come from the machine, so no other path of the controller exists here.
for path in /usr /bin /sbin /lib /lib64; do
  if [ -L "$path" ]; then ln -sfn "$(readlink "$path")" ".$path"; elif [ -d "$path" ]; then share "$path" "$path"; fi
done
share /etc/alternatives /etc/alternatives
share "$config" /etc/host
case $sshd in /usr/*) ;; *) share "${sshd%/*/*}" "${sshd%/*/*}" ;; esac
if [ -n "$engine" ]; then
  share "$engine" "$engine"
  PATH=$engine/usr/sbin:$engine/usr/bin:$PATH
fi
compose=$(readlink -e /usr/local/lib/docker/cli-plugins/docker-compose || true)
case $compose in '' | /usr/*) ;; *) share "${compose%/*}" "${compose%/*}" ;; esac
for file in ld.so.cache os-release protocols; do [ ! -e "/etc/$file" ] || cp -L "/etc/$file" etc/; done
printf 'root:*:0:0::/root:/bin/sh\nsshd:*:100:65534::/run/sshd:/bin/false\n' >etc/passwd
printf 'root:x:0:\ndocker:x:999:\nnogroup:x:65534:\n' >etc/group
printf '127.0.0.1 localhost %s\n' "$name" >etc/hosts
: >etc/resolv.conf

mount -t proc proc proc
mount -t sysfs sysfs sys
mount --rbind /sys/fs/cgroup sys/fs/cgroup
mount --rbind /dev dev
mount -t tmpfs tmpfs dev/shm
mount -t tmpfs -o mode=755 tmpfs run
pivot_root . old-root
cd /
umount --lazy /old-root
mount --make-rshared /
printf '%s' "$name" >/proc/sys/kernel/hostname

ip link set lo up
# The starting process adds the interface once it knows this namespace.
until ip -4 address show eth0 up 2>/dev/null | grep -q inet; do sleep 0.02; done

mkdir /run/sshd
"$sshd" -D -e -f /etc/host/sshd_config &
PATH=/etc/host/bin:$PATH dockerd --config-file /etc/host/daemon.json ${engine:+--feature containerd-snapshotter=true} &
# While it waits, bash also reaps the orphans of this PID namespace.
wait
