// Builds the Engine API request bodies that create a job container and copy files into it.
import { posix } from 'node:path';
import { encodePaxHeader, encodeTarHeader, getTarPadding, TAR_END_MARKER } from '../../../core/archive/tar-writer.ts';
import type { ComposeService } from '../../../core/compose/project.ts';
import { Fault } from '../../../core/fault.ts';
import type { JobFile } from '../../../ports/job-runner.ts';
import type { JobContainerSpec } from './container-spec.ts';

/** When the host runs out of memory, the kernel kills a process with this score first. */
const KILL_FIRST = 1_000;
const MAX_USTAR_ID = 0o7777777;

export function buildCreateRequest(spec: JobContainerSpec, mounts: object, networkMode: string): object {
  const { service, sandbox, interactive } = spec;
  return {
    Image: spec.image,
    ...(spec.entrypoint === null ? {} : { Entrypoint: spec.entrypoint.length === 0 ? [''] : spec.entrypoint }),
    ...(spec.command === null ? {} : { Cmd: spec.command }),
    User: spec.user,
    WorkingDir: spec.workingDir,
    Env: Object.entries(spec.environment).map(([name, value]) => `${name}=${value}`),
    Labels: spec.labels,
    Healthcheck: { Test: ['NONE'] },
    Tty: interactive?.hasTty ?? false,
    ...(interactive && { OpenStdin: true, StdinOnce: true, AttachStdin: true, AttachStdout: true, AttachStderr: true }),
    HostConfig: {
      NetworkMode: networkMode,
      ...mounts,
      RestartPolicy: { Name: 'no' },
      // An init process reaps the orphaned children of a script.
      Init: true,
      // Windlass reads from the log what a hook prints for it, and the job's outcome after a crash, so the service's
      // log driver is not used.
      LogConfig: interactive ? { Type: 'none' } : { Type: 'json-file', Config: { 'max-size': '64m', 'max-file': '2' } },
      Privileged: service.privileged === true,
      ReadonlyRootfs: service.read_only === true,
      CapAdd: service.cap_add ?? null,
      CapDrop: service.cap_drop ?? (sandbox ? ['NET_RAW'] : null),
      ...(sandbox?.rehearsal ? { Memory: sandbox.rehearsal.memoryBytes } : {}),
      ...(spec.isExpendableServer && describeExpendableServer(service)),
      SecurityOpt: service.security_opt ?? null,
      GroupAdd: (service.group_add ?? []).map(String),
      ExtraHosts: (service.extra_hosts ?? []).map((entry) => entry.replace('=', ':')),
      Dns: service.dns ?? [],
      DnsSearch: service.dns_search ?? [],
      DnsOptions: service.dns_opt ?? [],
      ...(service.userns_mode ? { UsernsMode: service.userns_mode } : {}),
      ...(service.shm_size ? { ShmSize: Number(service.shm_size) } : {}),
      Tmpfs: Object.fromEntries(
        [service.tmpfs ?? []].flat().map((entry) => {
          const [target = '', ...rest] = entry.split(':');
          return [target, rest.join(':')];
        }),
      ),
    },
  };
}

function describeExpendableServer({ init, mem_limit: memory, cpus, deploy }: ComposeService): object {
  const limits = deploy?.resources?.limits;
  return {
    Init: init === true,
    Memory: Number(memory ?? limits?.memory ?? 0),
    NanoCpus: Math.round(Number(cpus ?? limits?.cpus ?? 0) * 1e9),
    OomScoreAdj: KILL_FIRST,
  };
}

/** Packs small files into a ustar archive in memory. */
export function packJobFiles(files: readonly JobFile[]): Buffer {
  const blocks: Buffer[] = [];
  for (const { path, mode, uid, gid, content } of files) {
    const bytes = Buffer.from(content ?? '');
    const name = path.replace(/^\/+/, '');
    const folder = Buffer.byteLength(name) <= 100 ? '' : posix.dirname(name);
    const base = folder === '' ? name : posix.basename(name);
    if (Buffer.byteLength(base) > 100 || Buffer.byteLength(folder) > 155)
      throw new Fault('ENGINE_REFUSED', `cannot copy ${path} into the job container: the path is too long`);
    if (Math.max(uid, gid) > MAX_USTAR_ID)
      blocks.push(encodePaxHeader(base, { uid: Buffer.from(`${uid}`), gid: Buffer.from(`${gid}`) }));
    const type = content === null ? '5' : '0';
    const header = encodeTarHeader(base, bytes.length, type, mode & 0o7777, { uid, gid, prefix: folder });
    blocks.push(header, bytes, getTarPadding(bytes.length));
  }
  return Buffer.concat([...blocks, TAR_END_MARKER]);
}
