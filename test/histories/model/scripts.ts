// The shell programs that run in the containers. A server answers questions on its standard input, which costs a small
// part of what `docker exec` does.
import type { Service } from './project.ts';

/** Prints the image's content, the mounted files, the environment and the command's argument. */
const SEE = `see() {
  echo "image $(cat /etc/version), $0"
  find -L /in /image -type f 2>/dev/null | sort | xargs -r grep -H ''
  env | grep -v '^HOSTNAME=' | sort
}`;

/** A killed server could not release a lock, so each takes it by force, and the one that loses it records that. */
const TAKE_LOCK = `me=$(cat /proc/sys/kernel/random/uuid)
echo $me >/data/lock
check_lock() { [ "$(cat /data/lock)" = $me ] || echo "$HOSTNAME" >>/data/lost-locks; }
trap 'check_lock; exit 0' TERM`;

/** A file in the data stands for damage on which the server cannot start. */
export const getDamageFile = (name: string): string => `/data/damage-${name}`;
const CRASH_ON_DAMAGE = `for file in ${getDamageFile('*')}; do [ ! -e $file ] || exit 1; done`;

const SERVE = `loaded=$(see)
while :; do if read -r question; then eval "$question"; else sleep 1; fi; done`;

export function getServiceScript({ isOneShot, storage, repairs }: Service): string {
  if (isOneShot) return `${SEE}\necho RUN; see`;
  const repair = repairs === null ? [] : [`rm -f ${getDamageFile(repairs)}`];
  return ["trap 'exit 0' TERM", SEE, ...(storage ? [...repair, CRASH_ON_DAMAGE, TAKE_LOCK] : []), SERVE].join('\n');
}

/** Prints the version of a job's service, as far as the job inherits it. */
export const VERSION = 'echo "image $(cat /etc/version /image/program 2>/dev/null | xargs), setting $SETTING"';

/** Each run adds a file to the log, whose time gives the order across nodes. */
export const getJobScript = (phase: string): string => `${VERSION} >$(mktemp /log/${phase}.XXXXXX)`;
