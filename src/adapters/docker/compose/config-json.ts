// Gets a project as JSON from `docker compose config`, including the keys that only its YAML output can express.

import { parse } from 'yaml';
import { COMPOSE_WORDINGS } from '../../../core/compose/compose-wordings.ts';
import { type ComposeProject, parseProject } from '../../../core/compose/project.ts';
import {
  getRawEntries,
  mapEntries,
  mapField,
  parseRawJson,
  type RawValue,
  stringifyRawJson,
} from '../../../core/render/raw-json.ts';
import { hasWording } from '../../../core/wording.ts';
import type { RunOutput } from '../../process/run.ts';

/** Runs `docker compose config`, with `override` as the last Compose file. */
export type RunConfig = (format: 'json' | 'yaml', override?: string) => Promise<RunOutput>;

/** The JSON output fails for a `build.ssh` key with a path, and omits the top-level `models`. */
export async function readConfigJson(runConfig: RunConfig): Promise<RunOutput> {
  let output = await runConfig('json');
  const hasSshPaths = output.exitCode !== 0 && hasWording(COMPOSE_WORDINGS.sshKeyAsJson, output.stderr);
  if (!hasSshPaths && !(output.exitCode === 0 && usesModels(output.stdout))) return output;

  const yaml = await runConfig('yaml');
  if (yaml.exitCode !== 0) return yaml;
  const complete: ComposeProject = parse(yaml.stdout);
  const sshKeys = new Map<string, readonly string[]>(
    Object.entries(complete.services).flatMap(([name, { build }]) =>
      hasSshPaths && build?.ssh ? [[name, build.ssh.map((key: string) => key.replace(': ', '='))]] : [],
    ),
  );
  if (hasSshPaths) {
    const resets = [...sshKeys.keys()].map((name) => `${JSON.stringify(name)}: { build: { ssh: !reset [] } }`);
    output = await runConfig('json', `services: { ${resets.join(', ')} }\n`);
    if (output.exitCode !== 0) return output;
  }
  const project = mapField(parseRawJson(output.stdout), 'services', (services) =>
    mapEntries(services, (service) => ({
      ...service,
      value: mapField(service.value, 'build', (build) => withField(build, 'ssh', sshKeys.get(service.key))),
    })),
  );
  return { ...output, stdout: stringifyRawJson(withField(project, 'models', complete.models)) };
}

const usesModels = (json: string): boolean =>
  json.includes('"models"') && Object.values(parseProject(json).services).some(({ models }) => models);

function withField(object: RawValue, key: string, value: unknown): RawValue {
  if (value === undefined) return object;
  const added = { key, rawKey: JSON.stringify(key), value: parseRawJson(JSON.stringify(value)) };
  return { kind: 'object', entries: [...getRawEntries(object).filter((entry) => entry.key !== key), added] };
}
