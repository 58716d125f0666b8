// Runs Docker Compose with a clean environment and no interactive input.

import { mkdtempSync, rmSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { COMPOSE_WORDINGS } from '../../../core/compose/compose-wordings.ts';
import { Fault, type FaultCode } from '../../../core/fault.ts';
import { isOlderVersion } from '../../../core/older-version.ts';
import { toCanonicalModel } from '../../../core/render/compose-dialect.ts';
import { toComposeInput } from '../../../core/render/compose-input.ts';
import { matchWording } from '../../../core/wording.ts';
import type { ResolveInput, UpInput } from '../../../ports/container-engine.ts';
import { ProcessError } from '../../process/process-error.ts';
import type { Run, RunOutput } from '../../process/run.ts';
import { toAbortFault } from '../api/client.ts';
import { buildDockerEnvironment, type EngineHost, type Environment, getDockerConfigDir } from '../api/endpoint.ts';
import { addLogin, readRegistryAuth } from '../registry-auth.ts';
import { readConfigJson } from './config-json.ts';
import { withCredentialRelay } from './credential-relay.ts';
import { type ComposeProgram, findComposeProgram, findPlugin } from './find-compose.ts';
import {
  extractErrorLines,
  findRefusedBase,
  MAX_ERROR_LINES,
  parseProgressLine,
  stripDirectories,
  toBuildFault,
  toComposeFault,
} from './output.ts';
import { findUnsetVariables, getRuntimeSettings, listEnvFiles, listProfiles, RESERVED_NAMES } from './variables.ts';
import { createComposeIdentifier, type InstalledCompose } from './version.ts';

export interface ComposeLimits {
  readonly resolveMs: number;
  /** The deadline for `up` and `down`, unless the caller aborts earlier. */
  readonly upMs: number;
  readonly buildMs: number;
  /** The maximum size of a resolved project. */
  readonly modelBytes: number;
}

export interface Compose {
  identify(signal?: AbortSignal): Promise<InstalledCompose>;
  resolve(input: ResolveInput): Promise<string>;
  up(input: UpInput): Promise<void>;
  build(input: Omit<UpInput, 'forceRecreate'>): Promise<void>;
  /** Removes a project by its label. The caller must check for resources that Compose missed. */
  down(project: string, signal: AbortSignal): Promise<void>;
}

const ENGINE_VARIABLES = ['DOCKER_HOST', 'DOCKER_CONFIG'];

/** Older versions include `depends_on` and `profiles` in the config hash that drift detection compares. */
const MIN_COMPOSE_VERSION = '2.30.2';
const MAX_BUILD_OUTPUT_BYTES = 256 * 1024;

export function openCompose(options: {
  readonly run: Run;
  readonly environment: Environment;
  readonly host: EngineHost;
  readonly limits: ComposeLimits;
}): Compose {
  const { run, environment, limits } = options;
  // Compose may be installed or upgraded while the controller runs, so each command searches for it.
  const getProgram = (): Promise<ComposeProgram> => findComposeProgram(environment);
  const identify = createComposeIdentifier({ getProgram, readVersion, readConfig });

  /** Builds the global arguments of a command that reads the resolved model from standard input. */
  const buildModelArguments = (
    { project, projectDir }: Pick<UpInput, 'project' | 'projectDir'>,
    progress: 'json' | 'plain' = 'json',
  ): readonly string[] => [
    '-p',
    project,
    '--project-directory',
    projectDir,
    '-f',
    '-',
    '--profile',
    '*',
    '--progress',
    progress,
  ];
  const buildModelOptions = async ({ projectDir, model, signal }: Pick<UpInput, 'projectDir' | 'model' | 'signal'>) => {
    const compose = await identify(signal);
    return {
      compose,
      cwd: projectDir,
      env: { ...getRuntimeSettings([model.text]), ...buildEnvironment(model.environment) },
      stdin: toComposeInput(model.text, compose.dialect),
      signal,
      failure: 'COMPOSE_FAILED' as const,
    };
  };

  function buildEnvironment(variables: Readonly<Record<string, string>> = {}): Record<string, string> {
    const clean: Record<string, string> = {};
    for (const [name, value] of Object.entries(variables)) if (!RESERVED_NAMES.test(name)) clean[name] = value;
    return {
      ...clean,
      ...buildDockerEnvironment(environment, options.host),
      // Windlass handles orphans itself, so Compose's warning about them is noise.
      COMPOSE_IGNORE_ORPHANS: '1',
    };
  }

  async function runCompose(input: {
    readonly compose: ComposeProgram;
    readonly args: readonly string[];
    readonly cwd: string;
    readonly env?: Readonly<Record<string, string>>;
    /**
     * Variables, such as DOCKER_HOST, to leave out of Compose's environment, where they would override the project's
     * .env. If this is set, the engine is selected with flags.
     */
    readonly without?: readonly string[];
    readonly stdin?: string;
    readonly deadlineMs: number;
    readonly signal: AbortSignal | undefined;
    readonly failure: FaultCode;
    /** Keeps only the head and tail of standard output, for commands whose output is logged and not parsed. */
    readonly truncatesOutput?: boolean;
    readonly onLine?: (stream: 'stdout' | 'stderr', line: string) => void;
  }): Promise<RunOutput> {
    const { program: path, prefixArgs } = input.compose;
    const env = { ...buildEnvironment(), ...input.env };
    // The local socket of an ssh tunnel differs in each process and means nothing on the node, so it must not end up in
    // the resolved Compose project. The node's own socket is named instead.
    const url = options.host.forwarded?.remoteUrl ?? options.host.url;
    if (input.without) env['DOCKER_HOST'] = url;
    for (const name of input.without ?? []) delete env[name];
    // With this variable the plugin accepts the docker client's global flags, as it does when the client starts it.
    if (input.without) env['DOCKER_CLI_PLUGIN_ORIGINAL_CLI_COMMAND'] = 'docker';
    const command = input.without
      ? ['--config', getDockerConfigDir(environment), '--host', url, 'compose']
      : prefixArgs;
    try {
      return await run({
        program: path,
        args: [...command, ...input.args],
        cwd: input.cwd,
        env,
        ...(input.stdin === undefined ? {} : { input: input.stdin }),
        deadlineMs: input.deadlineMs,
        signal: input.signal,
        ...(input.truncatesOutput
          ? { keepStdout: 'ends', maxOutputBytes: MAX_BUILD_OUTPUT_BYTES }
          : { maxOutputBytes: limits.modelBytes }),
        graceMs: 5_000,
        onLine: input.onLine,
      });
    } catch (error) {
      if (!(error instanceof ProcessError)) throw error;
      if (input.signal?.aborted) throw toAbortFault(input.signal);
      switch (error.kind) {
        case 'missing':
        case 'refused':
          throw new Fault('COMPOSE_MISSING', `cannot start Docker Compose: ${error.message}`, { cause: error });
        case 'deadline':
          throw new Fault('ENGINE_TIMEOUT', 'Docker Compose timed out and was stopped', {
            data: { lines: extractErrorLines(error.stderr).slice(-MAX_ERROR_LINES) },
            cause: error,
          });
        default:
          throw new Fault(input.failure, error.message, { cause: error });
      }
    }
  }

  async function query(
    compose: ComposeProgram,
    args: readonly string[],
    stdin: string,
    signal: AbortSignal | undefined,
  ): Promise<string> {
    const failure = 'COMPOSE_MISSING';
    const output = await runCompose({ compose, args, cwd: '/', stdin, deadlineMs: limits.resolveMs, signal, failure });
    if (output.exitCode !== 0 || output.stdout.trim() === '') throw toComposeFault(output, failure);
    return output.stdout;
  }

  async function readVersion(compose: ComposeProgram, signal?: AbortSignal): Promise<string> {
    const version = (await query(compose, ['version', '--short'], '', signal)).trim().replace(/^v/, '');
    if (isOlderVersion(version, MIN_COMPOSE_VERSION))
      throw new Fault(
        'COMPOSE_MISSING',
        `Docker Compose ${version} is too old: drift detection requires ${MIN_COMPOSE_VERSION} or newer`,
      );
    return version;
  }

  function readConfig(compose: ComposeProgram, text: string, signal?: AbortSignal): Promise<string> {
    return query(compose, ['-p', 'windlass', '-f', '-', 'config', '--format', 'json'], text, signal);
  }

  return {
    identify,

    async resolve(input) {
      let folder: string | undefined;
      const writeTemporary = async (name: string, text: string): Promise<string> => {
        folder ??= mkdtempSync(join(tmpdir(), 'windlass-resolve-'));
        const path = join(folder, name);
        await writeFile(path, text, { mode: 0o600 });
        return path;
      };
      try {
        const files = input.text === undefined ? [...input.files] : ['-'];
        // Compose reads only one file from standard input. Overrides contain labels and no secrets, so they can go to
        // disk.
        for (const [index, override] of (input.overrides ?? []).entries())
          files.push(await writeTemporary(`override-${index + 1}.json`, override));
        const envFiles = await listEnvFiles(input, writeTemporary);
        const compose = await identify(input.signal);
        const { dialect } = compose;
        const stdin = input.isModel && input.text !== undefined ? toComposeInput(input.text, dialect) : input.text;
        const runtimeSettings =
          input.sourceTexts && getRuntimeSettings([...input.sourceTexts, stdin ?? '', ...(input.overrides ?? [])]);
        const config = (without: readonly string[]): Promise<RunOutput> =>
          readConfigJson(async (format, override) => {
            const lastOverride = override ? [await writeTemporary('override.yaml', override)] : [];
            return runCompose({
              compose,
              without,
              args: [
                '-p',
                input.project,
                '--project-directory',
                input.directory,
                ...[...files, ...lastOverride].flatMap((file) => ['-f', file]),
                ...envFiles.flatMap((file) => ['--env-file', file]),
                ...listProfiles(input).flatMap((profile) => ['--profile', profile]),
                'config',
                ...(input.skipConsistency ? ['--no-consistency'] : []),
                '--format',
                format,
              ],
              cwd: input.directory,
              // Set PWD as a shell would, because mounts are often written as `$PWD/conf`.
              env: { ...runtimeSettings, PWD: input.directory, ...buildEnvironment(input.environment) },
              ...(stdin === undefined ? {} : { stdin }),
              deadlineMs: limits.resolveMs,
              signal: input.signal,
              failure: 'COMPOSE_INVALID',
            });
          });
        let output = await config(ENGINE_VARIABLES);
        // The first run lacked DOCKER_HOST and DOCKER_CONFIG. If a service passes one of them through without a value,
        // `up` would fill it in, so the project is resolved again with that variable set. The same happens if the
        // project interpolates an unset DOCKER_HOST, which defaults to the engine's address.
        const { stdout, stderr } = output;
        const unneeded = ENGINE_VARIABLES.filter(
          (name) =>
            !new RegExp(`"${name}": ?null`).test(stdout) &&
            !(name === 'DOCKER_HOST' && findUnsetVariables(stderr).includes(name)),
        );
        if (unneeded.length < ENGINE_VARIABLES.length) output = await config(unneeded);
        for (const name of findUnsetVariables(output.stderr)) input.onUnset?.(name);
        if (output.exitCode === 0) return toCanonicalModel(output.stdout, dialect);
        throw toComposeFault(output, 'COMPOSE_INVALID', (line) => stripDirectories(line, folder, input.directory));
      } finally {
        if (folder) rmSync(folder, { recursive: true, force: true });
      }
    },

    async up(input) {
      if (input.services.length === 0) return;
      const output = await runCompose({
        ...(await buildModelOptions(input)),
        args: [
          ...buildModelArguments(input),
          'up',
          ...(input.noStart ? ['--no-start'] : ['--detach']),
          '--no-deps',
          '--pull',
          'never',
          '--no-build',
          '--remove-orphans=false',
          ...(input.forceRecreate ? ['--force-recreate'] : input.noRecreate ? ['--no-recreate'] : []),
          '--',
          ...input.services,
        ],
        deadlineMs: limits.upMs,
        onLine: (_stream, line) => {
          const progress = parseProgressLine(line);
          if (progress === null) return;
          if (!progress.isError) input.note?.(progress.text);
        },
      });
      // Compose asks before it recreates a changed volume. With stdin closed, it keeps the old volume and exits with 0.
      const prompt = matchWording(COMPOSE_WORDINGS.volumeChanged, output.stdout);
      if (prompt !== null) {
        throw new Fault(
          'VOLUME_CHANGED',
          `the definition of volume ${prompt[1]} changed, but the existing volume was not recreated`,
          {
            data: { volume: prompt[1] ?? '' },
          },
        );
      }
      if (output.exitCode !== 0) throw toComposeFault(output, 'COMPOSE_FAILED');
    },

    async build(input) {
      if (input.services.length === 0) return;
      const hasBuildx = (await findPlugin('docker-buildx', environment)) !== null;
      const compose = await identify(input.signal);
      const stdin = toComposeInput(input.model.text, compose.dialect);
      // Without buildx, only the engine's classic builder is available.
      const env: Record<string, string> = {
        ...buildEnvironment(input.model.environment),
        ...(hasBuildx ? {} : { DOCKER_BUILDKIT: '0' }),
        // buildx must not run git here. The project folder is not a checkout, and git would obey a `.git/config` that a
        // container wrote there.
        BUILDX_GIT_INFO: 'false',
      };
      let helperFailure: string | undefined;
      const onFailure = (message: string): void => {
        if (message !== helperFailure) input.note?.(message);
        helperFailure = message;
      };
      const relay = { environment: { ...env, ...environment }, run, signal: input.signal, onFailure };
      const output = await withCredentialRelay(relay, (folder) =>
        runCompose({
          compose,
          args: [...buildModelArguments(input, 'plain'), 'build', '--', ...input.services],
          cwd: input.projectDir,
          env: folder === null ? env : { ...env, PATH: `${folder}${delimiter}${env['PATH']}` },
          stdin,
          deadlineMs: limits.buildMs,
          signal: input.signal,
          failure: 'BUILD_FAILED',
          truncatesOutput: true,
          onLine: (_stream, line) => {
            if (line.trim() !== '') input.note?.(line);
          },
        }),
      );
      if (output.exitCode === 0) return;
      const fault = toBuildFault(output, helperFailure);
      const base = findRefusedBase(fault, output.stdout);
      if (base === undefined) throw fault;
      const auth = await readRegistryAuth(base, environment, run, input.signal);
      throw addLogin(fault, base, environment, auth !== null);
    },

    async down(project, signal) {
      // Use an empty directory: if Compose found a file, it would remove only that file's services.
      const folder = await mkdtemp(join(tmpdir(), 'windlass-down-'));
      try {
        const output = await runCompose({
          compose: await getProgram(),
          args: ['-p', project, '--progress', 'json', 'down'],
          cwd: folder,
          deadlineMs: limits.upMs,
          signal,
          failure: 'COMPOSE_FAILED',
        });
        if (output.exitCode !== 0) throw toComposeFault(output, 'COMPOSE_FAILED');
      } finally {
        await rm(folder, { recursive: true, force: true });
      }
    },
  };
}
