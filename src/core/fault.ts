// Fault, the error for failures of the engine, git, disk or vault, and the retry class and help of each code.

/**
 * How a failure is retried: `retry` automatically with backoff, `wait` when a dependency changes, and `manual` only
 * after the operator acts.
 */
export type RetryClass = 'retry' | 'wait' | 'manual';

interface FaultDefinition {
  readonly retry: RetryClass;
  readonly help: string;
}

export const FAULTS = {
  ENGINE_UNREACHABLE: {
    retry: 'retry',
    help: 'check that the Docker engine is running and that you may open its socket; `windlass doctor` tests both',
  },
  NODE_UNKNOWN: {
    retry: 'retry',
    help: "add the node to `nodes` in the controller's windlass.yaml and restart it, or correct the stack's `node`",
  },
  ENGINE_CHANGED: {
    retry: 'manual',
    help: "check the node's address, DOCKER_HOST and the Docker context; if the engine was replaced, run `windlass nodes accept NODE`",
  },
  ENGINE_DUPLICATE: {
    retry: 'manual',
    help: 'give each engine one name in `nodes`; for cloned machines with equal engine IDs, run `windlass nodes accept NODE`',
  },
  ENGINE_UNSUPPORTED: {
    retry: 'manual',
    help: "point the node's address, or DOCKER_HOST, to a Docker Engine; Windlass changes nothing on this one",
  },
  ENGINE_REFUSED: { retry: 'retry', help: "see the Docker engine's error above; the stack is retried automatically" },
  ENGINE_TOO_OLD: { retry: 'manual', help: 'upgrade the Docker engine, or remove the unsupported option' },
  ENGINE_TIMEOUT: { retry: 'retry', help: 'the Docker engine timed out; check its load and logs' },
  SWARM_NOT_MANAGER: {
    retry: 'retry',
    help: "set the stack's `node` to a Swarm manager, or run `docker swarm init` on this one; for a single host, remove `runtime: swarm`",
  },
  SWARM_UNAVAILABLE: {
    retry: 'retry',
    help: 'check the managers with `docker node ls`, and bring more than half of them online; running tasks are not affected',
  },
  SWARM_CHANGED: {
    retry: 'manual',
    help: "check the node's `host` and `managers`; if the Swarm was recreated, run `windlass nodes accept NODE`",
  },
  COMPOSE_MISSING: {
    retry: 'manual',
    help: "install Compose 2.40 or newer: on Ubuntu `docker-compose-v2`, elsewhere Docker's `docker-compose-plugin`; on Debian, first run `sudo dpkg --remove docker-compose docker-buildx`",
  },
  COMPOSE_INVALID: {
    retry: 'manual',
    help: 'correct the Compose file; `docker compose config` in its folder shows the same message',
  },
  COMPOSE_FAILED: {
    retry: 'retry',
    help: 'remove the cause that Compose names; Windlass observes the engine again before it retries',
  },
  STILL_DIFFERS: {
    retry: 'retry',
    help: 'check whether another Compose project, an auto-updater or a user is reverting the change; the deploy is retried automatically',
  },
  IMAGE_MISSING: { retry: 'retry', help: 'push or load the image, or correct its name' },
  IMAGE_PULL_FAILED: { retry: 'retry', help: 'remove the cause that the message of the engine or the registry gives' },
  IMAGE_REPLACED: {
    retry: 'manual',
    help: 'to keep the image that was started, commit it; to go back to the deployed one, run `windlass reconcile STACK --accept-loss`',
  },
  IMAGE_ROLLED_BACK: {
    retry: 'manual',
    help: 'push a fixed image, or run `windlass resume STACK` to try this one again',
  },
  BUILD_FAILED: { retry: 'retry', help: 'remove the cause that the output of the build names' },
  PORT_TAKEN: { retry: 'retry', help: 'free the port or publish another one' },
  NAME_TAKEN: { retry: 'retry', help: 'change or remove `container_name` in one of the services' },
  VOLUME_CHANGED: {
    retry: 'manual',
    help: 'the definition of a volume with data changed; give the new volume another name, or move the data with a request',
  },
  FILE_IN_THE_WAY: {
    retry: 'retry',
    help: 'choose a version with `windlass resolve STACK [FILE...] --keep service|git`; a copy of the changed file is saved either way',
  },
  FILE_REWRITTEN: {
    retry: 'manual',
    help: 'set `x-windlass: { onFileChange: ignore }` on the service, or make it write elsewhere',
  },
  DATA_DELETED: {
    retry: 'manual',
    help: "Swarm deletes a task's anonymous volumes with it. Copy what you need out of the task, and repeat the command with `--without-data`; then mount a named volume there, or set `onDataLeft: allow`",
  },
  DATA_LEFT_BEHIND: {
    retry: 'manual',
    help: 'if a commit leaves the data behind, revert it, or stop the stack and then move the data; if the data has vanished, restore it or acknowledge the loss',
  },
  DATA_IN_CONTAINER: {
    retry: 'manual',
    help: 'a new container would not have the database or the uploads. Copy the data out with `docker cp` and mount the copy, or list its path in `x-windlass.disposable` of the service; `--without-data` accepts the loss once',
  },
  BACKUP_INCOMPLETE: {
    retry: 'manual',
    help: 'the backup before the update lacks data that the update can change. Run `windlass protect` and commit its changes, or add the data to `backup.volumes.exclude`; `--accept-loss` updates without that backup',
  },
  DATABASE_IN_USE: {
    retry: 'manual',
    help: 'two servers on the same files destroy the database. Give the service a volume or folder of its own, or stop the other server first; if the service is no server, mount the files read-only or use `--accept-loss`',
  },
  DATA_IN_ARCHIVE: {
    retry: 'manual',
    help: 'bring the data back with `windlass bootstrap` or `windlass request recover`; `--without-data` installs the stack empty',
  },
  DATA_MAY_BE_IN_ARCHIVE: {
    retry: 'retry',
    help: 'make the main archive store readable, and the install is tried again by itself; if the stack is new, `--without-data` installs it at once',
  },
  VALUE_LOST: {
    retry: 'manual',
    help: 'set the variable again, or put the values back into the env file; `--accept-loss` deploys without them',
  },
  SECRET_INCOMPLETE: {
    retry: 'manual',
    help: 'set the variable, or keep a `$` in the secret with single quotes in an env file or with `$$`; `--accept-loss` deploys the secret as it is',
  },
  SECRET_NOT_OPENED: {
    retry: 'manual',
    help: 'make the reference the whole value of a variable in `vars` of stack.yaml; `--accept-loss` deploys it as text',
  },
  SECRET_IN_NAME: {
    retry: 'manual',
    help: 'use a variable that is no secret in the name or mount path; `--accept-loss` deploys it, and archives then have the secret in clear',
  },
  DATA_NOT_ADOPTED: {
    retry: 'manual',
    help: 'to use data where it is, make the old checkout the overlay, or mount it by its absolute path; to move it, run `docker compose stop` in the old folder first; to start without it, run `docker compose down` there. For lost settings, run `windlass stack save-values STACK` or `windlass apply STACK --accept-loss`',
  },
  HOST_FILE_UNREADABLE: { retry: 'retry', help: 'check that the user who runs Windlass may read the path' },
  DISK_TIMEOUT: {
    retry: 'retry',
    help: 'check the disk or network share that holds the path; Windlass reads it again when it answers',
  },
  NOT_PREVIEWED: { retry: 'manual', help: 'review the change itself; its plan is known only after the merge' },
  HOST_FILE_REFUSED: {
    retry: 'manual',
    help: 'use a regular file in the overlay, or add its directory to `envFileDirectories` in windlass.yaml',
  },
  OVERLAY_UNAVAILABLE: {
    retry: 'retry',
    help: 'mount the disk, put the path back, or correct `--overlay`; to start without the data, create the directory with a .keep file in it',
  },
  HOST_ACCESS_REFUSED: {
    retry: 'retry',
    help: "change the stack, or add it to `hostAccess.allow` in the controller's windlass.yaml",
  },
  MOUNT_NOT_ON_NODE: {
    retry: 'retry',
    help: 'copy it to that path on the node, or create an empty folder there to start without it; or commit it, encrypted with SOPS if it is secret',
  },
  OVERLAY_CONFLICT: {
    retry: 'manual',
    help: 'stop the stack, keep the data in one of the two locations and move the other away; or correct `--overlay`',
  },
  SWARM_FILE_MISSING: {
    retry: 'retry',
    help: 'create it with `docker config create` or `docker secret create`, or declare its content instead of `external: true`',
  },
  NETWORK_CONFLICT: { retry: 'manual', help: 'remove the manually created network, or declare it as external' },
  NETWORK_IN_USE: {
    retry: 'manual',
    help: 'revert the change, or give the changed network a new `name` in every stack that uses it, in one commit; for a container that Windlass does not manage, run `docker network disconnect NETWORK CONTAINER`',
  },
  RUNTIME_CHANGED: {
    retry: 'manual',
    help: 'revert `runtime`, or run `windlass prune STACK`, which keeps the volumes; the next deploy then uses the new runtime',
  },
  NODE_CHANGED: {
    retry: 'manual',
    help: 'revert the change, or bring the data along with `windlass request move STACK --node NODE --reason TEXT`. `windlass apply STACK --without-data` starts empty and keeps the old data',
  },
  APP_OUTDATED: {
    retry: 'manual',
    help: "write a current `version` in the stack's file, because the app's default is outdated",
  },
  STACK_RENAMED: {
    retry: 'manual',
    help: 'to keep the data, set `name` in stack.yaml to the old name, and keep the old folder if data is mounted from it. If this really is a new stack, run `windlass prune OLD_NAME`: the old data is kept, and the new stack starts without it',
  },
  PROJECT_CONFLICT: {
    retry: 'manual',
    help: 'set `adopt: true` on the stack to take over the project, or rename the stack',
  },
  SERVICE_UNHEALTHY: {
    retry: 'retry',
    help: "read the health check's output in `windlass get STACK`, then the service's logs",
  },
  ANSWER_FAILED: {
    retry: 'retry',
    help: "the service runs, but no longer serves its page; check the service's logs, or change `ask` in stack.yaml if the new answer is right",
  },
  SERVICE_CRASHED: { retry: 'retry', help: "check the service's logs" },
  ONE_SHOT_FAILED: { retry: 'retry', help: "check the one-shot service's logs" },
  UPDATE_ROLLED_BACK: {
    retry: 'manual',
    help: 'Swarm rolled the update back, and it is not retried; push a fix, or run `windlass apply STACK` to try again',
  },
  UPDATE_PAUSED: {
    retry: 'manual',
    help: 'Swarm paused the update, and the controller continues it up to `oneShotAttempts` times if the new tasks stay up; otherwise push a fix, run `windlass rollback STACK`, or run `windlass apply STACK` to continue it',
  },
  SETTLE_TIMEOUT: {
    retry: 'retry',
    help: 'the stack did not become stable within its `timeout`; check the logs of the services listed above',
  },
  DEPENDENCY_NOT_READY: { retry: 'wait', help: 'the stack is reconciled automatically once its dependency is ready' },
  DNS_FAILED: { retry: 'retry', help: "check the DNS servers of the controller's host" },
  GIT_UNREACHABLE: { retry: 'retry', help: 'remove the cause that the message gives, and try again' },
  GIT_AUTH: {
    retry: 'manual',
    help: 'correct the credentials of the source; in its checkout, `sudo windlass setup` asks for a new token or key',
  },
  SUBMODULE_PENDING: { retry: 'retry', help: 'wait: the stack is deployed on the poll after the fetch' },
  SUBMODULE_UNAVAILABLE: {
    retry: 'retry',
    help: 'check that the pinned commit is pushed, and the credential in `sources[].submodules`',
  },
  GIT_REF_MISSING: { retry: 'manual', help: 'create the branch or correct `ref`' },
  GIT_OBJECT_MISSING: { retry: 'retry', help: 'the repository lacks an object; fetch again or repair the repository' },
  GIT_TOO_LARGE: { retry: 'manual', help: 'reduce the size to below the limit given above' },
  GIT_REFUSED: {
    retry: 'manual',
    help: 'the repository contains something that Windlass does not support; fix the item named above',
  },
  API_UNREACHABLE: {
    retry: 'retry',
    help: 'check that the controller runs and listens at the address of --server; for a private certificate authority, pass --ca-file',
  },
  API_BAD_RESPONSE: {
    retry: 'manual',
    help: "give --server the address at which the controller's dashboard opens, including the scheme and any path of a reverse proxy",
  },
  FORGE_UNREACHABLE: {
    retry: 'retry',
    help: "check the forge's address, its certificate and the network; deploys do not wait for the forge",
  },
  FORGE_RATE_LIMITED: {
    retry: 'retry',
    help: 'wait until the limit resets; if this happens often, give Windlass a forge user of its own',
  },
  FORGE_DENIED: {
    retry: 'manual',
    help: "replace the token, or grant it the access named above; docs/reference/pull-requests.md lists each forge's scopes",
  },
  FORGE_REFUSED: {
    retry: 'manual',
    help: "see the forge's error above, and check `kind`, `url` and `repository` in the source's `forge` settings",
  },
  NOT_VERIFIED: {
    retry: 'manual',
    help: 'sign the commit with a key that may deploy. For an older commit under `trust.deploy: all`, review it, push a signed commit on top and run `windlass trust accept TIP`. The last verified commit keeps running',
  },
  HISTORY_REWRITTEN: { retry: 'manual', help: 'check who rewrote the branch, then run `windlass trust accept TIP`' },
  COMMIT_NOT_PUSHED: {
    retry: 'manual',
    help: 'push the commit from the checkout that you applied; if you have rebased or squashed it since, run `windlass trust accept TIP`',
  },
  TREE_REFUSED: { retry: 'manual', help: 'rename or remove the file named above' },
  FILES_FAILED: { retry: 'retry', help: 'check free space and permissions of the state directory' },
  HELPER_IMAGE_UNAVAILABLE: {
    retry: 'retry',
    help: 'pull an image with GNU tar, coreutils and findutils on the node, such as debian:stable-slim, and name it in `nodes.NAME.helperImage` in windlass.yaml',
  },
  PATH_NOT_DURABLE: {
    retry: 'manual',
    help: 'choose a path on a disk; in a container, use the state directory or mount a host folder (`-v DIR:DIR`), and first copy out what is already there',
  },
  PATH_NOT_SHARED: {
    retry: 'manual',
    help: 'bind-mount a host directory at the same path in the container (`-v DIR:DIR`) and name it with --state or --overlay; if the current directory holds data, copy it there before you remove the container',
  },
  STATE_CORRUPT: {
    retry: 'manual',
    help: 'restore that file from a backup, or move it away with its -wal and -shm files to start afresh; never restore an older ledger.db. Keep the rest of the state directory: it holds the vault, archives and mounted folders',
  },
  STATE_TOO_NEW: { retry: 'manual', help: 'the state directory was written by a newer Windlass; use that version' },
  CONTROLLER_VERSION: {
    retry: 'manual',
    help: "install the controller's version of Windlass here, or upgrade the controller. If the new version is installed on its host already, run `systemctl restart windlass` there, or restart the controller; the containers keep running",
  },
  CONTROLLER_BUSY: {
    retry: 'retry',
    help: "the reconcile stays queued, so follow it with `windlass events --follow`; if nothing happens, read the controller's log",
  },
  LOCK_HELD: { retry: 'retry', help: 'wait for the other run, or run `windlass unlock` if its process has exited' },
  PLAN_STALE: {
    retry: 'manual',
    help: 'create a new plan; the source or the running stacks changed since this one was saved',
  },
  PRUNE_GUARD: { retry: 'manual', help: 'review the list, then run `windlass prune --confirm DIGEST`' },
  CANCELLED: { retry: 'retry', help: 'run the same command again: finished work is not repeated' },
  VAULT_KEY_WRONG: {
    retry: 'manual',
    help: "provide the age key that encrypted this data (age.key in the state directory, WINDLASS_AGE_KEY or `vault.identityFile`). On a replacement host, that is the old controller's key. If a vault.db was already created there with another key and holds nothing you need, move it away first",
  },
  VAULT_UNREACHABLE: {
    retry: 'retry',
    help: "check the vault's address and health; deploys wait until it is reachable",
  },
  VAULT_DENIED: {
    retry: 'retry',
    help: "grant access to the controller's token, or replace the token; deploys wait until then",
  },
  SECRET_REFUSED: {
    retry: 'manual',
    help: 'correct the secret reference, or allow it in windlass.yaml; it is not resolved until then',
  },
  SECRET_STORE_FAILED: {
    retry: 'retry',
    help: "check the reference, and run the command from `secrets.stores` with the controller's user and environment; `windlass vault refresh` ends the wait between retries",
  },
  SECRET_MISSING: {
    retry: 'manual',
    help: "provide the value where the reference points: the controller's environment, a file on its host, or the SOPS file in git",
  },
  VAULT_SECRET_LOST: {
    retry: 'manual',
    help: 'store the value that the stack is running with: `windlass vault import FILE` or `windlass vault set KEY --scope SCOPE` (`docker inspect` on a container may still show it). Restoring an archive also restores its secrets',
  },
  VAULT_SECRET_MISSING: { retry: 'manual', help: 'set the secret with `windlass vault set`' },
  ARCHIVE_MISSING: {
    retry: 'manual',
    help: 'list the archives with `windlass backups list`; add one from a file with `windlass backups import`, or from a replica with `windlass backups fetch`',
  },
  ARCHIVE_DAMAGED: {
    retry: 'manual',
    help: 'do not restore this archive; fetch another copy (`windlass backups fetch ID --from REPLICA`) and check the disk. If there is no copy, run `windlass backups remove ID` so that pruning can resume, or `windlass backups accept` if its manifest is missing',
  },
  ARCHIVE_NO_SPACE: {
    retry: 'retry',
    help: 'free up space in the archive store, or lower `keep`; no archive was added',
  },
  ARCHIVE_HOSTILE: {
    retry: 'manual',
    help: 'the archive contains data that Windlass never writes and may be malicious; check where it came from',
  },
  ARCHIVE_INVALID: { retry: 'manual', help: 'the file is incomplete or not a Windlass archive; fetch it again' },
  ARCHIVE_UNTRUSTED: {
    retry: 'manual',
    help: "this controller does not trust the archive's signing key. If the archive is yours, run `windlass backups import FILE --trust-key KEY` (`windlass backups fetch` has the same flag) with the key that `backups export` or `backups show` printed on the old controller. Otherwise, check where it came from",
  },
  ARCHIVE_TOO_NEW: { retry: 'manual', help: 'the archive was created by a newer Windlass; use that version' },
  ARCHIVE_IN_USE: {
    retry: 'manual',
    help: 'wait for the operation that uses the archive to finish; remove a group archive before its members, with `windlass backups remove ID`',
  },
  ARCHIVE_UNREACHABLE: {
    retry: 'retry',
    help: "unless the message gives another cause, check the archive store's address and the network; its archives are not treated as missing",
  },
  ARCHIVE_STORE_GONE: {
    retry: 'retry',
    help: 'mount the disk of the store, or check its bucket or folder; nothing was written there. If its archives are lost for good, run `windlass backups accept`, with `--store NAME` for a replica',
  },
  ARCHIVE_DENIED: {
    retry: 'manual',
    help: "the message says what was refused; the store's location, credentials, host key and certificate are set in windlass.yaml",
  },
  ARCHIVE_KEY_WRONG: {
    retry: 'manual',
    help: 'an encrypted store must not have `encrypt: false`, and needs the age key of its controller, or of one of its `archives.recipients`, as age.key in the state directory or in WINDLASS_AGE_KEY; its archives are not treated as missing',
  },
  ARCHIVE_FAILED: { retry: 'retry', help: 'remove the cause that the message gives, and try again' },
  RESTIC_UNFIT: {
    retry: 'manual',
    help: "install restic 0.18 or newer on the controller's host (Windlass's Debian package brings it; otherwise take it from Debian 13 or https://restic.net); nothing was changed",
  },
  REPOSITORY_REFUSED: {
    retry: 'manual',
    help: 'check `archives.restic` in windlass.yaml, the password file and the restic repository; nothing was changed',
  },
  REPOSITORY_LOCKED: {
    retry: 'retry',
    help: 'wait for the process that holds the lock; if you are sure that it has exited, run `restic unlock`',
  },
  SIGNING_KEY_WRONG: {
    retry: 'manual',
    help: "restore the controller's signing key from a backup, or move it away to generate a new one; existing archives stay readable",
  },
  HOOK_FAILED: {
    retry: 'retry',
    help: 'read the log of the failed action, and fix the action or the service that it needs; a manual run must be repeated manually',
  },
  JOB_FAILED: { retry: 'manual', help: 'read the output of the job with `windlass job log STACK JOB`' },
  RESTORE_FAILED: {
    retry: 'manual',
    help: 'fix what prevents the services from scaling back; `windlass apply` or the controller then restores their replica counts',
  },
  UPGRADE_REQUIRED: {
    retry: 'manual',
    help: 'the stack keeps its deployed version; see docs/guides/upgrade-postgresql.md, or set `upgrade: image` for the database if its image converts the files itself',
  },
  UPGRADE_FAILED: {
    retry: 'manual',
    help: 'the message says which version the database is in, and `windlass get STACK` shows what its tools printed; a request runs only once, so another try needs a new one',
  },
  REHEARSAL_FAILED: {
    retry: 'retry',
    help: 'the update was not deployed; push a fix, or deploy it anyway with `windlass reconcile STACK --skip-rehearsal`',
  },
  REHEARSAL_INCONCLUSIVE: {
    retry: 'retry',
    help: 'the update was not deployed; fix the cause and run `windlass reconcile STACK`, or add `--skip-rehearsal` to deploy it anyway',
  },
  REHEARSAL_NO_DATA: {
    retry: 'manual',
    help: 'check what `windlass backups coverage` lists for the stack, and take a new backup',
  },
  DUMP_FAILED: {
    retry: 'retry',
    help: "run `windlass backup STACK` to see the tool's output, and check `databases` and `backup` in stack.yaml",
  },
  REPLAY_FAILED: {
    retry: 'manual',
    help: "the live data is unchanged; `windlass requests ID` on the controller's host names the statement that failed. If it is an index or a constraint, a request with `--replay skip-failed` goes past it",
  },
  ROWS_DIFFER: {
    retry: 'manual',
    help: 'the live data is unchanged; run `windlass backups drill STACK` or `windlass rehearse STACK` to see the tables',
  },
  PAYLOAD_MISSING: {
    retry: 'manual',
    help: 'the volume or folder to back up does not exist; correct its name, or deploy the stack first',
  },
  PAYLOAD_FAILED: {
    retry: 'retry',
    help: 'the copy was incomplete and is not used; fix the error above and try again',
  },
  PAYLOAD_STALLED: {
    retry: 'retry',
    help: "the transfer stalled; check the storage behind the volume or folder (such as an unreachable network file system) and the host's load",
  },
  PAYLOAD_CHANGED: {
    retry: 'retry',
    help: 'files changed during the backup; stop or pause the service with `quiesce`, or allow changing files',
  },
  PAYLOAD_NO_SPACE: {
    retry: 'retry',
    help: 'free up space on that disk; a restore needs space for both the restored data and the previous data, which is kept for a while',
  },
  PAYLOAD_EXISTS: {
    retry: 'manual',
    help: 'a restore never overwrites an existing target; choose another name, or remove the target',
  },
  PAYLOAD_CORRUPT: {
    retry: 'manual',
    help: 'the stored payload is damaged; use another archive or replica. `windlass backups verify` lists all damaged payloads',
  },
  PAYLOAD_HOSTILE: {
    retry: 'manual',
    help: 'the archive contains an unsafe entry, so nothing was written; check where it came from',
  },
  PAYLOAD_UNVERIFIED: {
    retry: 'retry',
    help: "the restored data failed verification and was removed; check the target's disk and file system",
  },
  PAYLOAD_NO_WAY: {
    retry: 'manual',
    help: 'give the Docker engine access to the data; if a helper image is missing, pull one such as debian:stable-slim and name it in `nodes.NAME.helperImage` in windlass.yaml',
  },
  SWARM_NODE_UNKNOWN: {
    retry: 'manual',
    help: "add that host's engine to `nodes` in the controller's windlass.yaml, under any name, and restart the controller",
  },
  WRITER_UNREACHABLE: {
    retry: 'retry',
    help: 'bring that node back, or make sure that it is off and remove it with `docker node rm NODE`',
  },
  VOLUME_AMBIGUOUS: {
    retry: 'manual',
    help: "pin the volume's services to the node that holds the data with `deploy.placement.constraints`, or add the volume to `backup.volumes.exclude`",
  },
  SIGNING_FAILED: {
    retry: 'manual',
    help: 'see the cause above; `ssh-add -l` or `gpg --list-secret-keys` lists your signing keys. Nothing was pushed',
  },
  EDIT_REFUSED: { retry: 'manual', help: 'make the change by hand, or remove the cause and run the command again' },
  CLONE_REFUSED: { retry: 'manual', help: 'fix the problem in your clone and try again; no commit or tag was created' },
  REMOTE_FAILED: {
    retry: 'manual',
    help: 'check that `git fetch` works here without a prompt, with an SSH agent or a credential helper, then run the command again',
  },
  STATUS_UNKNOWN: {
    retry: 'manual',
    help: "run the command on the controller's host, or wait until the controller has published this",
  },
  LISTEN_FAILED: {
    retry: 'manual',
    help: 'check `--listen`, and `api.listen` and `api.tls` in windlass.yaml; `ss -ltnp` shows which program uses a port',
  },
  KIT_INVALID: { retry: 'manual', help: 'use a complete copy of the file that `windlass recovery-kit` wrote' },
  KIT_KEY_WRONG: {
    retry: 'manual',
    help: "give the kit's passphrase at the prompt or in WINDLASS_KIT_PASSPHRASE, or its age key with `--identity`",
  },
  BOOTSTRAP_UNFINISHED: {
    retry: 'manual',
    help: 'let the bootstrap finish, or run `windlass bootstrap FILE` again; to give it up, empty the state directory',
  },
  CONTROLLER_ALIVE: {
    retry: 'manual',
    help: 'stop the old controller, because two would undo each other; if you cannot, add `--force`, and it stops once it sees the new one',
  },
  CONTROLLER_REPLACED: {
    retry: 'manual',
    help: 'leave this controller off. To return to this host, stop the other one, move the files of the state directory away except `archives` and `stacks`, and run `windlass bootstrap FILE`',
  },
  NOT_FOUND: { retry: 'manual', help: 'check the name; `windlass get` lists the known stacks' },
  SETUP_FAILED: {
    retry: 'manual',
    help: 'correct the cause, and run `windlass setup` again; it continues where it stopped',
  },
  USAGE: { retry: 'manual', help: 'see `windlass --help`' },
} as const satisfies Record<string, FaultDefinition>;

export type FaultCode = keyof typeof FAULTS;

/** Structured details of a fault, as plain JSON. They must never contain a secret. */
export type FaultData = Readonly<Record<string, string | number | boolean | null | readonly string[]>>;

/** An operational failure. Invalid specs are reported as Diagnostics instead, and bugs as plain errors. */
export class Fault extends Error {
  override readonly name = 'Fault';
  readonly code: FaultCode;
  readonly data: FaultData;

  constructor(code: FaultCode, summary: string, options: { data?: FaultData; cause?: unknown } = {}) {
    super(summary, options.cause === undefined ? undefined : { cause: options.cause });
    this.code = code;
    this.data = options.data ?? {};
  }

  get retry(): RetryClass {
    return FAULTS[this.code].retry;
  }

  get help(): string {
    return FAULTS[this.code].help;
  }
}

/** Returns a fault's next step: the cure for its particular case, or else the general help of its code. */
export function findCure({
  help,
  data = {},
}: {
  readonly help: string;
  readonly data?: FaultData | undefined;
}): string {
  const { cure, stack } = data;
  if (typeof cure === 'string') return cure;
  return typeof stack === 'string' ? help.replace(/\bSTACK\b/g, () => stack) : help;
}

/** Returns a Fault unchanged, and wraps any other thrown value in one with the code `fallback`. */
export function asFault(error: unknown, fallback: FaultCode): Fault {
  if (error instanceof Fault) return error;
  return new Fault(fallback, getErrorMessage(error), { cause: error });
}

export function getErrorMessage(error: unknown): string {
  // `await using` wraps the first error if the clean-up fails too.
  if (error instanceof Error && 'suppressed' in error) return getErrorMessage(error.suppressed);
  return error instanceof Error ? error.message : String(error);
}

/** For `catch`, where an expected failure counts as no result. Any other error is a bug, and is thrown again. */
export function ignoreFault(error: unknown): null {
  if (error instanceof Fault) return null;
  throw error;
}

/** Like `ignoreFault`, but the fault becomes the result. */
export function keepFault(error: unknown): Fault {
  if (error instanceof Fault) return error;
  throw error;
}

/** Like `ignoreFault`, for the faults with one of the codes. */
export const ignoreCodes =
  (...codes: readonly FaultCode[]) =>
  (error: unknown): null => {
    if (error instanceof Fault && codes.includes(error.code)) return null;
    throw error;
  };
