// The stages of a resolve that concern Swarm: checking Compose's output, and translating it.
import { parseEscapedProject, parseProject } from '../../core/compose/project.ts';
import type { ProjectContext } from '../../core/render/project-context.ts';
import { findSecretValues } from '../../core/render/secrets/secret-values.ts';
import { findUnsupportedKeys } from '../../core/render/unsupported-keys.ts';
import type { Desired, Model } from '../../core/state/desired.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import type { SwarmModel } from '../../core/swarm/desired.ts';
import { checkSwarmProject } from '../../core/swarm/translate/check-project.ts';
import { toSwarmDesired } from '../../core/swarm/translate/desired-state.ts';
import { translateService } from '../../core/swarm/translate/service.ts';
import { findSwarmOnlyKeys } from '../../core/swarm/translate/swarm-only-keys.ts';
import { findUnpinnedVolumes } from '../../core/swarm/unpinned-volumes.ts';
import type { Resolution } from './resolution.ts';
import { resolveSwarmFiles } from './swarm-files/resolve-files.ts';

/** Reports the keys that do not work on the stack's runtime. An error blocks the deploy. */
export function checkRuntimeKeys(resolution: Resolution, text: string): void {
  const { stack, sources } = resolution;
  const project = parseEscapedProject(text);
  const findings =
    stack.runtime === 'swarm'
      ? checkSwarmProject(project, getProjectName(stack.name), (path) => sources.getWritten(path))
      : [...findSwarmOnlyKeys(project), ...findUnsupportedKeys(project)];
  const readsDependsOn = Object.values(stack.jobs).some((job) => job.service && job.start_dependencies !== false);
  for (const { severity, path, ...finding } of findings) {
    if (readsDependsOn && finding.code === 'SWARM_KEY_IGNORED' && path.at(-1) === 'depends_on') continue;
    const located = { ...finding, place: sources.locate(path, project) ?? stack.place };
    if (severity === 'error') resolution.block(located);
    else resolution.warn(located);
  }
}

/** `desired` was built from `model`, whose secret references are opened as `secretValues`. */
export async function translateForSwarm(
  resolution: Resolution,
  desired: Desired,
  model: Model,
  { salt, secretValues }: Required<Pick<ProjectContext, 'salt' | 'secretValues'>>,
): Promise<{ readonly desired: Desired; readonly swarm: SwarmModel }> {
  const { sources } = resolution;
  const project = parseProject(model.text);
  // Look positions up in the model that has `$` escaped as `$$`, as the Compose files do.
  const escaped = parseEscapedProject(model.text);
  const { files, contents, ...resolved } = await resolveSwarmFiles(resolution, {
    project,
    environment: model.environment ?? {},
    salt,
    locate: (path) => sources.locate(path, escaped),
  });
  const services = new Map(
    desired.services.map(({ name }) => {
      const spec = translateService(project, desired.project, name, {
        ...resolved.services.get(name),
        writtenHosts: sources.getWritten(['services', name, 'extra_hosts']),
      });
      return [name, spec];
    }),
  );
  for (const { severity: _severity, path, ...finding } of findUnpinnedVolumes(services))
    resolution.warn({ ...finding, place: sources.locate(path, escaped) ?? resolution.stack.place });
  const masking = {
    salt,
    secretValues: [...secretValues, ...findSecretValues(project)].filter((value) => value.length >= 4),
    maskedValues: [...resolution.maskedValues],
  };
  return { desired: toSwarmDesired(desired, { project, services, files }, masking), swarm: { services, contents } };
}
