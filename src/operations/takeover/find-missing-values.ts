// Reads from a stack's running containers the values that Windlass has no source for. Compose is not run, so this also
// works for a stack that cannot be resolved without them.

import { listProjectContainers } from '../../core/diff/containers.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { SecretRef } from '../../core/render/app/render-app.ts';
import { encodeToken } from '../../core/render/secrets/token.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { getServiceKey, listStackServices } from '../../core/swarm/stack-objects.ts';
import { inferValues, listOpenVariables } from '../../core/takeover/infer-values.ts';
import { listResourceTemplates } from '../../core/takeover/resource-templates.ts';
import { describeContainer, describeSwarmService, type RunningService } from '../../core/takeover/running-service.ts';
import { listFileUses, listTemplates, toVariables } from '../../core/takeover/templates.ts';
import type { Dependencies } from '../dependencies.ts';
import { requireOverlay } from '../overlay/setting.ts';
import { renderDeclaration } from '../resolve/declaration.ts';
import { stageInputs } from '../resolve/inputs/stage-inputs.ts';
import { Resolution } from '../resolve/resolution.ts';
import { openSecrets } from '../resolve/secrets.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { listEditedInputs } from './edited-inputs.ts';

export interface MissingEnvFile {
  readonly isRaw: boolean;
  /** The variables that all services with this env file have, and that neither their images nor other files explain. */
  readonly values: ReadonlyMap<string, string>;
}

export interface MissingValues {
  /** The variables that the Compose files interpolate. */
  readonly variables: ReadonlyMap<string, string>;
  /** The secrets that the stack refers to, but that the vault lacks. */
  readonly secrets: ReadonlyMap<SecretRef, string>;
  /** The missing env files, by repository path or by absolute path. */
  readonly envFiles: ReadonlyMap<string, MissingEnvFile>;
  /** The variables that have no value or default, and whose value cannot be read from the running containers. */
  readonly open: readonly string[];
  /** The tracked files that were edited in the old checkout. */
  readonly editedFiles: readonly string[];
}

interface Workload {
  readonly service: string;
  /** Absent for a Swarm service. */
  readonly containerId?: string;
  readonly running: RunningService;
  readonly imageVariables: Readonly<Record<string, string | null>>;
}

/** Throws NOT_FOUND if nothing of the stack exists on the engine. */
export async function findMissingValues(
  deps: Dependencies,
  stack: LoadedStack,
  snapshot: FleetSnapshot,
  index: ObservedIndex,
): Promise<MissingValues> {
  const workloads = await readWorkloads(deps, stack, index);
  if (workloads.length === 0)
    throw new Fault('NOT_FOUND', `stack ${stack.name} has no container or Swarm service to read values from`);
  await requireOverlay(deps);
  const declaration = renderDeclaration(stack, snapshot);
  const resolution = new Resolution(deps, { stack, snapshot, variant: {}, secretUse: 'closed', signal: undefined });
  const { services, serviceEnvFiles, definitions } = await stageInputs(resolution, declaration);

  const opened = new Map<string, string>();
  for (const secret of declaration.secrets) {
    const result = await openSecrets(deps, snapshot.listing, [secret], { mint: false }).catch(
      ignoreCodes('VAULT_SECRET_MISSING'),
    );
    for (const [ref, value] of result?.values ?? []) opened.set(ref, value);
  }
  const templates = workloads.flatMap(({ service, running }) => listTemplates(services.get(service) ?? [], running));
  for (const { service, containerId } of workloads)
    for (const { kind, source, path } of (services.get(service) ?? []).flatMap(({ fields }) => listFileUses(fields))) {
      const definition = definitions.get(`${kind}s.${source}`);
      const { content, environment: variable } = definition?.fields ?? {};
      const text = typeof variable === 'string' ? `\${${variable}}` : content;
      if (!definition || typeof text !== 'string' || containerId === undefined) continue;
      const running = await deps.engine.readFile(containerId, path);
      if (running) templates.push({ text, lookup: definition.lookup, candidates: [running] });
    }
  for (const { service, running } of workloads)
    templates.push(...listResourceTemplates(services.get(service) ?? [], definitions, running, index.observed));
  const variables = inferValues(templates, opened);
  const parts = [...workloads.flatMap(({ service }) => services.get(service) ?? []), ...definitions.values()];
  const open = listOpenVariables(parts, templates, variables);
  const secrets = new Map<SecretRef, string>();
  for (const secret of declaration.secrets) {
    const value = variables.get(encodeToken(secret.ref));
    if (value !== undefined) secrets.set(secret, value);
    variables.delete(encodeToken(secret.ref));
  }

  const envFiles = new Map<string, MissingEnvFile>();
  const written = (service: string): string[] =>
    (services.get(service) ?? []).flatMap(({ fields }) => Object.keys(toVariables(fields['environment'])));
  for (const { service, running, imageVariables } of workloads) {
    const files = serviceEnvFiles.get(service) ?? [];
    const known = new Map([...Object.entries(imageVariables), ...files.flatMap(({ values }) => [...(values ?? [])])]);
    const unexplained = Object.entries(running.environment ?? {}).flatMap(([name, value]): [string, string][] =>
      value === null || value === known.get(name) || written(service).includes(name) ? [] : [[name, value]],
    );
    for (const { reference } of files.filter(({ values }) => values === null)) {
      const shared = envFiles.get(reference.path)?.values;
      const isRaw = Boolean(reference.isRaw || reference.prefersRaw);
      const values = unexplained
        .filter(([name, value]) => !shared || shared.get(name) === value)
        .filter(([name, value]) => /^[\w.-]+$/.test(name) && !(isRaw && /[\r\n]/.test(value)));
      envFiles.set(reference.path, { isRaw, values: new Map(values) });
    }
  }
  // Report only the edited env files of services. The values of an edited .env were recovered above as variables.
  const serviceFiles = [...serviceEnvFiles.values()].flat().map(({ reference }) => reference.path);
  const editedFiles = (await listEditedInputs(resolution, index)).filter((path) => serviceFiles.includes(path));
  return { variables, secrets, envFiles, open, editedFiles };
}

async function readWorkloads({ engine }: Dependencies, stack: LoadedStack, index: ObservedIndex): Promise<Workload[]> {
  const project = getProjectName(stack.name);
  const { swarm, swarmFault, engineFault } = index.observed;
  const fault = stack.runtime === 'swarm' ? swarmFault : engineFault;
  if (fault) throw fault;
  if (stack.runtime === 'swarm')
    return (swarm ? listStackServices(swarm, project) : []).map((service) => ({
      service: getServiceKey(service, project),
      running: describeSwarmService(service.Spec),
      imageVariables: {},
    }));
  const workloads = listProjectContainers(index, project).map(async (container, _, all) => {
    const settings = await engine.readSettings(container.id);
    return {
      service: container.service,
      containerId: container.id,
      running: describeContainer(
        container,
        settings,
        all.filter(({ service }) => service === container.service).length,
      ),
      imageVariables: settings.image.environment ?? {},
    };
  });
  return Promise.all(workloads);
}
